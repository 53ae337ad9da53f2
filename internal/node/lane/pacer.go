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
	// passesMax is the number of other nodes' long writes after which this node's next one does not wait for a pause.
	passesMax = 6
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
	passes            int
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
// nearly the same length begins. It is shortest at the node that has waited longest, so that the nodes take turns.
func (p *pacer) noteLong(r *run, took, now time.Duration, waiting bool) {
	foreign := r.call.Foreign - p.foreign
	p.foreign = r.call.Foreign
	p.passes++
	if r.call.Origin != nil || !waiting {
		p.passes = 0
	}
	p.shared = p.othersActive.Swap(false) || foreign > 1 || foreign == 1 && r.call.Origin != nil
	p.longClient.Store(r.call.Client)
	p.lastEnd = now
	if p.shared {
		p.pauseEnd = max(p.pauseEnd, now+(took-long)*time.Duration(passesMax-p.passes)/passesMax)
	}
}

// due returns when a long write may be proposed. It does not sit out the pause of a much longer one.
func (p *pacer) due(cost time.Duration) time.Duration { return min(p.pauseEnd, p.lastEnd+2*cost) }
