package lane

import (
	"slices"
	"time"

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
)

// A Hint describes a request by its first write. The zero value stands for a request that is never tried as a read.
type Hint struct{ kind, key shape }

// hints predict whether a request will change nothing.
type hints struct {
	busy table // by kind: the number of consecutive requests that changed something
	idle table // by key: 1 if the last request changed nothing, so that a busy queue does not mask an empty one
	cold table // by kind: the coldRuns that are left
}

// HintOf returns the hint of a request.
func (l *Lane) HintOf(req *fsm.Request) Hint {
	if !req.MayChangeNothing() {
		return Hint{}
	}
	first := slices.IndexFunc(req.Calls, func(c fsm.Call) bool { return !c.Read })
	if first < 0 {
		return Hint{}
	}
	c := &req.Calls[first]
	kind := kindOf(c)
	if c.Script && command.HasOtherWrite(req, c) { // what that write changes says nothing about the script alone
		kind = ^kind
	}
	return Hint{kind: kind, key: kind.withKey(l.table.Find(c.Args), c)}
}

// WorthTrying reports whether to try a request as a read. A costly write is not tried while it would have to wait for
// the applier, because its client could give up unnoticed during that wait.
func (l *Lane) WorthTrying(h Hint, req *fsm.Request) bool {
	t := &l.hints
	return h != Hint{} && (t.busy.get(h.kind) < busyAfter || t.idle.get(h.key) > 0 || t.cold.get(h.kind) > 0) &&
		(l.applying.Load() == nil || !l.predict(req, req.Calls).isCostly())
}

// NoteChanges updates the hints after a request has executed.
func (l *Lane) NoteChanges(h Hint, req *fsm.Request) {
	if h == (Hint{}) || req.Stale {
		return
	}
	t := &l.hints
	if req.Cold && slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return c.Script }) {
		t.cold.set(h.kind, coldRuns)
	} else if left := t.cold.get(h.kind); left > 0 {
		t.cold.set(h.kind, left-1)
	}
	switch wasIdle := t.idle.get(h.key) > 0; {
	case !req.NeedsLog && wasIdle: // says nothing about the other keys
	case !req.NeedsLog:
		t.idle.set(h.key, 1)
		t.busy.set(h.kind, 0)
	case wasIdle:
		t.idle.set(h.key, 0)
	case req.Ran >= int64(slowRun):
		t.busy.set(h.kind, busyAfter)
	default:
		t.busy.set(h.kind, min(t.busy.get(h.kind)+1, busyAfter))
	}
}
