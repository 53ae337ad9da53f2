package cluster_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

func subscribeAt(t *testing.T, p *harness.Node, call ...string) *nodetest.Conn {
	t.Helper()
	s, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	if _, err := s.Do(call...); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestFailureSparesOtherSubscribers kills, restarts and freezes a node, which leads at first, while all nodes publish.
func TestFailureSparesOtherSubscribers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, "--election-timeout", "1500ms")
	c.AwaitNewestVersion(t)
	victim := c.Leader(t)
	all := startMessages(t, c, time.Millisecond)
	before, others := all.endings(), c.Others(victim)
	publishWithoutVictim := func() {
		nodetest.Eventually(t, "a message is acknowledged", func() bool {
			_, err := others[0].Do("PUBLISH", "other", "text")
			return err == nil
		})
	}
	victim.Kill()
	publishWithoutVictim()
	victim.Start()
	all.await()
	own := subscribeAt(t, victim, "SUBSCRIBE", "quiet")
	victim.Signal(syscall.SIGSTOP)
	nodetest.Eventually(t, "the frozen node is not counted", func() bool {
		count, err := others[0].Do("PUBSUB", "NUMSUB", "quiet")
		return err == nil && fmt.Sprint(count) == "[quiet 0]"
	})
	publishWithoutVictim()
	victim.Signal(syscall.SIGCONT)
	if got, err := own.Receive(); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("the subscriber of the frozen node got %v, %v", got, err)
	}
	all.await()
	for _, p := range others {
		if n := all.endings()[p.ID] - before[p.ID]; n > 0 {
			t.Errorf("the subscriber of node %d was disconnected %d times", p.ID, n)
		}
	}
	all.finish()
}

// Before cluster version 4, a node acknowledges messages that it has yet to send, so its crash may lose some.
func TestCrashDisconnectsWithoutReceipts(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, "--max-cluster-version", "3")
	leader := c.Leader(t)
	s := subscribeAt(t, leader, "SUBSCRIBE", "news")
	c.Others(leader)[0].Kill()
	if got, err := s.Receive(); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("the subscriber got %v, %v", got, err)
	}
}

func TestClusterClientsSeeOneNode(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, "--cluster-face")
	leader := c.Leader(t)
	subscribeAt(t, leader, "SUBSCRIBE", "news")
	subscribeAt(t, leader, "SSUBSCRIBE", "news")
	for _, p := range c {
		want := "[news 0] [news 0] 0"
		if p == leader {
			want = "[news 1] [news 1] 2"
		}
		listed := strings.Count(fmt.Sprint(p.MustDo("CLIENT", "LIST", "TYPE", "pubsub")), "\n")
		if got := fmt.Sprint(p.MustDo("PUBSUB", "NUMSUB", "news"), p.MustDo("PUBSUB", "SHARDNUMSUB", "news"),
			listed); got != want {
			t.Errorf("node %d: %s, want %s", p.ID, got, want)
		}
	}
}
