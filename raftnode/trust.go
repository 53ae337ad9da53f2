package raftnode

import (
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/raftnode/raftlog"
)

// Conflict returns why this node refuses its leader without proof of a lost write, or "". It does not block.
func (g *Internal) Conflict() string { return g.trust.conflictReason() }

// Unverified reports whether this node has lately followed a leader that no longer lists any of its epochs.
func (g *Internal) Unverified() bool { return g.trust.isUnverified() }

// unverifiedNotice is for how long Unverified holds.
const unverifiedNotice = time.Hour

// leadership identifies a leader. The run matters, because a node on an old copy may lead a term a second time.
type leadership struct{ id, term, run uint64 }

// leaderTrust keeps this node from following or electing a leader that lacks durable entries. Raft rules out such a
// leader, and would let it overwrite or outvote the only copy of those entries. The loop owns it; conflictReason and
// isUnverified may be called from any goroutine.
type leaderTrust struct {
	state  *raftState
	time   *timing
	logger *zap.Logger
	log    *raftlog.Log
	life   *lifecycle
	forks  *forkMonitor

	started  time.Duration
	trusted  leadership
	conflict atomic.Value // a string

	unverifiedUntil atomic.Int64 // on the monotonic clock, in ns
}

func (t *leaderTrust) conflictReason() string {
	why, _ := t.conflict.Load().(string)
	return why
}

func (t *leaderTrust) isUnverified() bool { return int64(t.time.now()) < t.unverifiedUntil.Load() }

func (t *leaderTrust) setConflict(why string) {
	t.conflict.Store(why)
	t.logger.Error("this node keeps its data and follows no leader: see redoubt status", zap.String("why", why))
}

// follows reports whether the last leader whose log this node has checked is the given member.
func (t *leaderTrust) follows(id uint64) bool {
	return t.trusted.id == id && t.trusted.run == t.forks.reportOf(id).Run
}

// accepts reports whether a message may go to raft.
func (t *leaderTrust) accepts(m *pb.Message) bool {
	kind := m.GetType()
	if kind != pb.MsgApp && kind != pb.MsgHeartbeat && kind != pb.MsgSnap || m.GetTerm() < t.state.term {
		return true
	}
	leader := leadership{m.GetFrom(), m.GetTerm(), t.forks.reportOf(m.GetFrom()).Run}
	if leader != t.trusted && (t.conflictReason() != "" || !t.check(leader)) {
		return false
	}
	if kind == pb.MsgApp && t.state.appliedTerm < leader.term && t.contradicts(m) {
		t.refuse(leader)
		return false
	}
	return true
}

// check compares the log of a new leader with the durable entries of this node. It asks for another report as long as
// the result is open. If the leader lacks entries, that exchange proves the fork once the leader has committed its
// epoch.
func (t *leaderTrust) check(leader leadership) bool {
	t.forks.review()
	own, theirs := t.forks.current().report, t.forks.reportOf(leader.id)
	relation := history.Compare(theirs.Log(), own.Timeline).Relation
	epoch := own.Current().Term
	switch unnumbered := epoch != 0 && len(theirs.Epochs) == 0; {
	case len(own.Epochs) == 0:
	case theirs.Term != leader.term, relation == history.Ahead, relation == history.Forked,
		unnumbered && epoch == leader.term:
		t.forks.sendReport(leader.id, frameHistoryAsk)
		return false
	case relation == history.Unrelated, unnumbered, history.ReusesTerm(own.Epochs, theirs.Epochs):
		t.refuse(leader)
		return false
	case relation == history.Unknown && epoch != 0:
		// Almost always this node was merely away for long, and the majority may need it.
		t.unverifiedUntil.Store(int64(t.time.now() + unverifiedNotice))
	}
	t.trusted = leader
	return true
}

// contradicts reports whether an append has another term than this node at a durable index. Without epochs, that is the
// only sign of a fork.
func (t *leaderTrust) contradicts(m *pb.Message) bool {
	durable := t.forks.current().report.Durable
	if m.GetIndex() > durable || t.state.restored >= firstIndex(t.log) { // a snapshot is about to replace the log
		return false
	}
	at := lastUpTo(m, durable)
	own, err := t.log.Term(at.Index)
	return err == nil && own != at.Term
}

// refuse ends this node's part in Raft for good. Without shared epochs, a later snapshot could not be checked.
func (t *leaderTrust) refuse(leader leadership) {
	t.trusted = leadership{}
	why := fmt.Sprintf("The log of the leader, node %d, contradicts that of this node, which is durable up to entry "+
		"%d. The others may have started from old copies of their volumes.",
		leader.id, t.forks.current().report.Durable)
	t.setConflict(why)
	if err := t.log.Internal().MarkConflict(why); err != nil {
		t.life.fail(err)
	}
	_ = t.state.rn.ForgetLeader() // it fails only on a leader
}

// mayElect reports whether this node may help to elect a candidate whose log ends at an index. A log that lacks a
// durable entry can win only with the votes of old copies, so waiting for a better candidate costs a sound cluster
// nothing. The wait is bounded, because the entry may be on a learner.
func (t *leaderTrust) mayElect(last uint64) bool {
	return t.time.now()-t.started > tailWaitElections*t.time.election() || last >= t.forks.durableElsewhere()
}
