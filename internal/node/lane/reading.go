package lane

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/command"
	"redoubt/internal/system/scheduling"
)

// The cost of a read depends on its arguments as much as on its key, so a prediction would queue cheap reads behind
// costly ones. Instead, every read starts at once and claims a turn when it proves costly. If none is free, the read is
// abandoned, and runs again after it has waited for one.

const (
	// readTurnMax is the execution time after which a read continues without its turn, so that a few very long reads do
	// not hold up all others of their command.
	readTurnMax = 250 * time.Millisecond
	// manyArgs is the number of arguments from which even a fast command, such as MGET, may be costly.
	manyArgs = 256
)

// A Reading admits the reads of one request. It belongs to the request's goroutine. A nil Reading admits everything.
type Reading struct {
	lane *Lane
	req  *fsm.Request

	turn     *Turn
	claimed  bool   // the request has had its turn, or does without
	refused  bool   // it has found no free turn
	flow     flowID // of the call that has claimed the turn
	usage    usageKey
	progress load.Lap
}

// BeginRead starts to meter the reads of a request. The caller must call End.
func (l *Lane) BeginRead(req *fsm.Request) *Reading {
	l.NoteCheap(req)
	mayBeCostly := func(c fsm.Call) bool { return c.Slow || !c.Read || len(c.Args) >= manyArgs }
	if req.Origin == nil || !slices.ContainsFunc(req.Calls, mayBeCostly) {
		return nil
	}
	r := &Reading{lane: l, req: req}
	req.Meter = r
	return r
}

// Begin implements load.Meter.
func (r *Reading) Begin(c load.Metered) load.Run { return r.lane.begin(c, r) }

// proceed is called after each slice of a read, and reports whether the read may go on.
func (r *Reading) proceed(kind shape, usage usageKey, lap load.Lap) bool {
	p := &r.progress
	p.Units += lap.Units
	p.Ran += lap.Ran
	p.DiskWait += lap.DiskWait
	switch {
	case p.Ran > int64(readTurnMax) || p.DiskWait > max(p.Ran, int64(costly)): // a turn is for using a CPU
		r.leave()
	case !r.claimed && time.Duration(p.Units)*unitTime >= costly:
		r.claimed = true
		r.flow = flowID{class: reads, kind: kind}
		r.usage = usage
		r.turn = &Turn{usage: usage}
		if !r.lane.enqueue(r.turn, r.flow) {
			r.leave()
			r.refused = true
			return false
		}
	}
	return true
}

// MustWait reports whether the reads were abandoned, and have to run again after Wait.
func (r *Reading) MustWait() bool { return r != nil && r.refused }

// Wait waits for a turn, or until the TIMEOUT of a search has passed.
func (r *Reading) Wait(wait Wait) (err error) {
	limit := never
	if deadline := r.req.SearchDeadline; deadline != 0 {
		limit = time.Duration(deadline - r.req.Clock())
	}
	begun := r.lane.clock()
	turn := &Turn{usage: r.usage, expendable: command.AreExpendable(r.req.Calls)}
	r.turn, err = r.lane.enter(r.req, turn, r.flow, limit, wait)
	scheduling.AwaitPoll() // reads that hand their turns to each other would never let Go poll the network
	r.req.Queued = int64(r.lane.clock() - begun)
	r.refused = false
	r.progress = load.Lap{}
	return err
}

func (r *Reading) leave() {
	r.turn.Leave()
	r.turn = nil
}

// End ends the reads.
func (r *Reading) End() {
	if r != nil {
		r.leave()
		r.req.Meter = nil
		r.req.Queued = 0
	}
}
