package lane

import (
	"cmp"
	"math"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
)

const (
	// standingAfter is how long a queue must have existed before it skips reads and pops. A shorter one is a
	// burst, and a client that has only closed its sending side loses nothing to it.
	standingAfter = time.Second
	// pollMax bounds the interval at which a waiting request checks on its client.
	pollMax = 200 * time.Millisecond

	never = time.Duration(math.MaxInt64)
)

// Wait blocks until it can receive from signal, but no longer than limit. waited is how long the request has been in
// the lane. An error ends the request.
type Wait func(signal <-chan struct{}, limit, waited time.Duration) error

// A Turn is a request's place in the lane.
type Turn struct {
	lane   *Lane
	flow   *flow
	usage  usageKey
	since  time.Duration
	signal chan struct{} // tells the request that granted or due has changed
	timed  int64         // the request's Timed before the turn

	expendable bool // its calls only read or pop

	// These fields are guarded by Lane.mu until the turn is granted.
	prediction
	granted    bool
	departed   load.Portion  // its part of flow.departed
	ready, due time.Duration // when it began to wait for a pause, and when that ends
	idleBefore time.Duration // Lane.idleTime when it was granted
}

// Bypasses reports whether a request may be proposed without a turn.
func (l *Lane) Bypasses(req *fsm.Request) bool {
	if l.predict(req, req.Calls).isCostly() {
		return false
	}
	l.NoteCheap(req)
	return true
}

// NoteCheap records that a client would benefit from a pause between long writes.
func (l *Lane) NoteCheap(req *fsm.Request) {
	if req.Origin != nil && req.Tentative == fsm.TryNothing {
		l.pacer.noteCheap(req.Client)
	}
}

// EnterWrite waits until some calls of a request may be proposed. The turn is nil if they are cheap.
func (l *Lane) EnterWrite(req *fsm.Request, calls []fsm.Call, wait Wait) (*Turn, error) {
	p := l.predict(req, calls)
	if !p.isCostly() {
		l.NoteCheap(req)
		return nil, nil
	}
	id := flowID{class: writes, kind: p.flow}
	if p.each == 0 {
		id.class = bulk
	}
	t := &Turn{
		prediction: p,
		usage:      l.describe(req, &calls[p.index], true),
		expendable: command.AreExpendable(calls),
	}
	return l.enter(req, t, id, never, wait)
}

// EnterDraft waits until a call may be drafted.
func (l *Lane) EnterDraft(req *fsm.Request, c *fsm.Call, wait Wait) (*Turn, error) {
	t := &Turn{usage: l.describe(req, c, false), expendable: command.IsPop(c.Args)}
	return l.enter(req, t, flowID{class: drafts}, never, wait)
}

// enter waits for a turn. It returns neither a turn nor an error after limit.
func (l *Lane) enter(req *fsm.Request, t *Turn, id flowID, limit time.Duration, wait Wait) (*Turn, error) {
	origin := req.Origin
	if origin != nil && !t.expendable && l.isFull(id) && !origin.Backlog().Admitted {
		l.tally.add(l.clock(), t.usage, usage{dropped: 1})
		return nil, nodeinfo.ErrBusy
	}
	t.timed = req.Timed
	load.NoteWait(origin, phase.Queue)
	queued := !l.enqueue(t, id)
	if queued {
		l.tally.add(t.since, t.usage, usage{}) // the client is responsible even if none of its calls gets to run
	}
	granted, err := t.await(origin, limit, wait)
	if queued {
		req.Waits.AddNanos(phase.Queue, int64(l.clock()-t.since))
	}
	if err != nil || !granted {
		l.remove(t)
		return nil, err
	}
	return t, nil
}

func (t *Turn) await(origin load.Origin, limit time.Duration, wait Wait) (granted bool, _ error) {
	l := t.lane
	for {
		granted, due, stood := t.poll()
		now := l.clock()
		waited, attention := now-t.since, load.Indifferent
		if origin != nil {
			attention = origin.Attention()
		}
		switch {
		case attention == load.Killed && t.flow.class != bulk:
			l.tally.add(now, t.usage, usage{dropped: 1})
			return false, nodeinfo.ErrAbandoned
		case attention == load.GaveUp && t.expendable && stood > standingAfter:
			l.tally.add(now, t.usage, usage{dropped: 1})
			return false, nodeinfo.ErrSkipped
		case granted, waited >= limit:
			return granted, nil
		case attention == load.Waiting && waited >= l.timeout: // no other client would learn of the error
			return false, nodeinfo.ErrBusy
		case attention != load.Waiting && origin != nil && !t.expendable && t.departed == 0:
			t.noteDeparted(origin.Backlog().Held)
		}
		sleep := min(max(waited, load.AwaitedAfter), pollMax, limit-waited)
		if due > now {
			sleep = min(sleep, due-now)
		}
		if err := wait(t.signal, sleep, waited); err != nil {
			return false, err
		}
	}
}

// poll returns the state of a turn, and how long its flow has had a queue. No goroutine but the waiting request's
// notices that a pause has ended.
func (t *Turn) poll() (granted bool, due, stood time.Duration) {
	l := t.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.granted && t.due != 0 {
		l.dispatch()
	}
	return t.granted, t.due, l.clock() - t.flow.since
}

// noteDeparted records what the client holds after it has left.
func (t *Turn) noteDeparted(held load.Portion) {
	t.lane.mu.Lock()
	defer t.lane.mu.Unlock()
	t.departed = held
	t.flow.departed += held
}

func (t *Turn) wakeAt(due time.Duration) {
	if t.due != due {
		t.due = due
		await.Notify(t.signal)
	}
}

// updatePrediction applies what the lane has learned while the turn was waiting.
func (t *Turn) updatePrediction() {
	each := cmp.Or(t.lane.costs.get(t.shape), t.each)
	t.total = max(t.total+each-t.each, costly)
	t.each = each
}

// NoteExecuted is called before Leave if the calls of the turn have run. t may be nil.
func (t *Turn) NoteExecuted(req *fsm.Request) {
	if t == nil || t.flow.class != writes {
		return
	}
	l := t.lane
	l.pacer.noteIdle(l.idleTime() - t.idleBefore)
	// The meter does not see a call that has become cheap.
	if timed := time.Duration(req.Timed - t.timed); timed < t.each/4 {
		l.costs.set(t.shape, average(l.costs.get(t.shape), timed))
		if t.exact != t.shape { // so that a cheap key escapes the guess, which other keys may keep high
			l.costs.set(t.exact, timed)
		}
	}
}

// Leave ends the turn. t may be nil.
func (t *Turn) Leave() {
	if t != nil {
		t.lane.remove(t)
	}
}
