package cluster_test

import (
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/tier"
)

// TestWaitWithoutLeader: a write that was acknowledged is on another node, whether the leader can say so or not.
func TestWaitWithoutLeader(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	leader := c.Leader(t)
	at := c.Others(leader)[0]
	at.MustDo("SET", "k", "v")
	leader.Signal(syscall.SIGSTOP)
	defer leader.Signal(syscall.SIGCONT)
	if n := at.MustDo("WAIT", "1", "100"); n != 1 && n != 2 { // the last node may have it by now, too
		t.Errorf("WAIT counts %v other nodes", n)
	}
}
