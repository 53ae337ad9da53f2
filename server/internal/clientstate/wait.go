package clientstate

import (
	"sync"
	"sync/atomic"

	"redoubt/internal/redis/resp"
)

// Wait records whether a session is blocked in a command, and lets other clients interrupt it. It is safe for
// concurrent use.
type Wait struct {
	total *atomic.Int64 // the blocked clients of the server
	depth atomic.Int32  // waits may nest
	Count atomic.Uint32 // the waits that have begun

	mu      sync.Mutex
	unblock func(reply resp.Reply) bool // nil unless CLIENT UNBLOCK can end the wait
}

// Begin counts the client as blocked until end is called.
func (w *Wait) Begin() (end func()) {
	w.total.Add(1)
	w.depth.Add(1)
	w.Count.Add(1)
	return func() {
		w.total.Add(-1)
		w.depth.Add(-1)
	}
}

// BeginInterruptible is like Begin, but lets CLIENT UNBLOCK end the wait by calling unblock. The callback is installed
// before the client appears blocked.
func (w *Wait) BeginInterruptible(unblock func(reply resp.Reply) bool) (end func()) {
	w.setUnblock(unblock)
	done := w.Begin()
	return func() {
		w.setUnblock(nil)
		done()
	}
}

func (w *Wait) setUnblock(unblock func(reply resp.Reply) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unblock = unblock
}

// Blocked reports whether the client is waiting.
func (w *Wait) Blocked() bool { return w.depth.Load() > 0 }

// Interrupt ends the wait with a reply, and reports whether there was a wait to end.
func (w *Wait) Interrupt(reply resp.Reply) bool {
	w.mu.Lock()
	unblock := w.unblock
	w.mu.Unlock()
	return unblock != nil && unblock(reply)
}

// JobStreak counts a client's consecutive blocking calls that found a job without waiting, up to BusyJobs.
type JobStreak uint8

// BusyJobs is the streak after which the next call probably finds a job too. A wrong guess costs a log entry.
const BusyJobs = 8

// IsBusy reports whether the next call is likely to find a job.
func (j *JobStreak) IsBusy() bool { return *j == BusyJobs }

// Note records whether a call found a job without waiting.
func (j *JobStreak) Note(found bool) {
	*j = min(*j+1, BusyJobs)
	if !found {
		*j = 0
	}
}
