package request

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm"
	"redoubt/internal/command"
)

const (
	// busyAfter is the number of consecutive requests of one kind that must change something before the next is logged
	// without a tentative run. A failed tentative run costs microseconds, whereas an unnecessary entry costs a sync.
	busyAfter = 7
	// slowRun is the execution time above which a single request that changes something marks its kind as busy.
	slowRun = 500 * time.Microsecond
	// coldRuns is the number of calls of a script that are tried as reads after one has waited for the disk. The
	// tentative run loads keys that the arguments do not name, which the applier would otherwise wait for.
	coldRuns = 64
	// hintSlots is the size of the tables of hints.
	hintSlots = 1 << 12
	// scriptTail is how many bytes at the end of a script identify it, together with its length.
	scriptTail = 512
)

// hint describes a request by its first write. The zero value stands for a request that is never tried as a read.
type hint struct {
	kind uint64 // hash of the command or the script; the bits of busyAfter are zero
	key  uint64 // hash of the kind and the first key
}

// hintOf returns the hint of a request. The hashes have no random seed, so that simulations can be replayed.
func hintOf(table *command.Table, req *fsm.Request) hint {
	if !req.MayChangeNothing() {
		return hint{}
	}
	first := slices.IndexFunc(req.Calls, func(c fsm.Call) bool { return !c.Read })
	if first < 0 {
		return hint{}
	}
	c := &req.Calls[first]
	name := c.Args[0]
	if c.Script {
		name = c.Args[1]
	}
	kind := xxhash.Sum64(name[max(0, len(name)-scriptTail):]) + uint64(len(name))*(busyAfter+1)
	if c.Script && hasOtherWrite(req, c) { // what that write changes says nothing about the script alone
		kind = ^kind
	}
	key := xxhash.Sum64(table.Find(c.Args).FirstKey(c.Args)) + uint64(c.DB)
	return hint{kind: kind&^busyAfter | 1<<63, key: kind ^ key}
}

// hints predict whether a request will change nothing. A wrong prediction costs time, and never changes a reply. The
// tables are indexed by hashes, and an entry replaces any other in its slot.
type hints struct {
	// busy stores a request kind together with the number of its consecutive requests that changed something.
	busy [hintSlots]atomic.Uint64
	// idle stores the keys whose last request changed nothing, so that a busy queue does not mask an empty one.
	idle [hintSlots]atomic.Uint64
	// cold counts down the coldRuns of a request kind.
	cold [hintSlots]atomic.Int32
}

func (t *hints) slots(h hint) (busy, idle *atomic.Uint64) {
	return &t.busy[h.kindSlot()], &t.idle[h.key%hintSlots]
}

func (h hint) kindSlot() uint64 { return h.kind / (busyAfter + 1) % hintSlots }

// worthTrying reports whether to try a request as a read.
func (t *hints) worthTrying(h hint) bool {
	busy, idle := t.slots(h)
	return h != hint{} && (busy.Load() != h.kind|busyAfter || idle.Load() == h.key || t.cold[h.kindSlot()].Load() > 0)
}

// note updates the hints after a request has executed. It avoids redundant stores, because all CPUs share the tables.
func (t *hints) note(h hint, req *fsm.Request) {
	if h == (hint{}) || req.Stale {
		return
	}
	if cold := &t.cold[h.kindSlot()]; req.Internal.Cold && slices.ContainsFunc(req.Calls, isScript) {
		cold.Store(coldRuns)
	} else if cold.Load() > 0 {
		cold.Add(-1)
	}
	busy, idle := t.slots(h)
	streak, wasIdle := busy.Load()^h.kind, idle.Load() == h.key
	if streak > busyAfter { // the slot has another kind
		streak = 0
	}
	switch {
	case !req.NeedsLog && wasIdle: // says nothing about the other keys
	case !req.NeedsLog:
		idle.Store(h.key)
		if streak > 0 {
			busy.Store(0)
		}
	case wasIdle:
		idle.Store(0)
	case streak == busyAfter:
	case req.Ran >= int64(slowRun):
		busy.Store(h.kind | busyAfter)
	default:
		busy.Store(h.kind | (streak + 1))
	}
}
