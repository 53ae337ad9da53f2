package request

import (
	"errors"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

func TestWritesBeyondTheirAllowance(t *testing.T) {
	const script = "EVAL redis.call('INCR','n');return(redis.call('SET','k',string.rep('x',ARGV[1]))) 0 "
	for _, c := range []struct {
		version uint32
		atomic  bool
		bytes   string
		want    string // empty: the transaction is rejected
		entries uint64
	}{
		{gate.Allowances, false, "100", ":1 +OK :3", 1},
		{gate.Allowances, false, "20000", ":1 +OK :3", 3},
		{gate.Allowances, false, "200000", ":1 -" + command.NoRoom.Text + " :2", 2},
		{gate.Allowances, true, "20000", ":1 +OK :3", 2},
		{gate.Allowances, true, "200000", "", 1},
		{gate.Allowances - 1, false, "200000", ":1 +OK :3", 1},
	} {
		n := newFakeNodeAt(t, c.version, 0)
		n.disk.size = 100_000
		req := clientRequest(n, "INCR n", script+c.bytes, "INCR n")
		req.Atomic = c.atomic
		if c.want == "" {
			err := n.Do(req)
			if left, _ := n.must(clientRequest(n, "DBSIZE")); !errors.As(err, new(nodeinfo.Refusal)) || left != ":0" {
				t.Errorf("%+v: %v, and %s keys", c, err, left)
			}
		} else if got, entries := n.must(req); got != c.want || entries != c.entries {
			t.Errorf("%+v: %q in %d entries", c, got, entries)
		}
	}
}

func TestDraftClaimsItsPieces(t *testing.T) {
	n := newFakeNode(t, 0)
	n.must(clientRequest(n, "RPUSH list"+strings.Repeat(" element", testDraftBytes)))
	for _, c := range []struct {
		size int64
		want string
	}{{testDraftBytes, "-" + command.NoRoom.Text + " :0"}, {1 << 20, ":1 :1"}} {
		n.disk.size = c.size
		if got, _ := n.must(clientRequest(n, "COPY list copy", "EXISTS copy")); got != c.want || n.logged["COPY"] > 0 {
			t.Errorf("with room for %d bytes: %q, after logging %v", c.size, got, n.logged)
		}
	}
}
