package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"

	"redoubt/raftnode/raftlog"
)

// timing is the monotonic clock of a group and the intervals that are measured on it. It never changes.
type timing struct {
	now                           func() time.Duration
	tick, requestTimeout          time.Duration
	heartbeatTicks, electionTicks int
}

func newTiming(cfg Config) timing {
	return timing{
		now:            cfg.Clock,
		tick:           cfg.TickInterval,
		requestTimeout: cfg.RequestTimeout,
		heartbeatTicks: cfg.HeartbeatTicks,
		electionTicks:  cfg.ElectionTicks,
	}
}

func (t *timing) heartbeat() time.Duration { return time.Duration(t.heartbeatTicks) * t.tick }
func (t *timing) election() time.Duration  { return time.Duration(t.electionTicks) * t.tick }

// promise is how long this node withholds its vote after it has answered a heartbeat: see lease.go.
func (t *timing) promise() time.Duration { return t.election() - leaseSlackTicks*t.tick }

// heartbeatDue counts a tick in *ticks, and reports whether a heartbeat interval has passed.
func (t *timing) heartbeatDue(ticks *int) bool {
	*ticks++
	if *ticks < t.heartbeatTicks {
		return false
	}
	*ticks = 0
	return true
}

// raftState is the RawNode and what the loop has last learned from it. Components read these fields, and only the loop
// itself writes them. No other goroutine may use it.
//
// Any component may query rn with BasicStatus, WithProgress and HasReady, or with Status, which allocates. It may also
// Propose a control entry on the leader. Every other call belongs to one owner, which keeps state that depends on it:
//
//	Ready, ReportUnreachable             the loop
//	Step                                 the loop, which vets messages first; proposer, for client proposals;
//	                                     lostTail, for a heartbeat of its own making
//	Tick, Campaign                       elections, because this node may have to abstain
//	ReadIndex                            reads, which counts the rounds and renews the lease
//	TransferLeader                       leaderTransfer, which revokes the lease first
//	ProposeConfChange, ApplyConfChange   memberChanges, which allows one change at a time
//	ReportSnapshot                       logRetention, which keeps the log for the receiver
//	ForgetLeader                         leaderTrust and lostTail
//
// The effects of a call reach the fields below only when the loop handles the next Ready. Nobody calls Advance, which
// AsyncStorageWrites replaces with messages.
type raftState struct {
	time *timing
	self uint64
	rn   *raft.RawNode

	term, lead  uint64
	role        raft.StateType
	startedAt   time.Duration // when raft started
	hadLeaderAt time.Duration // the last tick with a leader, or startedAt
	electedAt   time.Duration // when this node last became the leader
	lastIndex   uint64        // the last entry that raft has handed to the appender
	appending   int           // the number of appends with entries that the appender has not finished
	appliedTerm uint64        // the term of the last applied entry
	restored    uint64        // the index of the last snapshot whose members raft has adopted

	heard map[uint64]time.Duration // when the last raft message of each peer arrived
}

func (s *raftState) isLeader() bool { return s.role == raft.StateLeader }

// followsLeader reports whether another node is known as the leader.
func (s *raftState) followsLeader() bool { return s.lead != raft.None && s.lead != s.self }

// hasLeader reports whether there is a live leader. Raft alone cannot tell, because a learner never forgets its
// last leader.
func (s *raftState) hasLeader() bool {
	return s.lead != raft.None && (s.role != raft.StateFollower || s.isActive(s.lead))
}

// isLeaderlessFor reports whether this node has had no leader for more than a number of election timeouts.
func (s *raftState) isLeaderlessFor(elections time.Duration) bool {
	return !s.hasLeader() && s.time.now()-s.hadLeaderAt > elections*s.time.election()
}

// isActive reports whether this node has heard from a node within an election timeout. That shows only that the node is
// alive: see healthMonitor for whether it works.
func (s *raftState) isActive(id uint64) bool {
	at, ever := s.heard[id]
	return id == s.self || ever && s.time.now()-at <= s.time.election()
}

// ownTermApplied reports whether an entry of the current term has been applied. Only then does a leader know
// everything that was committed in earlier terms. Raft checks this too, but not in a group of one, which
// would confirm the commit index that it stored before a restart.
func (s *raftState) ownTermApplied() bool { return s.appliedTerm >= s.term }

// hardTimeoutFactor times the request timeout is the longest that a request waits, even while there is a leader.
const hardTimeoutFactor = 6

// timedOut reports whether a request that has waited since the given time must fail.
func (s *raftState) timedOut(since time.Duration, cutOff bool) bool {
	waited := s.time.now() - since
	return waited > s.time.requestTimeout && (!s.hasLeader() || cutOff) ||
		waited > hardTimeoutFactor*s.time.requestTimeout
}

func firstIndex(log *raftlog.Log) uint64 {
	first, _ := log.FirstIndex() // it never fails
	return first
}

func lastIndex(log *raftlog.Log) uint64 {
	last, _ := log.LastIndex() // it never fails
	return last
}
