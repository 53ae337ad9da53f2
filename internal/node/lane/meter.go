package lane

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
)

const (
	// unitTime is the nominal execution time of a unit of cost.
	unitTime = 100 * time.Nanosecond
	// firstSlice is the assumed execution time of a call's first slice.
	firstSlice = 100 * time.Microsecond
	// chargeInterval is the execution time after which a call that is still running is added to the tally.
	chargeInterval = 100 * time.Millisecond
)

// run implements load.Run.
type run struct {
	lane    *Lane
	call    load.Metered // without Args
	kind    shape
	usage   usageKey
	begun   time.Duration
	reading *Reading // nil unless the call needs a turn to go on

	units        int64
	ran, charged time.Duration
	learners     []learner
}

// A learner updates one entry of costs.
type learner struct {
	shape  shape
	before time.Duration
}

// Begin implements load.Meter.
func (l *Lane) Begin(c load.Metered) load.Run { return l.begin(c, nil) }

func (l *Lane) begin(c load.Metered, reading *Reading) load.Run {
	spec := l.table.Find(c.Args)
	if spec == nil || spec.Flags&command.Internal != 0 || !c.Logged && c.Origin == nil {
		return nil
	}
	call := &fsm.Call{DB: c.DB, Args: c.Args, Script: spec.Flags&command.RunsScript != 0 && len(c.Args) > 1}
	c.Args = nil
	r := &run{lane: l, call: c, kind: kindOf(call), begun: l.clock(), reading: reading}
	r.usage = newUsageKey(spec, call, c.Origin, c.Logged)
	if c.Logged {
		r.learners = l.learnersOf(spec, call, r.kind)
	}
	return r
}

// learnersOf returns the entries of costs that a logged call updates. A key's first call is also the guess for the next
// new key, unless its command is cheap on nearly all keys.
func (l *Lane) learnersOf(spec *command.Spec, c *fsm.Call, kind shape) []learner {
	size := sizeCost(c)
	kind = kind.sized(c, size)
	exact := kind.withKey(spec, c)
	learners := []learner{{shape: exact, before: l.costs.get(exact)}, {shape: kind, before: l.costs.get(kind)}}
	if learners[0].before == 0 && (size >= bulkyCall || spec.Flags&command.Fast == 0 && spec.Name != "SET") {
		return learners
	}
	l.costs.set(kind, learners[1].before)
	return learners[:1]
}

// expected returns the predicted cost of a logged call.
func (r *run) expected() time.Duration { return r.learners[len(r.learners)-1].before }

// add returns the execution time so far. Units of cost stand in for a clock that has not advanced.
func (r *run) add(lap load.Lap) time.Duration {
	r.units += lap.Units
	r.ran += time.Duration(lap.Ran)
	if r.ran == 0 {
		return time.Duration(r.units) * unitTime
	}
	return firstSlice + r.ran
}

// Lap implements load.Run.
func (r *run) Lap(lap load.Lap) bool {
	took := r.add(lap)
	if r.ran-r.charged >= chargeInterval {
		r.Charge(int64(r.ran - r.charged))
		r.charged = r.ran
	}
	if took >= costly {
		load.NoteWait(r.call.Origin, phase.Queue)
	}
	if r.call.Logged && took >= costly {
		r.lane.applying.Store(r)
		for _, e := range r.learners {
			r.lane.costs.set(e.shape, max(e.before, average(e.before, took)))
		}
	}
	return r.reading == nil || r.reading.proceed(r.kind, r.usage, lap)
}

// End implements load.Run.
func (r *run) End(lap load.Lap) int64 {
	took := r.add(lap)
	r.Charge(int64(took - r.charged))
	for _, e := range r.learners {
		r.lane.costs.set(e.shape, average(e.before, took))
	}
	if r.call.Logged && (took >= costly || r.lane.applying.Load() != nil) {
		r.lane.applied(r, took)
	}
	return int64(took)
}

// Charge implements load.Run.
func (r *run) Charge(nanos int64) {
	r.lane.tally.add(r.lane.clock(), r.usage, usage{busy: time.Duration(nanos)})
}
