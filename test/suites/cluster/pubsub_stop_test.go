package cluster_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// upgrade stops a node in order, as for an upgrade, and starts it again.
func upgrade(p *harness.Node) {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	p.AwaitExit(nodetest.Patience)
	p.Start()
}

// TestSubscribersStay: a subscriber keeps its connection while another node is stopped and started again. The long
// election timeout allows for pauses of a busy machine, after which messages may have been lost.
func TestSubscribersStay(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.SteadyLeader...)
	leader := c.Leader(t)
	others := c.Others(leader)
	c.AwaitNewestVersion(t)
	s := subscribeAt(t, leader, "SUBSCRIBE", "news")
	for _, p := range others {
		upgrade(p)
	}
	leader.MustDo("PUBLISH", "news", "all are back")
	if got, err := s.Receive(); err != nil || fmt.Sprint(got) != "[message news all are back]" {
		t.Errorf("the subscriber got %v, %v", got, err)
	}
}

// TestPubSubStop is TestPubSub with nodes that are stopped in order: they must not say that all was heard if it was
// not.
func TestPubSubStop(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	all := startMessages(t, c, time.Millisecond)
	for range 2 {
		upgrade(c.Others(c.Leader(t))[0])
		all.await()
		upgrade(c.Leader(t))
		all.await()
	}
	all.finish()
}
