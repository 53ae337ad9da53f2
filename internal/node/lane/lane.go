package lane

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/load"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
)

// Lane admits costly requests. It is safe for concurrent use.
type Lane struct {
	table   *command.Table
	clock   func() time.Duration
	timeout time.Duration // of a turn

	hints    hints
	costs    costs
	pacer    pacer
	tally    tally
	applying atomic.Pointer[run] // the costly call that the applier is executing, or nil
	queued   atomic.Int64        // waiting turns

	mu            sync.Mutex
	flows         []*flow       // that have turns; the least recently served first
	pacedInFlight time.Duration // the part of all flows' inFlight that is paced
}

// turnTimeouts is how many request timeouts a request waits for its turn. Proposals have the same limit.
const turnTimeouts = 6

// New returns an empty lane.
func New(table *command.Table, clock func() time.Duration, requestTimeout time.Duration) *Lane {
	return &Lane{table: table, clock: clock, timeout: turnTimeouts * requestTimeout}
}

// A class of requests has one rule for admission.
type class uint8

const (
	writes class = iota
	bulk         // writes that are merely large
	reads
	drafts
)

type flowID struct {
	class class
	kind  shape // 0 for bulk and drafts, which have one flow each
}

// A flow is the queue for one command or script.
type flow struct {
	flowID
	waiting  []*Turn
	since    time.Duration // when waiting was last empty
	running  int
	inFlight time.Duration // the predicted cost of the running turns
	departed load.Portion  // what the clients of its turns hold although they have left
}

func (l *Lane) find(id flowID) int {
	return slices.IndexFunc(l.flows, func(f *flow) bool { return f.flowID == id })
}

// hasQueue reports whether writes are waiting in a flow.
func (l *Lane) hasQueue(kind shape) bool {
	if l.queued.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.find(flowID{class: writes, kind: kind})
	return i >= 0 && len(l.flows[i].waiting) > 0
}

// isFull reports whether departed clients hold as much as they may, and some of them wait in a flow. Large writes are
// exempt: they wait for memory instead, and their queue is short.
func (l *Lane) isFull(id flowID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.find(id); i < 0 || l.flows[i].departed == 0 || id.class == bulk {
		return false
	}
	var departed load.Portion
	for _, f := range l.flows {
		departed += f.departed
	}
	return departed >= load.DepartedMax
}

// enqueue adds a turn to its flow, and reports whether it was granted at once.
func (l *Lane) enqueue(t *Turn, id flowID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.find(id)
	if i < 0 {
		i = len(l.flows)
		l.flows = append(l.flows, &flow{flowID: id})
	}
	t.lane = l
	t.flow = l.flows[i]
	t.since = l.clock()
	t.signal = make(chan struct{}, 1)
	if len(t.flow.waiting) == 0 {
		t.flow.since = t.since
	}
	t.flow.waiting = append(t.flow.waiting, t)
	l.queued.Add(1)
	l.dispatch()
	return t.granted
}

// remove ends a turn, whether or not it was granted.
func (l *Lane) remove(t *Turn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := t.flow
	f.departed -= t.departed
	if t.granted {
		l.count(t, -1)
	} else {
		f.waiting = slices.DeleteFunc(f.waiting, func(other *Turn) bool { return other == t })
		l.queued.Add(-1)
	}
	if f.running == 0 && len(f.waiting) == 0 {
		l.flows = slices.DeleteFunc(l.flows, func(other *flow) bool { return other == f })
	}
	l.dispatch()
}

// count adds a granted turn to the totals, or with -1 takes it out.
func (l *Lane) count(t *Turn, sign int) {
	t.flow.running += sign
	t.flow.inFlight += time.Duration(sign) * t.total
	if t.each >= paced {
		l.pacedInFlight += time.Duration(sign) * t.total
	}
}

// dispatch grants all the turns that it can, round robin among the flows.
func (l *Lane) dispatch() {
	for i := slices.IndexFunc(l.flows, l.admits); i >= 0; i = slices.IndexFunc(l.flows, l.admits) {
		f := l.flows[i]
		l.flows = append(slices.Delete(l.flows, i, i+1), f)
		t := f.waiting[0]
		f.waiting[0] = nil
		f.waiting = f.waiting[1:]
		l.queued.Add(-1)
		l.count(t, 1)
		t.granted = true
		t.idleBefore = l.idleTime()
		await.Notify(t.signal)
	}
}

// admits reports whether the first request of a flow may run.
func (l *Lane) admits(f *flow) bool {
	switch {
	case len(f.waiting) == 0:
		return false
	case f.class == bulk:
		return f.inFlight < bulkWindow
	case f.class == reads:
		return f.running < max(2, runtime.GOMAXPROCS(0))
	case f.class == drafts: // each takes the memory of its value
		return f.running == 0
	}
	t := f.waiting[0]
	t.updatePrediction()
	window := l.pacer.window(t.each)
	if !l.pacer.isPaced(t.each) {
		return f.inFlight < window
	}
	// The applier may be running another node's write.
	if l.applying.Load() != nil || l.pacedInFlight >= window || t.each >= long && f.running > 0 {
		return false
	}
	now := l.clock()
	t.ready = cmp.Or(t.ready, now)
	due := l.pacer.due(t.each, t.ready)
	if due > now {
		t.wakeAt(due)
	}
	return due <= now
}

// idleTime returns the total time for which the applier has not been working, plus a constant.
func (l *Lane) idleTime() time.Duration { return l.clock() - time.Duration(l.pacer.busy.Load()) }

// NoteApply is called with the duration of each batch of entries.
func (l *Lane) NoteApply(took time.Duration) { l.pacer.busy.Add(int64(took)) }

// applied is called after the applier has run a costly call.
func (l *Lane) applied(r *run, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applying.Store(nil)
	l.pacer.noteCostly(r, took, l.clock(), l.queued.Load() > 0)
	l.dispatch()
}
