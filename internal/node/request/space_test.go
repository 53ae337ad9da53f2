package request

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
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

func TestFootprints(t *testing.T) {
	n := newFakeNode(t, 0)
	for line, want := range map[string]footprint{
		"LMOVE a b LEFT LEFT": addsData, "BLMOVE a b LEFT LEFT 0": addsData,
		"RENAME a b": rewritesRows, "SMOVE a b m": rewritesRows, "XAUTOCLAIM a g c 0 0": rewritesRows,
		"XREADGROUP GROUP g c BLOCK 0 STREAMS a >": rewritesRows,
		"BLPOP a 0": deletesRows, "XACK a g 1": deletesRows, "XACKDEL a g IDS 1 1": deletesRows,
	} {
		call := clientRequest(n, line).Calls[0]
		try := command.TryCall(call, 1, 1)
		calls := []fsm.Call{call, try, command.WouldWaitCall(try)}
		if !n.table.HasFlag(call.Args, command.Blocking) {
			calls = clientRequest(n, line, "ONCE session 1 0 "+line).Calls
		}
		for _, c := range calls {
			if got := n.admission.footprintOf(&c); got != want {
				t.Errorf("%s has footprint %d, want %d", c.Args, got, want)
			}
		}
	}
}

// newNodeOverItsLimit returns a node that has room for a write only after most of its keys are swept.
func newNodeOverItsLimit(t *testing.T, ttl func(key int) int) *fakeNode {
	n := newFakeNode(t, 0)
	for i := range 300 {
		n.must(clientRequest(n, fmt.Sprintf("SET %0200d v PX %d", i, ttl(i))))
	}
	n.must(clientRequest(n, "SETCONFIG ALWAYS maxmemory 10000"))
	n.elapsed++
	return n
}

func TestExpiredKeysMakeRoomOnATightDisk(t *testing.T) {
	for _, c := range []struct {
		allowance int64
		pauses    int // before there is an allowance
		recovers  bool
		want      string
	}{
		{1000, 0, true, "+OK"},
		{1 << 20, 3, true, "+OK"},
		{1 << 20, 3, false, "-" + command.OutOfMemory.Text},
	} {
		n := newNodeOverItsLimit(t, func(int) int { return 1 })
		pauses := 0
		n.sweeper.Allowance = func() (int64, bool) { return c.allowance, pauses >= c.pauses }
		n.sweeper.AwaitDisk = func() bool {
			pauses++
			return c.recovers
		}
		if got, _ := n.must(clientRequest(n, "SET k v")); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestGarbageMakesRoomOnATightDisk(t *testing.T) {
	n := newFakeNode(t, 0)
	for range 4000 {
		n.must(clientRequest(n, "RPUSH list "+strings.Repeat("x", 1000)))
	}
	n.must(clientRequest(n, "LTRIM list 0 1999", "SETCONFIG ALWAYS maxmemory 3000000"))
	n.sweeper.Allowance = func() (int64, bool) { return 1 << 20, true }
	if got, entries := n.must(clientRequest(n, "SET k v")); got != "+OK" || entries < 3 {
		t.Errorf("%q after %d entries, want OK after several sweeps", got, entries)
	}
}

func TestWritesDoNotWaitForKeysToExpire(t *testing.T) {
	n := newNodeOverItsLimit(t, func(key int) int { return 1 + key })
	n.sweeper.Due = func() bool { return true }
	n.beforePropose = func(*fsm.Request) { n.elapsed++ }
	if got, entries := n.must(clientRequest(n, "SET k v")); got != "-"+command.OutOfMemory.Text || entries != 1 {
		t.Errorf("%q after %d entries", got, entries)
	}
}

func TestRetriedUnitsCountOnce(t *testing.T) {
	const script = "EVAL redis.call('INCR','n');redis.call('GET','n');redis.call('GET',KEYS[1]);" +
		"redis.call('HDEL',KEYS[2],'new');redis.pcall('DEL','n');redis.call('SET','k',string.rep('x',ARGV[1])) 2 "
	for _, atomic := range []bool{false, true} {
		n := newFakeNode(t, 0)
		n.must(clientRequest(n, "ACL SETUSER app on nopass ~* +@all -del"))
		for _, key := range []string{"a", "b"} {
			n.must(clientRequest(n, "SET "+key+" v PX 1"))
			n.must(clientRequest(n, "HSET h"+key+" old 1 new 1", "HPEXPIRE h"+key+" 1 FIELDS 1 old"))
		}
		n.elapsed += 2
		n.disk.size = 100_000
		req := clientRequest(n, "SET first 1", script+"a ha 1", script+"b hb 20000")
		req.Caller = "app"
		req.Atomic = atomic
		replies, entries := n.must(req)
		s := n.machine.Stats()
		got := fmt.Sprint(entries, s.KeyHits, s.KeyMisses, s.ExpiredKeys, s.ExpiredFields, len(req.Denied))
		if got != "2 2 2 2 2 2" {
			t.Errorf("atomic %v, %s: entries, hits, misses, expired keys, fields and denials: %s", atomic, replies, got)
		}
	}
}

func TestPostponedSweepsShareTheirAllowance(t *testing.T) {
	const halvings, keyBytes, allowance = 10, 1000, 100_000
	n := newFakeNode(t, halvings)
	for i := range 500 {
		n.must(clientRequest(n, fmt.Sprintf("SET %0*d v PX 1", keyBytes, i)))
	}
	n.elapsed++
	n.sweeper.Allowance = func() (int64, bool) { return allowance, true }
	before := n.machine.Applied().Index
	_, err := n.sweeper.Delete(slices.Repeat([]fsm.Call{command.SweepCall(4)}, 100)...)
	entries, bytes := n.machine.Applied().Index-before, n.machine.Stats().ExpiredKeys*keyBytes
	if err != nil || entries < 3 || bytes < allowance/2 || bytes > allowance {
		t.Errorf("%d entries deleted %d bytes: %v", entries, bytes, err)
	}
}
