package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// transferContext marks the vote requests of an election that the old leader asked for. That leader has given up
// its lease.
const transferContext = "CampaignTransfer"

// maxApplyLag is the backlog of committed entries above which a node delays campaigning. A leader answers nothing
// before it has applied its whole log, and a node that has just returned may need a minute for that while another
// node could lead at once. Raft compares only the logs.
const maxApplyLag = 2000

// elections decides when this node votes and when it campaigns, beyond raft's own rules. The loop owns it.
type elections struct {
	state     *raftState
	peers     *peerSet
	time      *timing
	index     *logIndexes
	founding  *founding
	isCorrupt func() bool

	tail         lostTail
	noVotesUntil time.Duration // a leader's lease may depend on this node until then: see heartbeatAnswered
	wasFounding  bool          // at the last tick it was too early for an election
}

// start is called once, when raft has started. The only voter of a group campaigns at once.
func (e *elections) start() error {
	e.tail.start()
	// This node may have answered a heartbeat just before it was restarted.
	e.noVotesUntil = e.time.now() + e.time.election()
	if e.peers.isOnlyVoter() && !e.founding.isWaiting() {
		return e.state.rn.Campaign()
	}
	e.tail.warnIfIncomplete()
	return nil
}

// tickRaft advances raft's clock, by which it calls elections.
func (e *elections) tickRaft() {
	waited := e.wasFounding
	if waited && e.state.lead != raft.None {
		e.founding.end()
	}
	e.wasFounding = e.founding.isWaiting()
	switch {
	case e.wasFounding:
	case waited && e.peers.isOnlyVoter():
		_ = e.state.rn.Campaign() // raft logs the reason of a failure
	default:
		e.state.rn.Tick()
	}
}

// heartbeatAnswered withholds this node's vote for as long as the leader's lease may last, which is the length of
// a lease on a clock without drift. Raft ignores vote requests for an election timeout too, but only while it knows
// the leader, and a message of a later term makes it forget the leader.
func (e *elections) heartbeatAnswered(now time.Duration) {
	e.noVotesUntil = max(e.noVotesUntil, now+time.Duration(e.time.electionTicks-leaseSlackTicks)*e.time.tick)
}

// accepts reports whether a message may go to raft. It drops vote requests that this node must not grant, and
// offers of leadership that it must not take.
func (e *elections) accepts(m *pb.Message, now time.Duration) bool {
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote:
		return (now >= e.noVotesUntil || string(m.GetContext()) == transferContext) && !e.founding.isWaiting() &&
			e.tail.mayElect(Position{Index: m.GetIndex(), Term: m.GetLogTerm()})
	case pb.MsgTimeoutNow:
		return e.mayTakeOver()
	}
	return true
}

// mayTakeOver reports whether this node accepts an offer of leadership.
func (e *elections) mayTakeOver() bool {
	return !e.isCorrupt() && !e.isLagging() && e.tail.mayElect(e.tail.ownEnd())
}

// mayRequest reports whether this node may send a vote request. The delay of a corrupt or lagging node counts from
// the end of its last promise to a leader.
func (e *elections) mayRequest(m *pb.Message) bool {
	timeouts := int((e.time.now() - e.noVotesUntil) / e.time.election())
	return e.tail.mayElect(e.tail.ownEnd()) && (m.GetType() != pb.MsgPreVote || mayStand(e.isCorrupt(), e.isLagging(), timeouts))
}

func (e *elections) isLagging() bool { return e.index.lag(0) > maxApplyLag }
