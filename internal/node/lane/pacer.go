package lane

import (
	"sync/atomic"
	"time"
)

const (
	// bulkWindow is the window of writes that are merely large. They keep the disk and the network busy rather than the
	// applier, so its idle time says nothing about them.
	bulkWindow = 20 * time.Millisecond
	// The window of other writes exceeds long by this multiple of the time for which the applier waits for each of them.
	// That covers the round trip to distant followers.
	idleFactor = 8
	idleMax    = 30 * time.Millisecond
	// usualPasses is how many long writes of other nodes precede one of this node's if three nodes take turns.
	usualPasses = 2
)

// A pacer decides how much costly work may be in the log, and when.
type pacer struct {
	busy atomic.Int64 // the applier's total execution time
	idle atomic.Int64 // the moving average of how long it was idle during a turn

	othersActive atomic.Bool   // a cheap request has arrived since the last long write
	longClient   atomic.Uint64 // the client of that write, whose own requests do not count

	// The remaining fields are guarded by Lane.mu.
	shared            bool // the last long write has delayed other clients
	foreign           uint64
	passes            int           // other nodes' long writes, while this node has had one waiting
	streak            int           // consecutive long writes of this node
	stagger           time.Duration // shifts the end of the pause at this node
	lastEnd, pauseEnd time.Duration
}

// window limits the predicted cost of one flow's writes in the log.
func (p *pacer) window() time.Duration { return long + idleFactor*time.Duration(p.idle.Load()) }

func (p *pacer) noteIdle(idle time.Duration) {
	const weight = 16
	before := p.idle.Load()
	p.idle.Store(before + (int64(min(max(idle, 0), idleMax))-before)/weight)
}

func (p *pacer) noteCheap(client uint64) {
	if !p.othersActive.Load() && (client == 0 || client != p.longClient.Load()) {
		p.othersActive.Store(true)
	}
}

// noteLong is called after the applier has run a long write of any node. If that has delayed other clients, a pause of
// about the same length begins.
func (p *pacer) noteLong(r *run, took, now time.Duration, waiting bool) {
	own, foreign := r.call.Origin != nil, r.call.Foreign-p.foreign
	p.foreign = r.call.Foreign
	p.shared = p.othersActive.Swap(false) || foreign > 1 || foreign == 1 && own
	p.longClient.Store(r.call.Client)
	p.lastEnd = now
	pause := min(took, 2*(took-long))
	if p.shared {
		p.pauseEnd = now + pause + max(p.pauseEnd-r.begun, 0) // a write does not cancel the pause that it interrupts
	}
	p.takeTurns(own, waiting, pause)
}

// takeTurns ends the pause first at the node that has waited longest. The others then see its write being applied, and
// hold theirs back, so the nodes alternate without any messages.
func (p *pacer) takeTurns(own, waiting bool, pause time.Duration) {
	p.passes++
	p.streak++
	if own || !waiting {
		p.passes = 0
	}
	if !own {
		p.streak = 0
	}
	p.stagger = 0
	if waiting && p.streak <= 1 {
		p.stagger = time.Duration(usualPasses-p.passes) * max(pause/4, 2*time.Duration(p.idle.Load()))
	}
}

// due returns when a long write may be proposed. It does not sit out the pause of a much longer one.
func (p *pacer) due(cost time.Duration) time.Duration {
	return min(p.pauseEnd, p.lastEnd+3*cost) + p.stagger
}
