package raftnode

import (
	"testing"

	"redoubt/raftnode/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// TestFounderThatIsLate: when the others have founded the cluster, a founder that still waits for one of them takes
// part in elections, as everybody does when the leader is gone.
func TestFounderThatIsLate(t *testing.T) {
	s := newSteppedGroup(t)
	s.bootstrapGuard.begin(s.cfg.RaftAddr)
	s.ticks(25)
	if s.loop.state.role != raft.StateFollower {
		t.Fatalf("it is %v before it knows of the others", s.loop.state.role)
	}
	s.follow()
	s.ticks(25)
	if s.loop.state.role != raft.StatePreCandidate {
		t.Errorf("it is %v after the leader was gone", s.loop.state.role)
	}
}

// TestFounderVotesAfterFirstElection: the first leader may fail before a founder has heard of it.
func TestFounderVotesAfterFirstElection(t *testing.T) {
	s := newSteppedGroup(t)
	s.bootstrapGuard.begin(s.cfg.RaftAddr)
	for _, entries := range []uint64{0, 1} {
		request := &pb.Message{Type: pb.MsgPreVote.Enum(), Index: new(raftlog.InitialPosition.Index + entries)}
		s.loop.elections.accepts(request, s.time.now())
		if waits := s.bootstrapGuard.isWaiting(); waits != (entries == 0) {
			t.Errorf("after a candidate with %d entries, waiting is %v", entries, waits)
		}
	}
}
