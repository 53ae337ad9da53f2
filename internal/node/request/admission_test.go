package request

import (
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/shard"
)

// newOverfullCache returns a shard whose only key, k, exceeds maxmemory and its margin, and the size of that key.
func newOverfullCache(t *testing.T, version uint32) (*fakeNode, fsm.Size) {
	n := newFakeNodeAt(t, version, 0)
	n.own("served")
	runPipeline(n, "SETRANGE k 0 "+strings.Repeat("v", 100_000), "EXPIRE k 100")
	limit := command.SetConfigCall(false, "maxmemory", "10000", "maxmemory-policy", "volatile-ttl")
	if err := n.Do(&fsm.Request{Calls: []fsm.Call{limit}, Users: fsm.Unchecked}); err != nil {
		t.Fatal(err)
	}
	return n, fsm.Size{Rows: 1, Expires: 1, Bytes: n.machine.Memory().DataBytes}
}

// TestSlotLeavesWhileWriteAwaitsEvictions takes all evictable keys away from under a write, which has to follow them.
func TestSlotLeavesWhileWriteAwaitsEvictions(t *testing.T) {
	n, size := newOverfullCache(t, gate.Next)
	polls := 0
	n.admission.memory = func() fsm.Memory {
		polls++
		switch polls {
		case 3:
			n.own("fenced")
		case 4:
			n.ownHiding("away", size)
		}
		return n.machine.Memory()
	}
	n.expect(movedK+" ", "SET k v EX 100")
}

func TestHiddenRowsRefuseNothing(t *testing.T) {
	for _, state := range []string{"away", "awaited"} {
		n, size := newOverfullCache(t, gate.Next)
		n.ownHiding(state, size)
		n.expect("1 ", "INCR other")
		if !n.admission.admitsNow(clientRequest(n, "INCR other").Calls) {
			t.Errorf("%s: a write has to wait", state)
		}
		l, reserved := n.admission.reserve(new(fsm.Request), []fsm.Call{shard.Call(&shard.Piece{})})
		n.admission.release(reserved)
		if l.full != 0 {
			t.Errorf("%s: a piece is refused", state)
		}
		n.expect("20001 ", "APPEND other "+strings.Repeat("v", 20_000))
		if got, _ := runPipeline(n, "SET other v"); !strings.HasPrefix(got, "-OOM") {
			t.Errorf("%s: the served keys exceed the limit, and a write gets %q", state, got)
		}
	}
}

func TestScriptsBesideHiddenRows(t *testing.T) {
	wants := map[uint32]string{gate.UnchargedHiddenRows - 1: "-OOM", gate.UnchargedHiddenRows: "+OK"}
	for version, want := range wants {
		n, size := newOverfullCache(t, version)
		n.ownHiding("away", size)
		if got, _ := runPipeline(n, "EVAL return(redis.call('set',KEYS[1],1)) 1 other"); !strings.HasPrefix(got, want) {
			t.Errorf("version %d: got %q, want %s", version, got, want)
		}
	}
}
