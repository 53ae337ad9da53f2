package lane

import (
	"sync/atomic"
	"time"
)

const (
	// bulkWindow is the window of writes that are merely large. They keep the disk and the network busy rather than the
	// applier, so its idle time says nothing about them.
	bulkWindow = 20 * time.Millisecond
	// Writes that take at least paced get pauses while other clients are active. The pauses also let followers keep up.
	paced = 4 * time.Millisecond
	// A window is long plus the time for which the applier is idle during a turn, which covers the round trip to
	// distant followers. Writes without pauses get a multiple of that time, to keep the applier busy.
	idleFactor, idleMax = 8, 60 * time.Millisecond
	// Once no other client has been active for soloAfter, there are no pauses, and writes that are not long get
	// soloWindow on top. Larger batches need fewer syncs and messages.
	soloAfter, soloWindow = 250 * time.Millisecond, 100 * time.Millisecond
	// A write sits out pauses for at most this multiple of its own cost.
	patience = 8
	// usualPasses is how many bursts of other nodes precede one of this node's if three nodes take turns.
	usualPasses = 2
)

// A pacer decides how much costly work may be in the log, and when.
type pacer struct {
	busy atomic.Int64 // the applier's total execution time
	idle atomic.Int64 // the moving average of how long it was idle during a turn
	solo atomic.Bool  // see soloAfter

	othersActive atomic.Bool   // a cheap request has arrived since the last costly write
	lastClient   atomic.Uint64 // the client of that write, whose own requests do not count

	// The remaining fields are guarded by Lane.mu.
	foreign  uint64        // load.Metered.Foreign of the last costly write
	costlyAt time.Duration // its end
	othersAt time.Duration // the end of the last costly write that has followed other clients' requests

	lastEnd, pauseEnd time.Duration // of the last paced write, and of its pause
	passes            int           // other nodes' bursts of paced writes, while this node has had one waiting
	streak            int           // consecutive bursts of this node
	stagger           time.Duration // shifts the end of the pause at this node
}

func (p *pacer) roundTrip() time.Duration { return time.Duration(p.idle.Load()) }

// isPaced reports whether writes of the given cost have to pause. One long run so far may have taken any time.
func (p *pacer) isPaced(each time.Duration) bool {
	return each >= paced && !p.solo.Load() || each == long
}

// window limits the predicted cost of the writes in the log, given the cost of each.
func (p *pacer) window(each time.Duration) time.Duration {
	switch {
	case each >= long || p.isPaced(each):
		return long + p.roundTrip()
	case p.solo.Load():
		return long + idleFactor*p.roundTrip() + soloWindow
	}
	return long + idleFactor*p.roundTrip()
}

func (p *pacer) noteIdle(idle time.Duration) {
	const weight = 16
	before := p.idle.Load()
	p.idle.Store(before + (int64(min(max(idle, 0), idleMax))-before)/weight)
}

func (p *pacer) noteCheap(client uint64) {
	if !p.othersActive.Load() && (client == 0 || client != p.lastClient.Load()) {
		p.othersActive.Store(true)
		p.solo.Store(false)
	}
}

// noteOthers updates solo from the requests since the last costly write. If that was long ago, so may they be, and they
// count only until the next one.
func (p *pacer) noteOthers(r *run, now time.Duration) {
	foreign := r.call.Foreign - p.foreign
	active := p.othersActive.Swap(false) || foreign > 1 || foreign == 1 && r.call.Origin != nil
	if active && r.begun-p.costlyAt <= soloAfter {
		p.othersAt = now
	}
	p.solo.Store(!active && now-p.othersAt > soloAfter)
	p.lastClient.Store(r.call.Client)
	p.foreign = r.call.Foreign
	p.costlyAt = now
}

// noteCostly is called after the applier has run a costly write of any node. A paced write begins a pause of about its
// own length, unless it is an outlier. waiting is set if this node has queued requests.
func (p *pacer) noteCostly(r *run, took, now time.Duration, waiting bool) {
	p.noteOthers(r, now)
	expected := r.expected()
	if expected < paced || p.solo.Load() {
		return
	}
	const outlier = 4
	own := r.call.Origin != nil
	pause := min(took, outlier*expected)
	owed := min(max(p.pauseEnd-r.begun, 0), outlier*max(pause, long)) // by the earlier writes of a burst
	p.pauseEnd = max(p.pauseEnd, now+pause+owed)
	if took > long || r.begun-p.lastEnd > costly || own != (p.streak > 0) {
		p.countBurst(own, waiting)
	}
	p.lastEnd = now
	p.stagger = 0
	if waiting && p.streak <= 1 {
		p.stagger = time.Duration(usualPasses-p.passes) * max(pause/4, 2*p.roundTrip())
	}
}

// countBurst ranks this node among those that have paced writes. The pause ends first at the node that has waited
// longest. The others then see its write being applied, and hold theirs back, so they alternate without any messages.
func (p *pacer) countBurst(own, waiting bool) {
	p.passes++
	p.streak++
	if own || !waiting {
		p.passes = 0
	}
	if !own {
		p.streak = 0
	}
}

// due returns when a paced write may be proposed. It has waited for pauses since the given time.
func (p *pacer) due(cost, since time.Duration) time.Duration {
	return min(p.pauseEnd+p.stagger, since+patience*max(cost, long))
}
