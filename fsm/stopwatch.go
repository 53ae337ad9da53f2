package fsm

import (
	"cmp"
	"errors"

	"redoubt/internal/cluster/load"
	"redoubt/internal/system/scheduling"
)

const (
	// sliceCost divides a call into slices of roughly 0.2 ms. Most calls end within the first and are never timed, so a
	// SET does not look costly just because its thread was preempted.
	sliceCost = 2000
	// yieldInterval is how many nanoseconds a read that holds no lock runs before it lets the node poll its sockets.
	yieldInterval = 500_000
)

// errNoTurn ends a read that its load.Run has told to wait.
var errNoTurn = errors.New("the read has to wait for its turn")

// A stopwatch reports the slices of the current call to a load.Meter.
type stopwatch struct {
	args  [][]byte // of the call, until the end of its first slice
	units int64    // of the current slice
	run   load.Run // nil unless the call is being timed
	// streamed is set in a view, to the run of the call that has made it, if there was one.
	streamed load.Run

	lapAt, blocked int64  // the clock and store.ReadStats.Blocked when the slice began
	unyielded      int64  // the execution time since the last yield
	foreign        uint64 // see load.Metered
}

// Progress reports work that the cost of the call does not include yet, in units of cost.
func (tx *Txn) Progress(units int64) { tx.progress(units) }

func (tx *Txn) progress(units int64) {
	tx.watch.units += units
	if tx.watch.units >= sliceCost {
		tx.endSlice()
	}
}

func (tx *Txn) endSlice() {
	w := &tx.watch
	lap := load.Lap{Units: w.units}
	w.units = 0
	if w.run != nil {
		lap = tx.timeSlice(lap.Units)
	} else if w.args != nil {
		w.run = tx.beginRun()
		w.args = nil
	}
	if w.run == nil {
		return
	}
	if !w.run.Lap(lap) && !tx.InLog() && !tx.failed() {
		tx.rows.Fail(errNoTurn)
		tx.result.deadline = tx.cost.search.deadline
		tx.cost.setLimit(min(tx.cost.limit, 1)) // AddCost aborts the call, unless the limit was removed
	}
	tx.yieldAfter(lap.Ran)
	tx.restartSlice()
}

func (tx *Txn) beginRun() load.Run {
	return tx.env.beginRun(tx.request.meter, load.Metered{
		DB:      tx.db,
		Args:    tx.watch.args,
		Origin:  tx.request.origin,
		Client:  tx.request.client,
		Logged:  tx.InLog() && tx.mode != modeDraft,
		Foreign: tx.watch.foreign,
	})
}

func (env *environment) setMeter(meter load.Meter) { env.meter = meter }

// beginRun prefers a request's own meter, which may be nil.
func (env *environment) beginRun(own load.Meter, call load.Metered) load.Run {
	if meter := cmp.Or(own, env.meter); meter != nil {
		return meter.Begin(call)
	}
	return nil
}

// timePart reads one part of a streamed reply as a slice.
func (tx *Txn) timePart(read func(tx *Txn)) {
	tx.restartSlice()
	read(tx)
	ran := tx.timeSlice(0).Ran
	if run := tx.watch.streamed; run != nil {
		run.Charge(ran)
	}
	tx.yieldAfter(ran)
}

// restartSlice excludes a wait that has just ended from the execution time.
func (tx *Txn) restartSlice() {
	tx.watch.lapAt = tx.env.now()
	tx.watch.blocked = tx.rows.Stats.Blocked
}

func (tx *Txn) timeSlice(units int64) load.Lap {
	diskWait := tx.rows.Stats.Blocked - tx.watch.blocked
	return load.Lap{
		Units:    units,
		Ran:      max(tx.env.now()-tx.watch.lapAt-diskWait, 0),
		DiskWait: diskWait,
	}
}

// yieldAfter time-slices the calls that hold no lock.
func (tx *Txn) yieldAfter(ran int64) {
	tx.watch.unyielded += ran
	if tx.watch.unyielded >= yieldInterval && tx.rows.Detached() {
		tx.watch.unyielded = 0
		scheduling.AwaitPoll()
	}
}

// stopWatch ends the timing of the current call.
func (tx *Txn) stopWatch() {
	w := &tx.watch
	if w.run != nil {
		tx.result.timed += w.run.End(tx.timeSlice(w.units))
		w.run = nil
	}
	w.args = nil
	w.units = 0
}

func (tx *Txn) lacksTurn() bool { return tx.failed() && errors.Is(tx.rows.Err(), errNoTurn) }
