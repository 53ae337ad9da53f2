package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3"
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
