package replica

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// stuckAfter is how long one entry may run before the watchdog reports it. The limits on the cost of an entry keep it
// far below that unless the machine is overloaded.
const stuckAfter = 30 * time.Second

// Watchdog reports when applying the log has stalled.
//
// A command that never terminates cannot be interrupted. Every node executes it, and does so again after a restart, so
// neither failover nor restarting helps, and to clients it looks like a lost majority. The remedy is for the operator
// to skip the entry. The watchdog samples Replica.Progress, and logs an error when that has not changed for stuckAfter.
// It only names an entry if one is executing; otherwise Apply is waiting for the disk or for memory.
//
// The entry may still finish after it was reported, and skipping it then would lose acknowledged writes.
// Replica.MarkStuck guards against this.
//
// The watchdog only reports. Moving leadership away from a stalled node is the job of raftnode/stepdown.go. Check must
// be called from a single goroutine.
type Watchdog struct {
	Replica interface {
		Progress() Progress
		MarkStuck(at Progress) bool
	}
	Logger *zap.Logger

	last     Progress      // at the previous check
	since    time.Duration // when last was first seen
	reported bool
	stuck    atomic.Uint64
}

// StuckEntry returns the entry that does not finish, or 0. Any goroutine may call it.
func (w *Watchdog) StuckEntry() uint64 { return w.stuck.Load() }

// Check is called periodically with the time of a monotonic clock. It logs once when Apply is stuck, and once when
// Apply has resumed.
func (w *Watchdog) Check(now time.Duration) {
	if at := w.Replica.Progress(); at != w.last {
		if w.reported {
			w.Logger.Warn("applying the log has resumed: do not skip any entry")
		}
		w.last = at
		w.since = now
		w.reported = false
		w.stuck.Store(0)
	}
	switch {
	case w.last.First == 0 || w.reported || now-w.since < stuckAfter:
	case w.last.Entry == 0:
		w.reported = true
		w.Logger.Error("applying the log has made no progress, and later writes are not answered: the node is "+
			"waiting for the disk or for memory, not for a command", zap.Duration("for", stuckAfter))
	case w.Replica.MarkStuck(w.last):
		w.stuck.Store(w.last.Entry)
		w.reported = true
		w.Logger.Error("applying the log has made no progress, and later writes are not answered: "+
			"if all nodes report this "+
			`entry, stop them all and skip it with "redoubt skip"`, zap.Uint64("entry", w.last.Entry),
			zap.Duration("for", stuckAfter))
	}
}
