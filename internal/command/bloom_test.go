package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
	"redoubt/test/nodetest"
)

// bloomCall executes a line with some binary arguments behind it.
func (m *machine) bloomCall(line string, more ...[]byte) resp.Reply {
	m.t.Helper()
	reply, err := m.try(append(words(line), more...))
	if err != nil {
		m.t.Fatal(err)
	}
	return reply
}

func TestBloom(t *testing.T) {
	newMachine(t).expect(
		"BF.ADD b a", "#t", "BF.ADD b a", "#f", "BF.MEXISTS b a z", "*2\r\n#t\r\n#f", "TYPE b", "+MBbloom--",
		"BF.INFO b size", "%1\r\n+Size\r\n:240",
		"BF.INFO b size items", "-ERR wrong number of arguments for 'bf.info' command",
		"EVAL return(redis.call('BF.INFO','b','ITEMS')) 0", "*1\r\n:1",
		"EVAL redis.setresp(3)return(redis.call('BF.INFO','b','FILTERS')) 0", "%1\r\n+Number of filters\r\n:1",
		"PEXPIRE b 5000", ":1", "BF.ADD b c", "#t", "PTTL b", ":5000",
		"BF.INSERT full CAPACITY 1 EXPANSION 0 ITEMS a b c", "*2\r\n#t\r\n-ERR non scaling filter is full",
		"BF.INSERT x ERROR 1 ITEMS a", "-Bad error rate", "BF.INSERT x CAPACITY 0 ITEMS a", "-Bad capacity",
		"BF.INSERT x EXPANSION -1 ITEMS a", "-Bad expansion", "BF.INSERT x NOCREATE ERROR",
		"-ERR wrong number of arguments for 'bf.insert' command",
		"BF.RESERVE x 0.1 1 EXPANSION 32769", "-ERR expansion must be in the range [0, 32768]",
		"BF.RESERVE x 1e-100 1073741824",
		"-ERR Insufficient memory to create filter (a filter has at most 16 GB in 1024 sub-filters)", "EXISTS x", ":0",
		"BF.RESERVE loose 0.9 10 NONSCALING", "+OK",
		"BF.DEBUG loose",
		"*2\r\n$6\r\nsize:0\r\n$67\r\nbytes:8 bits:64 hashes:3 hashwidth:64 capacity:10 size:0 ratio:0.25",
		"BF.SCANDUMP b 145", "*2\r\n:0\r\n$0\r\n", "BF.SCANDUMP b -9223372036854775808", "*2\r\n:0\r\n$0\r\n",
		"BF.LOADCHUNK x 1 short", "-ERR received bad data", "BF.LOADCHUNK x 2 x", "-ERR not found",
		"BF.LOADCHUNK b 1 xx", "-ERR received bad data", "BF.LOADCHUNK b 2 xx", "-ERR invalid offset - no link found",
		"BF.LOADCHUNK b 146 xx", "-ERR invalid chunk - Too big for current filter")
	newFirstMachine(t).expect("BF.ADD b a",
		"-ERR 'bf.add' is refused until every node of the cluster runs a build that knows it")
}

// TestBloomGrowth has the numbers that RedisBloom's own tests expect after the same items.
func TestBloomGrowth(t *testing.T) {
	m := newMachine(t)
	m.expect("BF.RESERVE b 0.001 100", "+OK")
	var items [][]byte
	for i := range 4000 {
		items = append(items, fmt.Append(nil, i))
	}
	m.bloomCall("BF.MADD b", items...)
	m.expect("BF.CARD b", ":3997")
	if want :=
		"bytes:9216 bits:73728 hashes:16 hashwidth:64 capacity:3200 size:897 ratio:1.5625e-05\r\n"; !strings.HasSuffix(
		m.do("BF.DEBUG b"), want) {
		t.Errorf("got %q", m.do("BF.DEBUG b"))
	}
	for iterator := int64(0); ; {
		chunk := m.bloomCall(fmt.Sprint("BF.SCANDUMP b ", iterator)).Elems
		iterator = chunk[0].Int
		if iterator == 0 {
			break
		}
		m.bloomCall(fmt.Sprint("BF.LOADCHUNK loaded ", iterator), chunk[1].Bytes)
	}
	m.bloomCall("RESTORE restored 0", m.bloomCall("DUMP b").Bytes)
	for _, key := range []string{"loaded", "restored"} {
		found, _ := m.bloomCall("BF.MEXISTS "+key, items...).Whole()
		if m.do("DUMP "+key) != m.do("DUMP b") || len(found.Elems) != len(items) ||
			slices.ContainsFunc(found.Elems, func(r resp.Reply) bool { return r.Int != 1 }) {
			t.Errorf("the filter %s differs", key)
		}
	}
}

// TestBloomRecorded replays the calls on Bloom filters that were recorded from RedisBloom.
func TestBloomRecorded(t *testing.T) {
	dir := nodetest.Recordings(t)
	text, err := os.ReadFile(filepath.Join(dir, "probabilistic-answers.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for _, session := range strings.Split(string(text), "# RESP")[1:] {
		m := newMachine(t)
		proto := int(session[0] - '0')
		calls := 0
		session, _, _ = strings.Cut(session, "\n> CF.")
		for _, record := range strings.Split(session, "\n> ")[1:] {
			line, quoted, _ := strings.Cut(record, "\n")
			var runes string
			if err := json.Unmarshal([]byte(quoted), &runes); err != nil {
				t.Fatal(err)
			}
			var want []byte
			for _, r := range runes {
				want = append(want, byte(r))
			}
			if strings.HasPrefix(line, "COPY ") { // Redis cannot copy a filter
				want = []byte(":1\r\n")
			}
			calls++
			if strings.HasPrefix(line, "DUMP ") {
				_, payload, _ := bytes.Cut(want[:len(want)-2], []byte("\r\n"))
				m.checkBloomDump(line, payload)
			} else if got := m.bloomCall(line).Append(nil, proto); !bytes.Equal(got, want) {
				t.Errorf("RESP%d, %s: got %q, want %q", proto, line, got, want)
			}
		}
		if calls < 50 {
			t.Errorf("RESP%d: only %d calls", proto, calls)
		}
	}
}

// checkBloomDump compares a payload with one of Redis, which has another version and compresses its strings in another
// way.
func (m *machine) checkBloomDump(line string, recorded []byte) {
	content := func(payload []byte) []byte {
		s, ok := bloomtype.Deserialise(rdb.ReadModule(payload[:len(payload)-rdb.TailSize]))
		if !ok {
			m.t.Fatalf("%s: no filter in %q", line, payload)
		}
		all := s.Append(bytes.Clone(payload[:10])) // behind the type and the id of the module
		for _, piece := range s.Pieces() {
			all = append(all, piece...)
		}
		return all
	}
	own := m.bloomCall(line).Bytes
	m.bloomCall("RESTORE restored 0", recorded, []byte("REPLACE"))
	if !bytes.Equal(content(own), content(recorded)) || !bytes.Equal(m.bloomCall("DUMP restored").Bytes, own) {
		m.t.Errorf("%s: got %q, want %q", line, own, recorded)
	}
}

func TestBloomEvents(t *testing.T) {
	m := newMachine(t)
	m.observed.listens = true
	for _, line := range []string{
		"SETCONFIG ALWAYS notify-keyspace-events Ed", "BF.RESERVE b 0.1 10", "BF.MADD b x y", "BF.ADD b x",
		"BF.LOADCHUNK b 2 x", "BF.INSERT c ITEMS x",
	} {
		m.do(line)
	}
	got := strings.ReplaceAll(strings.Join(m.observed.list, ","), "__keyevent@0__:", "")
	if want := "bf.reserve b,bf.add b,bf.loadchunk b,bf.add c"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
