package compat

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestFollowOddMasters: what is wrong is named, and no copy that is not whole replaces the keys.
func TestFollowOddMasters(t *testing.T) {
	const (
		begin, key, noSum = "+FULLRESYNC id 0\r\n\n", "\x00\x01k\x01v", "\xff\x00\x00\x00\x00\x00\x00\x00\x00"
		own               = "[replaced]"
	)
	file := func(body string) string { return fmt.Sprintf("%s$%d\r\nREDIS0009%s", begin, 9+len(body), body) }
	mark := strings.Repeat("a", 40)
	for _, c := range []struct{ name, sync, field, says, keys string }{
		{"refusal", "-NOMASTERLINK no link\r\n", "follow_problem", "NOMASTERLINK", own},
		{"no file", begin + "-ERR no fork\r\n", "follow_problem", "ERR no fork", own},
		{"checksum", file(key + "\xff12345678"), "follow_problem", "checksum mismatch", own},
		{"length", strings.Replace(file(key+noSum), "$", "$1", 1), "follow_problem", "the announced length", own},
		{"mark", begin + "$EOF:" + mark + "\r\nREDIS0009" + key + noSum + strings.ToUpper(mark), "follow_problem",
			"its end mark", own},
		{"type", file(key + "\x63\x01x" + noSum), "follow_problem", `the key "x" of type 99`, own},
		{"module", file("\x07\x01m\x05\x02\x05\x00" + key + noSum), "follow_left_out0",
			`key "m" in database 0: there is no type module`, "[k]"},
		{"index", file("\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x00\x02\x02\x02\x01\x05\x01i\x00" + key + noSum),
			"follow_left_out0", "ft_index0", "[k]"},
		{"no index", file("\xf7\x05\x02\x02\x02\x00\x00" + "\x07\x01m\x05\x00" + key + noSum), "follow_left_out0",
			`key "m"`, "[k]"},
		{"twice", file(key + strings.Repeat("\x00\x01k\x80\x00\x04\x00\x00"+strings.Repeat("v", 1<<18), 8) + noSum),
			"follow_state", "following", "[k]"},
		{"command", file(key+noSum) + "*2\r\n$6\r\nCF.DEL\r\n$1\r\nk\r\n", "follow_left_out0", `CF.DEL "k"`, "[k]"},
		{"no command", file(key+noSum) + "*1\r\n$5\r\nMULTI\r\n*1\r\n$8\r\nFLUSHALL\r\nnonsense\r\n", "follow_problem",
			"nonsense", "[k]"},
		{"too large", file(key+noSum) + "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$99999999999\r\n", "follow_problem",
			"more than 128 MB", "[k]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			node := startFollower(t, nil)
			host, port, _ := net.SplitHostPort(nodetest.FakeMaster(t, c.sync))
			mustDo(t, node, "REPLICAOF", host, port)
			nodetest.Eventually(t, c.field+" has "+c.says, func() bool {
				return strings.Contains(nodetest.Following(node)[c.field], c.says)
			})
			if c.keys != own { // what is left out is named while the copy is still loading
				nodetest.Eventually(t, "the node has the copy", func() bool {
					return nodetest.Following(node)["follow_has_copy"] == "1"
				})
			}
			if keys, err := nodetest.Do(node, nodetest.Patience, "KEYS", "*"); fmt.Sprint(keys) != c.keys {
				t.Errorf("the node has %v, %v", keys, err)
			}
			mustDo(t, node, "RAFT", "VERIFY")
		})
	}
}

// TestFollowProducers sends what Redis 8.6 replicates of idempotent producers: new entries with their ids, and
// duplicates as the client has sent them.
func TestFollowProducers(t *testing.T) {
	sync := "+FULLRESYNC id 0\r\n$18\r\nREDIS0009\xff\x00\x00\x00\x00\x00\x00\x00\x00"
	for _, line := range []string{
		"XADD s IDMP p i 1-0 a b", "XADD s IDMP p i * a b", "XADD s MAXLEN = 2 IDMPAUTO p 2-0 IDMP c",
		"XADD s IDMPAUTO p * IDMP c", "SET end 1",
	} {
		sync += string(nodetest.Command(strings.Fields(line)...))
	}
	node := startFollower(t, nil)
	host, port, _ := net.SplitHostPort(nodetest.FakeMaster(t, sync))
	mustDo(t, node, "REPLICAOF", host, port)
	nodetest.Eventually(t, "the node has all commands", func() bool {
		end, _ := nodetest.Do(node, nodetest.Patience, "GET", "end")
		return end == "1"
	})
	if got, err := nodetest.Do(node, nodetest.Patience, "XRANGE", "s", "-",
		"+"); fmt.Sprint(got) != "[[1-0 [a b]] [2-0 [IDMP c]]]" {
		t.Errorf("the stream has %v, %v", got, err)
	}
}
