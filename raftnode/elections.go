package raftnode

import (
	"time"

	"redoubt/raftnode/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// transferContext marks the vote requests of an election that the old leader asked for. That leader has given up
// its lease.
const transferContext = "CampaignTransfer"

// maxApplyLag is the apply backlog above which a node delays campaigning. Raft only compares logs, but a leader cannot
// serve anything until it has applied its whole log. A freshly restarted node may need a minute for that, while another
// could lead immediately.
const maxApplyLag = time.Second

// elections decides when this node votes and when it campaigns, beyond raft's own rules. The loop owns it.
type elections struct {
	shared
	state          *raftState
	bootstrapGuard *bootstrapGuard
	tail           *lostTail
	trust          *leaderTrust
	promise        *ownPromise
	stepDown       *stepDown
	health         *healthMonitor
	isCorrupt      func() bool
	joined         bool // see Config.Joined

	abstained bool // at the last tick it was too early for an election
}

func (e *elections) wire(g *Group) {
	*e = elections{
		shared:         g.shared(),
		state:          &g.loop.state,
		bootstrapGuard: &g.bootstrapGuard,
		tail:           &g.loop.tail,
		trust:          &g.trust,
		promise:        &g.loop.promise,
		stepDown:       &g.loop.stepDown,
		health:         &g.health,
		isCorrupt:      g.check.isCorrupt,
		joined:         g.cfg.Joined,
	}
}

// start is called once, when raft has started. The only voter of a group campaigns at once.
func (e *elections) start() error {
	e.tail.start()
	e.abstained = e.abstains()
	if e.peers.isOnlyVoter() && !e.abstained {
		return e.state.rn.Campaign()
	}
	e.tail.warnIfIncomplete()
	return nil
}

// tick advances raft's clock, by which it calls elections.
func (e *elections) tick() {
	waited := e.abstained
	if waited && e.state.lead != raft.None {
		e.bootstrapGuard.end()
	}
	e.abstained = e.abstains()
	switch {
	case e.abstained:
	case waited && e.peers.isOnlyVoter():
		_ = e.state.rn.Campaign() // raft logs the reason of a failure
	case e.awaitsDisk():
	default:
		e.state.rn.Tick()
	}
}

// awaitsDisk reports whether an election is waiting for a sync, on this node or on a voter that it needs. The election
// timer is paused meanwhile. An election requires two syncs in series, the candidate's and then a voter's, and on slow
// disks it would otherwise always time out.
func (e *elections) awaitsDisk() bool {
	status := e.state.rn.BasicStatus()
	if status.Lead != raft.None {
		return false
	}
	if status.RaftState == raft.StateCandidate && e.health.awaitsDisks() {
		return true
	}
	stored, _, _ := e.log.InitialState()
	return status.HardState.GetTerm() != stored.GetTerm() || status.HardState.GetVote() != stored.GetVote()
}

// abstains reports whether this node must neither campaign nor vote.
func (e *elections) abstains() bool {
	return e.bootstrapGuard.isWaiting() || !e.isAdmitted() || e.trust.conflictReason() != ""
}

// isAdmitted reports whether the applied membership lists this incarnation. Until it does, the member's vote belongs to
// the previous incarnation. The role is irrelevant: a learner must vote too, because it may have been promoted without
// knowing it.
func (e *elections) isAdmitted() bool {
	applied := e.index.applied()
	listed := e.peers.members().incarnationOf(e.peers.self)
	switch {
	case applied == 0:
		return false
	case listed != 0 || e.joined:
		return listed == e.peers.process.incarnation
	case !e.peers.isOnlyVoter() || e.state.rn.BasicStatus().HardState.GetVote() == e.peers.self:
		// An initial member can announce itself only after the first election. Its peers check its incarnation.
		return true
	}
	// A sole voter has no peer to check its incarnation. If it receives entries without having been elected, it must be
	// replacing an earlier incarnation.
	return !e.state.followsLeader() && applied >= e.index.committed()
}

// accepts reports whether a message may go to raft. It drops vote requests that this node must not grant, and
// offers of leadership that it must not take.
func (e *elections) accepts(m *pb.Message, now time.Duration) bool {
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote:
		// The first leader may have failed before it reached this node.
		if m.GetIndex() > raftlog.InitialPosition.Index {
			e.bootstrapGuard.end()
		}
		return !e.breaksPromise(m, now) && !e.abstains() &&
			e.mayElect(Position{Index: m.GetIndex(), Term: m.GetLogTerm()})
	case pb.MsgTimeoutNow:
		return e.mayTakeOver()
	}
	return true
}

// mayElect reports whether this node may help to elect a leader whose log ends at the given position.
func (e *elections) mayElect(end Position) bool {
	return e.tail.mayElect(end) && e.trust.mayElect(end.Index)
}

// breaksPromise reports whether granting or sending a vote request could elect a node during another's lease.
func (e *elections) breaksPromise(m *pb.Message, now time.Duration) bool {
	return e.promise.sinceEnd(now) < 0 && string(m.GetContext()) != transferContext
}

// mayTakeOver reports whether this node accepts an offer of leadership.
func (e *elections) mayTakeOver() bool {
	return !e.abstains() && !e.isCorrupt() && !e.isLagging() && e.mayElect(e.tail.ownEnd())
}

// mayRequest reports whether this node may send a vote request. The delay of a corrupt or lagging node counts from
// the end of its last promise to a leader.
func (e *elections) mayRequest(m *pb.Message) bool {
	now := e.time.now()
	free := e.promise.sinceEnd(now)
	timeouts := int(free / e.time.election())
	isDue := mayCampaign(e.isCorrupt(), e.isLagging(), timeouts) && !e.stepDown.delaysCampaign(free)
	return !e.breaksPromise(m, now) && e.mayElect(e.tail.ownEnd()) && (m.GetType() != pb.MsgPreVote || isDue)
}

func (e *elections) isLagging() bool { return e.index.backlog(0) > maxApplyLag }

// The number of leaderless election timeouts for which a lagging or corrupt node waits before campaigning.
const (
	laggingCampaignDelay = 3
	corruptCampaignDelay = 2 * laggingCampaignDelay
)

// mayCampaign reports whether a node may campaign after the given number of election timeouts without a leader. A
// corrupt node waits longest but must campaign eventually: if it has the longest log, nobody else can win until it has
// replicated that log.
func mayCampaign(corrupt, farBehind bool, timeouts int) bool {
	return (!corrupt || timeouts >= corruptCampaignDelay) && (!farBehind || timeouts >= laggingCampaignDelay)
}
