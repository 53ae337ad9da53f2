package raftnode

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/system/failpoint"
)

// handleReady distributes what raft has ready: messages to the appender, the applier and the peers. It never
// blocks.
func (l *loop) handleReady() {
	s := &l.state
	rd := s.rn.Ready()
	if !raft.IsEmptyHardState(rd.HardState) {
		// The commit index must be published before a message tells other nodes of it. Otherwise a lease read
		// on this node could miss a write that a client of a follower saw acknowledged.
		commit := rd.HardState.GetCommit()
		failpoint.CommitBefore.Hit()
		l.index.setCommitted(commit)
		failpoint.CommitAfter.Hit()
		if s.appending > 0 {
			l.mail.expectAppend() // the committed entries may be part of that append
		}
		l.proposer.committed(commit)
	}
	if n := len(rd.Entries); n > 0 {
		s.lastIndex = rd.Entries[n-1].GetIndex()
	}
	l.changes.locate(rd.Entries)
	if term := s.rn.BasicStatus().HardState.GetTerm(); rd.SoftState != nil || term != s.term {
		l.updateRole(rd.SoftState, term)
	}
	for _, rs := range rd.ReadStates {
		l.reads.finishRound(rs)
	}
	l.dispatch(rd.Messages)
}

// dispatch routes the messages of a Ready. A message that depends on a write travels with that write, and the appender
// sends it after the sync.
//
// Raft arranges that for responses, but not for vote requests, and it lets a candidate win without its own vote. A node
// could then lead a term that its disk knows nothing of, crash, win the same term again, and log different entries
// under the same index and term. Holding back the answers would not be enough: a vote for the log that the candidate
// had in memory could arrive after a crash has shortened that log.
func (l *loop) dispatch(messages []*pb.Message) {
	var voteRequests []*pb.Message
	for _, m := range messages {
		switch {
		case m.GetType() == pb.MsgVote:
			if l.elections.mayRequest(m) {
				voteRequests = append(voteRequests, m)
			}
		case m.GetTo() == raft.LocalAppendThread: // it follows all messages to peers, and has the candidate's vote
			m.Responses = append(m.Responses, voteRequests...)
			l.submitAppend(m)
		case m.GetTo() == raft.LocalApplyThread:
			l.applier.submit(m)
		case !l.stepDown.suppresses(m):
			l.transfer.noteSent(m)
			l.outbox.submit(m)
		}
	}
}

func (l *loop) submitAppend(m *pb.Message) {
	if len(m.GetEntries()) > 0 {
		l.state.appending++
	}
	if m.GetSnapshot() != nil {
		pos := snapshotPosition(m)
		l.state.restored = pos.Index
		l.incoming.accept(pos)
	}
	l.appender.submit(m)
}

// updateRole records a change of role, leader or term.
func (l *loop) updateRole(soft *raft.SoftState, term uint64) {
	s := &l.state
	wasRole := s.role
	wasLead := s.lead
	wasTerm := s.term
	s.term = term
	if term != wasTerm {
		l.proposer.newTerm()
		l.reads.newTerm()
		l.changes.newTerm()
		l.space.newTerm()
		l.priorities.newTerm()
		l.outbox.newTerm()
	}
	if soft != nil {
		s.role = soft.RaftState
		s.lead = soft.Lead
	}
	if s.isLeader() {
		l.tail.noteLed(term)
	}
	if wasRole == raft.StateLeader && !s.isLeader() {
		l.reads.steppedDown()
		l.proposer.dropForwarded()
	}
	if wasRole != s.role || wasLead != s.lead || wasTerm != term {
		l.reads.requeue()
	}
	if s.isLeader() && wasRole != raft.StateLeader {
		s.leadsSince = l.time.now()
		l.retention.becameLeader()
		l.forks.becameLeader()
	}
	if wasTerm != term || wasLead != s.lead {
		l.clock.leaderChanged()
	}
	l.view.update(View{Role: roleName(s.role), Term: term, Leader: s.lead})
	if s.lead != wasLead && s.lead != raft.None {
		s.ledSince = l.time.now()
	}
}
