package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/await"
)

// transferBackoff is the number of election timeouts between a failed leadership transfer and the next attempt. Writes
// are blocked during each attempt.
const transferBackoff = 10

// Transfer hands leadership to a member, or to the best follower if the ID is 0, and waits for the transfer to
// complete. The new leader keeps leadership for a while, regardless of priorities.
//
// Errors: *RefusalError; ErrNoLeader if there was no leader within timeout; ErrTimeout if the transfer may still
// happen; ErrClosed.
func (g *Group) Transfer(to uint64, timeout time.Duration) error {
	before := g.View()
	done := func() bool {
		v := g.View()
		return v.Leader != raft.None &&
			(to == 0 && v.Term > before.Term && v.Leader != before.Leader || to != 0 && v.Leader == to)
	}
	_, err := g.requests.ask(request{Transfer: &to}, timeout, done)
	return err
}

// leaderTransfer transfers leadership to another member. The loop owns it.
type leaderTransfer struct {
	shared
	state           *raftState
	lease           *lease
	links           *linkStates
	isCorruptMember func(id uint64) bool
	reliability     func(id uint64) int // see shutdownGuard.reliability
	priorities      *priorities
	health          *healthMonitor

	offered    uint64        // the member to which leadership was last offered
	offerAgain time.Duration // when to try another member
	offer      *pb.Message   // raft's MsgTimeoutNow of the last transfer; nil until the member has the whole log
}

func (t *leaderTransfer) wire(g *Group) {
	*t = leaderTransfer{
		shared:          g.shared(),
		state:           &g.loop.state,
		lease:           &g.lease,
		links:           &g.links.states,
		isCorruptMember: g.check.isCorruptMember,
		reliability:     g.shutdownGuard.reliability,
		priorities:      &g.priorities,
		health:          &g.health,
	}
}

// start begins a leadership transfer, or returns why it cannot. If to is 0, it chooses the successor.
func (t *leaderTransfer) start(to uint64) error {
	if !t.state.isLeader() || to == t.peers.self || t.state.rn.BasicStatus().LeadTransferee != raft.None {
		return nil // that node leads already, or a transfer is in progress
	}
	if to == 0 {
		to = t.bestSuccessor()
	}
	if to == 0 {
		return errors.New("no other voter is there to lead")
	}
	if why := t.whyIneligible(to); why != "" {
		return fmt.Errorf("node %d %s", to, why)
	}
	t.offered = to
	t.offer = nil
	t.offerAgain = t.time.now() + transferBackoff*t.time.election()
	// The lease ends for the rest of the term, because the message that makes the successor campaign may arrive late.
	t.lease.revoke(t.state.term)
	t.state.rn.TransferLeader(to)
	return nil
}

// whyIneligible returns why a node cannot take over, or "".
func (t *leaderTransfer) whyIneligible(id uint64) string {
	switch m, isMember := t.peers.members().find(id); {
	case !isMember:
		return "is not a member"
	case m.Learner:
		return "is a learner"
	case t.isCorruptMember(id):
		return "is corrupt"
	case !t.state.isActive(id):
		return "is not active"
	case t.health.verdict(id).Stall != "":
		return fmt.Sprintf("makes no progress (%s)", t.health.verdict(id).Stall)
	}
	return ""
}

// bestSuccessor returns the best of the eligible voters, or 0. It prefers those that are not shutting down, and then
// the fittest, the highest priority, the longest log and the shortest round trip.
func (t *leaderTransfer) bestSuccessor() (best uint64) {
	var failed uint64 // the target of this term's last transfer, which is the last resort
	if t.lease.isRevoked(t.state.term) {
		failed = t.offered
	}
	matches := t.state.matches()
	for _, m := range t.peers.members().Members {
		if m.ID == t.peers.self || t.whyIneligible(m.ID) != "" {
			continue
		}
		order := cmp.Or(
			cmp.Compare(t.reliability(m.ID), t.reliability(best)),
			cmp.Compare(t.health.verdict(m.ID).Fitness, t.health.verdict(best).Fitness),
			cmp.Compare(t.priorities.priorityOf(m.ID), t.priorities.priorityOf(best)),
			cmp.Compare(matches[m.ID], matches[best]),
			cmp.Compare(t.health.distance(best), t.health.distance(m.ID)))
		if best == 0 || best == failed || m.ID != failed && order > 0 {
			best = m.ID
		}
	}
	return best
}

func (t *leaderTransfer) noteSent(m *pb.Message) {
	if m.GetType() == pb.MsgTimeoutNow {
		t.offer = m
	}
}

func (t *leaderTransfer) tick() {
	t.repeatOffer()
	t.retry()
}

// repeatOffer resends MsgTimeoutNow. Raft only sends it once, and the successor ignores it while it has an unapplied
// membership change, which would block writes for an election timeout.
func (t *leaderTransfer) repeatOffer() {
	if t.offer != nil && t.state.rn.BasicStatus().LeadTransferee == t.offer.GetTo() {
		t.peers.sendRaft(t.offer)
	}
}

// retry offers leadership to another member if the last transfer has failed. Otherwise this leader would have no
// lease until the next election, however far away that is.
func (t *leaderTransfer) retry() {
	if !t.state.isLeader() || !t.lease.isRevoked(t.state.term) || t.time.now() < t.offerAgain {
		return
	}
	t.offerAgain = t.time.now() + transferBackoff*t.time.election()
	if err := t.start(0); err == nil {
		t.logger.Warn("leadership is handed over: an earlier transfer has failed, which has cost this node its lease")
	}
}

// yieldTo transfers leadership because a member rejects this leader's incarnation. That member missed this node's
// replacement and can only learn of it from another leader. The next leader may be rejected too, so leadership rotates
// in ID order. Each leader only yields once, since the member might accept none of them.
func (t *leaderTransfer) yieldTo(id uint64) {
	if !t.peers.isMember(id) || !t.state.isLeader() || t.links.hasYielded(id) {
		return
	}
	var next uint64 // the first candidate after this node, or else the first of all
	for _, m := range t.peers.members().Members {
		if m.ID != t.peers.self && m.ID != id && !m.Learner && t.health.isDependable(m.ID) &&
			(next == 0 || next < t.peers.self && m.ID > t.peers.self) {
			next = m.ID
		}
	}
	if next != 0 && t.start(next) == nil {
		t.links.noteYielded(id)
		t.logger.Info("leadership is handed over: a member does not know yet that this node was replaced",
			zap.Uint64("member", id))
	}
}

// A voter with a nonzero priority bids for leadership every heartbeat interval while it is fit to lead. The leader
// transfers leadership to the highest bidder that outranks it, once that bidder has kept up with the log for a
// probation period. Elections ignore priorities and so are never delayed by them. Nothing is persisted, and releases
// without priorities ignore the bids.

const (
	// probationElections is how many election timeouts a voter must bid and keep up before it is offered leadership.
	// The time doubles with each offer to the same voter, so that one that fails whenever it leads disturbs the cluster
	// less and less often.
	probationElections = 5
	// priorityCooldown is how long priorities are ignored after a manual leadership transfer. It also caps the
	// probation period.
	priorityCooldown = 5 * time.Minute
)

// SetPriority changes Config.Priority.
func (g *Group) SetPriority(priority uint32) { g.priorities.own.Store(priority) }

// Resign prepares this node for shutdown. It stops bidding for leadership, and transfers leadership if this node is the
// leader and there is another voter. Errors: see Transfer.
func (g *Group) Resign(timeout time.Duration) error {
	if !g.life.onLoop(g.priorities.withdraw) || g.View().Leader != g.cfg.NodeID || g.peers.isOnlyVoter() {
		return nil
	}
	return g.Transfer(0, timeout)
}

// priorities moves leadership to the voter with the highest priority. The loop drives it; own may be used from any
// goroutine.
type priorities struct {
	shared
	state    *raftState
	isFit    func() bool // whether this node could lead at once
	mustWait func() bool // whether the members are changing, or a slow leader has just yielded
	transfer func(to uint64) error

	own         atomic.Uint32
	ticks       int
	bidding     bool          // this node's last bid was above 0
	absentUntil time.Duration // this node is about to stop, and does not bid until then

	// On the leader.
	bids          map[uint64]*bid // in this term
	offers        map[uint64]offerHistory
	cooldownTerm  uint64 // the term of the leader that an operator has chosen
	cooldownUntil time.Duration
}

func (p *priorities) wire(g *Group) {
	*p = priorities{
		shared:   g.shared(),
		state:    &g.loop.state,
		isFit:    g.loop.isFitToLead,
		mustWait: func() bool { return g.loop.changes.isPending() || g.loop.stepDown.isBackingOff() },
		transfer: g.loop.stepDown.transferByPriority,
		bids:     map[uint64]*bid{},
		offers:   map[uint64]offerHistory{},
	}
	p.own.Store(g.cfg.Priority)
}

// bid tracks one voter's consecutive bids.
type bid struct {
	priority uint64
	since    time.Duration // when the probation began
	goal     uint64        // the index that the voter has to apply next
	goalAt   time.Duration // when goal was the log's last index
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
	p.absentUntil = p.time.now() + priorityCooldown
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
	// The bidder's lag is the time that it takes to apply what was the leader's last entry.
	behind := now - b.goalAt
	if behind > p.time.election() { // its probation starts over
		b.since = now
	}
	if applied < b.goal {
		return
	}
	b.goal = p.state.lastIndex
	b.goalAt = now
	if behind <= p.time.election()/2 && p.isDue(from) && p.transfer(from) == nil {
		backoff := await.Backoff{Delay: p.probation(from)}
		p.offers[from] = offerHistory{backoff.Next(0, priorityCooldown), now}
		b.since = now
		p.logger.Info("leadership is handed over: a voter has a higher priority", zap.Uint64("to", from))
	}
}

// isDue reports whether to transfer leadership to a bidder now. It holds off if a higher bidder is about to complete
// its probation.
func (p *priorities) isDue(id uint64) bool {
	now, b := p.time.now(), p.bids[id]
	if b.priority <= uint64(p.own.Load()) || now < b.since+p.probation(id) || p.mustWait() ||
		p.state.term == p.cooldownTerm && now < p.cooldownUntil {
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
	if o, ok := p.offers[id]; ok && p.time.now()-o.last < 2*priorityCooldown {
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

// chosen tells a voter that an operator has picked it as the leader, so that it does not yield to priorities. A leader
// that is shutting down requests the same kind of transfer, but that does not count as a choice.
func (p *priorities) chosen(id, requester uint64) {
	if requester != p.peers.self || !p.hasWithdrawn() {
		p.peers.send(id, encodeNumbers(frameChosen, p.state.term+1))
	}
}

func (p *priorities) handleChosen(_, term uint64) {
	p.cooldownTerm = term
	p.cooldownUntil = p.time.now() + priorityCooldown
}

// isFitToLead reports whether this node would win an election at once, and has no reason to give leadership away again.
func (l *loop) isFitToLead() bool {
	return l.health.own().Fitness == health.Fit && l.elections.mayTakeOver()
}
