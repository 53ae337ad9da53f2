package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// timedEvents are the kinds of background work that are timed.
var timedEvents = []nodeinfo.Event{
	nodeinfo.EventLogSync, nodeinfo.EventApply, nodeinfo.EventFlush, nodeinfo.EventWriteStall,
	nodeinfo.EventSnapshot, nodeinfo.EventEvict, nodeinfo.EventExpire, nodeinfo.EventElection, nodeinfo.EventDiskRead,
}

// timings records latency histograms for background work and forwards each sample to the server. It also counts panics.
type timings struct {
	to    atomic.Pointer[func(event nodeinfo.Event, took time.Duration)] // the server; nil: none
	start time.Time
	took  map[nodeinfo.Event]*histogram.Histogram // in ns, for each of timedEvents

	stateStall stall
	logStall   stall
	logStalls  histogram.Histogram // ns

	panics atomic.Uint64
	logger *zap.Logger
}

func newTimings(logger *zap.Logger) *timings {
	t := &timings{logger: logger, start: time.Now(), took: map[nodeinfo.Event]*histogram.Histogram{}}
	for _, event := range timedEvents {
		t.took[event] = new(histogram.Histogram)
	}
	return t
}

// stall measures a write stall of a Pebble database.
type stall struct {
	began atomic.Int64 // ns after the start; 0: no stall
}

func (s *stall) begin(now time.Duration) { s.began.Store(max(1, int64(now))) }

// end returns how long the stall took, or 0 if there was none.
func (s *stall) end(now time.Duration) time.Duration {
	if began := s.began.Swap(0); began > 0 {
		return max(1, now-time.Duration(began))
	}
	return 0
}

// Time sets a function that is called with the duration of each piece of background work. The function must not block,
// and must be safe for concurrent use.
func (n *Node) Time(note func(event nodeinfo.Event, took time.Duration)) { n.timings.to.Store(&note) }

// Stalls is raftnode.Stalls. It may be called before the node has opened its data.
func (n *Node) Stalls(wait time.Duration) phase.Times {
	if !await.IsClosed(n.Opened()) {
		return phase.Times{}
	}
	return n.group.Stalls(wait)
}

// RecentLoad is lane.Lane.Report.
func (n *Node) RecentLoad() load.Report { return n.lane.Report() }

// OpeningStall returns the node ID and how long Load's disk writes have been stalled.
func (n *Node) OpeningStall() (id uint64, stalled time.Duration) {
	return n.hub.self, n.watchdog.Stalled()
}

func (t *timings) record(event nodeinfo.Event, took time.Duration) {
	t.took[event].Note(int64(took))
	if to := t.to.Load(); to != nil {
		(*to)(event, took)
	}
}

// recorder returns a function that records durations of one event.
func (t *timings) recorder(event nodeinfo.Event) func(time.Duration) {
	return func(took time.Duration) { t.record(event, took) }
}

// group returns the hooks of the Raft group. The syncs of its log also steer budget.
func (t *timings) group(budget *bulk.Budget) raftnode.Timings {
	return raftnode.Timings{
		LogSync: func(took time.Duration) {
			t.record(nodeinfo.EventLogSync, took)
			budget.NoteSync(took)
		},
		Snapshot:   t.recorder(nodeinfo.EventSnapshot),
		Leaderless: t.recorder(nodeinfo.EventElection),
	}
}

// engine returns the Pebble event listener for the state database.
func (t *timings) engine() *pebble.EventListener {
	return &pebble.EventListener{
		FlushEnd:        func(info pebble.FlushInfo) { t.record(nodeinfo.EventFlush, info.TotalDuration) },
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { t.stateStall.begin(time.Since(t.start)) },
		WriteStallEnd: func() {
			if took := t.stateStall.end(time.Since(t.start)); took > 0 {
				t.record(nodeinfo.EventWriteStall, took)
			}
		},
	}
}

// recordLogStall is called when a write stall of the log's database begins or ends.
func (t *timings) recordLogStall(begins bool) {
	if begins {
		t.logStall.begin(time.Since(t.start))
	} else if took := t.logStall.end(time.Since(t.start)); took > 0 {
		t.logStalls.Note(int64(took))
	}
}

// recordPanic logs and counts a panic of a command. If the command ran in the log, its writes were undone.
func (t *timings) recordPanic(who string, cause any, stack []byte) {
	t.panics.Add(1)
	t.logger.Error(who+" panicked: its command has failed", zap.String("panic", fmt.Sprint(cause)),
		zap.ByteString("stack", stack))
}
