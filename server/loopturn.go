package server

import "time"

const (
	// loopEventsMax is how many events a loop handles before it lets other goroutines run, if it never waits. That
	// takes about a millisecond.
	loopEventsMax = 64
	// loopTurnMax is for how long it goes on at most, beside goroutines that take long.
	loopTurnMax = 50 * time.Millisecond
	// loopTurnShort is how long other goroutines may take, if the loop is to let them log a write at once. The
	// garbage collector takes less.
	loopTurnShort = 5 * time.Millisecond
)

// loopTurn is the time for which an event loop handles events before it lets other goroutines run.
//
// Clients that read keep a loop busy, and on a single processor a write would not get into the log meanwhile. So a round
// with reads and writes ends the turn. The loop then holds the reads of the next round until its writes are on their way:
// receiving a read takes little time, and sending its reply most of it.
//
// That is for a node without others. With them a write takes several rounds anyway, and more entries would cost all nodes more.
type loopTurn struct {
	yield func()
	alone func() bool
	loops int // how many there are. They share the time that is theirs, or each would lengthen the turns of the others

	begun time.Time
	took  time.Duration // the others, last time
	// least is the shorter of their last two times. Long ones would leave the loop little time, but one slow sync says nothing.
	least  time.Duration
	events int

	wrote, read bool // in this round
	mixed       bool // the last round had both
}

// handled is called after each round.
func (t *loopTurn) handled(events int) {
	t.mixed, t.wrote, t.read = t.wrote && t.read && t.alone(), false, false
	writeWaits := t.mixed && t.least < loopTurnShort
	if t.events += events; t.events < loopEventsMax && !writeWaits {
		return
	}
	t.events = 0
	if end := time.Now(); writeWaits || end.Sub(t.begun) >= t.least/time.Duration(t.loops) {
		t.yield()
		t.begun = time.Now()
		took := t.begun.Sub(end)
		t.least, t.took = min(took, t.took, loopTurnMax), took
	}
}
