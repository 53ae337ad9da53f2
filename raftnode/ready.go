package raftnode

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/failpoint"
	"redoubt/raftnode/transport"
)

// handleReady distributes what raft has ready: messages to the appender, the applier and the peers. It never
// blocks. Raft attaches messages that need a durable write to that write, and the appender sends them.
func (g *Group) handleReady() {
	rd := g.loop.rn.Ready()
	if !raft.IsEmptyHardState(rd.HardState) {
		// The commit index must be published before a message tells other nodes of it. Otherwise a lease read
		// on this node could miss a write that a client of a follower saw acknowledged.
		was, is := g.commit.Load(), rd.HardState.GetCommit()
		failpoint.CommitBefore.Hit()
		g.commit.Store(is)
		failpoint.CommitAfter.Hit()
		if g.loop.appending > 0 {
			g.mail.expectAppend() // the committed entries may be part of it
		}
		if l := &g.loop; l.role == raft.StateLeader {
			now := g.cfg.Clock()
			l.batching.pace.committed(is, now)
			if was < l.lastIndex && l.lastIndex <= is && len(rd.Entries) == 0 { // otherwise it is not the last
				l.batching.entryCommitted(l.lastCount, len(l.queue), now-l.proposedAt, now)
			}
		}
	}
	if l, n := &g.loop, len(rd.Entries); n > 0 {
		if l.lastIndex = rd.Entries[n-1].GetIndex(); l.role == raft.StateLeader {
			l.batching.pace.appended(l.lastIndex, g.cfg.Clock())
		}
	}
	g.loop.locateChange(rd.Entries)
	if term := g.loop.rn.BasicStatus().HardState.GetTerm(); rd.SoftState != nil || term != g.loop.term {
		g.updateRole(rd.SoftState, term)
	}
	for _, rs := range rd.ReadStates {
		g.finishRound(rs)
	}
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			if es := m.GetEntries(); len(es) > 0 {
				if g.loop.appending == 0 {
					g.loop.slow.begin(es[0].GetIndex(), g.cfg.Clock())
				}
				g.loop.appending++
				for _, e := range es {
					g.loop.slow.bytes += len(e.GetData())
				}
			}
			if s := m.GetSnapshot(); s != nil {
				g.loop.restored = s.GetMetadata().GetIndex()
				g.incoming.accept(Position{Index: g.loop.restored, Term: s.GetMetadata().GetTerm()})
			}
			g.appends.put(m)
		case raft.LocalApplyThread:
			g.applies.put(applyTask{message: m})
		default:
			if m.GetType() == pb.MsgHeartbeat {
				g.roundTrips.begin(m.GetTo(), g.cfg.Clock(), g.electionTimeout())
			}
			if !g.holdCommitNotice(m) {
				g.sendRaft(m)
			}
		}
	}
}

// holdCommitNotice holds back a message that only tells a follower of a new commit index, if the next entry
// will follow soon and carry that index as well. Such notices and their acknowledgements would be half of all
// messages between busy nodes.
//
// It holds one notice at most. If another one comes, no entry has gone to the follower in between: raft may have as
// many entries under way as it allows, and all of them may be lost. Only a notice then makes the follower say so.
func (g *Group) holdCommitNotice(m *pb.Message) bool {
	l := &g.loop
	if m.GetType() != pb.MsgApp {
		return false
	}
	if l.commitNotices[m.GetTo()] != nil || len(m.GetEntries()) > 0 || !l.nextEntrySoon(g.cfg.Clock()) {
		delete(l.commitNotices, m.GetTo())
		return false
	}
	l.commitNotices[m.GetTo()] = m
	return true
}

// nextEntrySoon says whether the next entry follows immediately, or soon enough for the followers to wait.
// Followers with clients of their own can't wait long: they answer them after the commit.
func (l *loopState) nextEntrySoon(now time.Duration) bool {
	if l.forwardedAt > 0 && now-l.forwardedAt < forwardedLately {
		return l.appending > 0 || len(l.queue) > 0 && !l.batching.waits(len(l.queue), now)
	}
	return l.appending > 0 || len(l.queue) > 0 || l.batching.expectsEntry(now)
}

// sendCommitNotices sends what holdCommitNotice held back, if no entry has followed.
func (g *Group) sendCommitNotices() {
	if len(g.loop.commitNotices) == 0 {
		return
	}
	for _, to := range slices.Sorted(maps.Keys(g.loop.commitNotices)) {
		g.sendCommitNotice(to)
	}
}

func (g *Group) sendCommitNotice(to uint64) {
	if m := g.loop.commitNotices[to]; m != nil {
		delete(g.loop.commitNotices, to)
		g.sendRaft(m)
	}
}

// updateRole records a change of role, leader or term.
func (g *Group) updateRole(soft *raft.SoftState, term uint64) {
	l := &g.loop
	wasRole, wasLead, wasTerm := l.role, l.lead, l.term
	if term != l.term {
		l.term = term
		l.origins, l.rounds, l.batching.pace.index = nil, 0, 0
		l.change.index, l.change.rounds = 0, nil
		l.fwd = forwardState{}
		l.space.reports, l.space.verdict = nil, spaceReport{}
		clear(l.commitNotices)
		clear(l.long.last) // followers ignore what was sent in another term
	}
	if soft != nil {
		l.role, l.lead = soft.RaftState, soft.Lead
	}
	if l.role == raft.StateLeader {
		l.tail.led = l.term
	}
	if wasRole == raft.StateLeader && l.role != raft.StateLeader {
		g.endLease()
		g.dropForwarded()
	}
	if wasRole != l.role || wasLead != l.lead || wasTerm != l.term {
		g.requeueReads()
	}
	if l.role == raft.StateLeader && wasRole != raft.StateLeader {
		g.stats.Elections.Add(1)
		l.leadsSince = g.cfg.Clock()
		first, _ := g.cfg.Log.FirstIndex() // it never fails
		l.ledFrom = first - 1
	}
	if roleName(l.role) == roleCandidate && roleName(wasRole) != roleCandidate {
		g.stats.Campaigns.Add(1)
	}
	if wasTerm != l.term || wasLead != l.lead {
		g.clock.restart(g.cfg.HeartbeatTicks)
	}
	g.publishView()
	g.measureLeaderless(wasLead)
	if roleName(wasRole) != roleName(l.role) || wasLead != l.lead {
		g.logger.Info("role", zap.String("role", roleName(l.role)), zap.Uint64("term", l.term),
			zap.Uint64("leader", l.lead))
	}
}

// measureLeaderless measures how long no leader was known. was is the leader known before.
func (g *Group) measureLeaderless(was uint64) {
	l := &g.loop
	if l.lead == was {
		return
	}
	if l.lead == raft.None {
		l.leaderless = g.cfg.Clock()
		g.leaderlessSince.Store(max(1, int64(l.leaderless)))
		return
	}
	l.ledSince = g.cfg.Clock()
	g.stats.LeaderChanges.Add(1)
	g.leaderlessSince.Store(0)
	if was == raft.None && l.leaderless > 0 {
		g.cfg.Timings.Leaderless(g.cfg.Clock() - l.leaderless)
	}
}

// sendRaft sends a raft message to a peer.
func (g *Group) sendRaft(m *pb.Message) {
	if t := m.GetType(); (t == pb.MsgVote || t == pb.MsgPreVote) && (g.Corrupt() != "" || !g.mayElect(g.ownEnd())) ||
		t == pb.MsgPreVote && g.leavesElection() {
		return
	}
	if m.GetType() == pb.MsgSnap { // raft sends it from the loop
		first, _ := g.cfg.Log.FirstIndex() // it never fails
		g.loop.receivers.begin(m.GetTo(), m.GetSnapshot().GetMetadata().GetIndex(), first)
		g.spawn(func() { g.sendSnapshot(m) })
		return
	}
	class := transport.Control
	if m.GetType() == pb.MsgApp { // a notice that overtakes entries looks as if they were lost
		class = transport.Bulk
	}
	if class == transport.Bulk && !g.loop.long.isNew(m, g.cfg.Clock(), g.cfg.TickInterval) { // only the loop sends these
		return
	}
	if failpoint.SendBefore.Err() != nil {
		return
	}
	frame, data := encodeRaft(m)
	g.cfg.Transport.Send(m.GetTo(), class, frame, data)
	failpoint.SendAfter.Hit()
}

// spawn runs f, which sends a snapshot, on a goroutine of its own.
func (g *Group) spawn(f func()) {
	if g.steps != nil {
		g.steps.tasks = append(g.steps.tasks, f)
		return
	}
	g.sending.Go(f)
}

const (
	roleFollower  = "follower"
	roleCandidate = "candidate"
)

func roleName(role raft.StateType) string {
	switch role {
	case raft.StateLeader:
		return "leader"
	case raft.StateFollower:
		return roleFollower
	default: // only raft tells candidates and pre-candidates apart
		return roleCandidate
	}
}
