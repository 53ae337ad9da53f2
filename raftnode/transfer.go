package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// transferPause is how many election timeouts pass after a failed transfer before leadership is offered to another
// member. Nothing can be proposed during a transfer.
const transferPause = 10

// Transfer hands leadership to a member, or with 0 to the best follower. It waits until that has happened. The new
// leader keeps leadership for a while, whatever the priorities say.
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
	state           *raftState
	peers           *peerSet
	time            *timing
	logger          *zap.Logger
	lease           *lease
	links           *linkStates
	isCorruptMember func(id uint64) bool
	reliability     func(id uint64) int // see departure.reliability
	priorities      *priorities
	health          *healthMonitor

	offered    uint64        // the member to which leadership was last offered
	offerAgain time.Duration // when to try another member
	offer      *pb.Message   // raft's MsgTimeoutNow of the last transfer; nil until the member has the whole log
}

// start begins a transfer of leadership, or returns why it cannot. If to is 0, it chooses among the active voters that
// stay: the fittest, then the one with the highest priority, and then the one with the longest log.
//
// The lease ends first, for the rest of the term, because the message that makes the other node campaign may arrive
// late.
func (t *leaderTransfer) start(to uint64) error {
	if !t.state.isLeader() || to == t.peers.self || t.state.rn.BasicStatus().LeadTransferee != raft.None {
		return nil // that node leads already, or a transfer is in progress
	}
	failed := uint64(0) // the member that did not take leadership in this term
	if t.lease.isBarred(t.state.term) {
		failed = t.offered
	}
	progress := t.state.rn.Status().Progress
	best := uint64(0)
	for _, m := range t.peers.members().Members {
		why := ""
		switch {
		case m.ID == t.peers.self, to != 0 && m.ID != to:
			continue
		case m.Learner:
			why = "is a learner"
		case t.isCorruptMember(m.ID):
			why = "is corrupt"
		case !t.state.isActive(m.ID):
			why = "is not active"
		case t.health.verdict(m.ID).Stall != "":
			why = fmt.Sprintf("makes no progress (%s)", t.health.verdict(m.ID).Stall)
		}
		order := cmp.Or(cmp.Compare(t.reliability(m.ID), t.reliability(best)),
			cmp.Compare(t.health.verdict(m.ID).Fitness, t.health.verdict(best).Fitness),
			cmp.Compare(t.priorities.priorityOf(m.ID), t.priorities.priorityOf(best)),
			cmp.Compare(progress[m.ID].Match, progress[best].Match))
		better := best == 0 || best == failed || m.ID != failed && order > 0
		if why == "" && better {
			best = m.ID
		} else if why != "" && to != 0 {
			return fmt.Errorf("node %d %s", to, why)
		}
	}
	switch {
	case best == 0 && to != 0:
		return fmt.Errorf("node %d is not a member", to)
	case best == 0:
		return errors.New("no other voter is there to lead")
	}
	t.offered = best
	t.offer = nil
	t.offerAgain = t.time.now() + transferPause*t.time.election()
	t.lease.bar(t.state.term)
	t.state.rn.TransferLeader(best)
	return nil
}

func (t *leaderTransfer) noteSent(m *pb.Message) {
	if m.GetType() == pb.MsgTimeoutNow {
		t.offer = m
	}
}

// repeatOffer repeats the message that makes the successor campaign. Raft sends it once, and the successor ignores it
// while it has yet to apply a change of members. Writes would then wait for an election timeout.
func (t *leaderTransfer) repeatOffer() {
	if t.offer != nil && t.state.rn.BasicStatus().LeadTransferee == t.offer.GetTo() {
		t.peers.sendRaft(t.offer)
	}
}

// tick offers leadership to another member if the last transfer has failed. Otherwise this leader would have no
// lease until the next election, however far away that is.
func (t *leaderTransfer) tick() {
	if !t.state.isLeader() || !t.lease.isBarred(t.state.term) || t.time.now() < t.offerAgain {
		return
	}
	t.offerAgain = t.time.now() + transferPause*t.time.election()
	if err := t.start(0); err == nil {
		t.logger.Warn("leadership is handed over: an earlier transfer has failed, which has cost this node its lease")
	}
}

// yieldTo transfers leadership because a member refuses the incarnation of this leader. That member was away when
// this node replaced a former process, and can learn of the replacement only from another leader. The next leader
// may be refused as well, so each leader picks the voter with the next higher id, and does so only once: there may
// be no leader that the member accepts.
func (t *leaderTransfer) yieldTo(id uint64) {
	if !t.peers.isMember(id) || !t.state.isLeader() || t.links.hasYielded(id) {
		return
	}
	next := uint64(0)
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
