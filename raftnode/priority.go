package raftnode

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
)

// A voter with a priority above 0 bids for leadership with every heartbeat, as long as it is fit to lead. The leader
// transfers leadership to the highest bidder above its own priority once that bidder has kept up with the log for a
// while. Priorities play no part in elections, so they never delay one. Nothing is stored, and builds without
// priorities ignore the frames.

const (
	// probationElections is for how many election timeouts a voter must bid and keep up before it is offered
	// leadership. The time doubles with each offer to the same voter, so that one that fails whenever it leads disturbs
	// the cluster less and less often.
	probationElections = 5
	// priorityRest is how long priorities do not count after an operator has transferred leadership. It also bounds the
	// probation.
	priorityRest = 5 * time.Minute
)

// SetPriority changes Config.Priority.
func (g *Group) SetPriority(priority uint32) { g.priorities.own.Store(priority) }

// Resign prepares this node for a stop: it ceases to bid for leadership, and if it leads and there is another voter, it
// transfers leadership. Errors: see Transfer.
func (g *Group) Resign(timeout time.Duration) error {
	if !g.life.onLoop(g.priorities.withdraw) || g.View().Leader != g.cfg.NodeID || g.peers.isOnlyVoter() {
		return nil
	}
	return g.Transfer(0, timeout)
}

// priorities moves leadership to the voter with the highest priority. The loop drives it; own may be used from any
// goroutine.
type priorities struct {
	state    *raftState
	peers    *peerSet
	time     *timing
	logger   *zap.Logger
	index    *logIndexes
	isFit    func() bool // whether this node could lead at once
	mustWait func() bool // whether the members are changing, or a slow leader has just yielded
	transfer func(to uint64) error

	own         atomic.Uint32
	ticks       int
	bidding     bool          // this node's last bid was above 0
	absentUntil time.Duration // this node is about to stop, and does not bid until then

	// On the leader.
	bids      map[uint64]*bid // in this term
	offers    map[uint64]offerHistory
	restTerm  uint64 // the term of the leader that an operator has chosen
	restUntil time.Duration
}

// bid is an unbroken series of bids of one voter.
type bid struct {
	priority uint64
	since    time.Duration // when the probation began
	goal     uint64        // the index that the voter has to apply next
	goalAt   time.Duration // when the log ended there
}

// offerHistory records the recent offers of leadership to one voter.
type offerHistory struct {
	probation time.Duration // before the next offer
	last      time.Duration
}

func (p *priorities) newTerm() { clear(p.bids) }
func (p *priorities) forget(id uint64) {
	delete(p.bids, id)
	delete(p.offers, id)
}

// withdraw ends this node's bids, because it is about to stop. They resume if it keeps running.
func (p *priorities) withdraw() {
	p.absentUntil = p.time.now() + priorityRest
	p.sendBid()
}

func (p *priorities) hasWithdrawn() bool { return p.time.now() < p.absentUntil }

func (p *priorities) tick() {
	if p.time.heartbeatDue(&p.ticks) {
		p.sendBid()
	}
}

// sendBid bids for leadership. A bid of 0 withdraws the earlier ones.
func (p *priorities) sendBid() {
	priority := p.own.Load()
	if !p.state.followsLeader() || priority == 0 && !p.bidding {
		return
	}
	if p.hasWithdrawn() || !p.isFit() {
		priority = 0
	}
	if priority > 0 || p.bidding {
		p.peers.send(p.state.lead, encodeNumbers(frameBid, p.state.term, uint64(priority), p.index.applied()))
	}
	p.bidding = priority > 0
}

// handleBid records a bid on the leader, and transfers leadership if the bidder is due. Writes wait during a transfer,
// so it begins only at a moment at which the bidder is known to be alive and close behind.
func (p *priorities) handleBid(from, term, priority, applied uint64) {
	if !p.state.isLeader() || term != p.state.term {
		return
	}
	if priority == 0 {
		delete(p.bids, from)
		return
	}
	now, b := p.time.now(), p.bids[from]
	if b == nil {
		b = &bid{since: now, goalAt: now}
		p.bids[from] = b
	}
	b.priority = priority
	behind := now - b.goalAt
	if behind > p.time.election() {
		b.since = now
	}
	if applied < b.goal {
		return
	}
	b.goal = p.state.lastIndex
	b.goalAt = now
	if behind <= p.time.election()/2 && p.isDue(from) && p.transfer(from) == nil {
		p.offers[from] = offerHistory{min(2*p.probation(from), priorityRest), now}
		b.since = now
		p.logger.Info("leadership is handed over: a voter has a higher priority", zap.Uint64("to", from))
	}
}

// isDue reports whether a bidder is to lead now. It is not if a higher bidder is about to end its probation, too.
func (p *priorities) isDue(id uint64) bool {
	now, b := p.time.now(), p.bids[id]
	if b.priority <= uint64(p.own.Load()) || now < b.since+p.probation(id) || p.mustWait() ||
		p.state.term == p.restTerm && now < p.restUntil {
		return false
	}
	soon := now + probationElections*p.time.election()/2
	for other, o := range p.bids {
		if p.priorityOf(other) > b.priority && o.since+p.probation(other) <= soon {
			return false
		}
	}
	return true
}

func (p *priorities) probation(id uint64) time.Duration {
	if o, ok := p.offers[id]; ok && p.time.now()-o.last < 2*priorityRest {
		return o.probation
	}
	return probationElections * p.time.election()
}

// priorityOf returns the priority of a voter that is bidding and keeps up with the log, and otherwise 0.
func (p *priorities) priorityOf(id uint64) uint64 {
	if b := p.bids[id]; b != nil && p.time.now()-b.goalAt <= p.time.election()/2 {
		return b.priority
	}
	return 0
}

// chosen tells a voter that it gets leadership at an operator's request, and so is to keep it. A node that stops makes
// the same request, but chooses nobody.
func (p *priorities) chosen(id, requester uint64) {
	if requester != p.peers.self || !p.hasWithdrawn() {
		p.peers.send(id, encodeNumbers(frameChosen, p.state.term+1))
	}
}

func (p *priorities) handleChosen(term uint64) {
	p.restTerm, p.restUntil = term, p.time.now()+priorityRest
}

// isFitToLead reports whether this node would win an election at once, and has no reason to give leadership away again.
func (l *loop) isFitToLead() bool {
	return l.health.own().Fitness == health.Fit && l.elections.mayTakeOver()
}
