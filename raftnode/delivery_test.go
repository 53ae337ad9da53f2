package raftnode_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"redoubt/raftnode"
)

// longSilence is longer than a member may be silent before that is reported.
const longSilence = 200 * tick

// withDeliveries runs a test on three voters that confirm deliveries: the leader and two followers.
func withDeliveries(t *testing.T, test func(t *testing.T, c *cluster, leader, a, b uint64)) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, listening)
		leader := c.leader()
		time.Sleep(longSilence)
		for _, n := range c.nodes {
			c.eventually("the newest version", func() bool { return n.Version() == raftnode.VersionMax })
			n.audience.misses.Store(0) // there was no leader at first
		}
		time.Sleep(longSilence)
		test(t, c, leader, c.ids[leader%3], c.ids[(leader+1)%3])
	})
}

func (c *cluster) beginDelivery(from uint64) (finish func() error) {
	c.t.Helper()
	finish, err := c.nodes[from].BeginDelivery()
	if err != nil {
		c.t.Fatal(err)
	}
	return finish
}

// deliver demands that a delivery succeeds, and that the receivers have its message by then.
func (c *cluster) deliver(from uint64, message string, receivers ...uint64) {
	c.t.Helper()
	finish := c.beginDelivery(from)
	c.nodes[from].Broadcast([]byte(message))
	if err := finish(); err != nil {
		c.t.Fatalf("%s: %v", message, err)
	}
	for _, at := range receivers {
		if !slices.Contains(c.nodes[at].audience.of(from), message) {
			c.t.Errorf("node %d lacks the acknowledged message %q", at, message)
		}
	}
}

func (c *cluster) hasMissed(id uint64) bool { return c.nodes[id].audience.misses.Load() > 0 }

func (c *cluster) wantNoMiss(ids ...uint64) {
	c.t.Helper()
	time.Sleep(longSilence)
	if i := slices.IndexFunc(ids, c.hasMissed); i >= 0 {
		c.t.Errorf("node %d reports missed messages", ids[i])
	}
}

func (c *cluster) cutBetween(a, b uint64, cut bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.net.cut[[2]uint64{a, b}], c.net.cut[[2]uint64{b, a}] = cut, cut
}

// A sender that is cut off, crashes and returns loses messages, but none that it has promised.
func TestDeliveryOutlastsSender(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		c.deliver(leader, "first", a, b)
		finish := c.beginDelivery(leader)
		c.net.isolate(leader, true)
		c.nodes[leader].Broadcast([]byte("to nobody"))
		if err := finish(); !errors.Is(err, raftnode.ErrUncertain) {
			t.Errorf("a delivery without a majority: %v", err)
		}
		c.eventually("the node without a leader reports a miss", func() bool { return c.hasMissed(leader) })
		c.net.isolate(leader, false)
		c.deliver(leader, "after the cut", a, b)
		c.net.isolate(leader, true)
		c.stop(leader)
		c.start(leader).Broadcast([]byte("to nobody"))
		time.Sleep(longSilence)
		c.net.isolate(leader, false)
		c.deliver(leader, "after the crash", a, b)
		c.wantNoMiss(a, b)
		if !slices.Contains(c.nodes[a].audience.of(leader), "lost") {
			t.Error("the handler was not told of the losses")
		}
	})
}

// A sender that is back before its requests time out must not have the others report what it has sent in vain.
func TestDeliveryAcrossShortCut(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		finish := c.beginDelivery(a)
		c.net.isolate(a, true)
		c.nodes[a].Broadcast([]byte("to nobody"))
		time.AfterFunc(40*tick, func() { c.net.isolate(a, false) })
		err := finish()
		if !errors.Is(err, raftnode.ErrUncertain) {
			t.Errorf("a delivery that has reached nobody: %v", err)
		}
		c.deliver(a, "after the cut", leader, b)
		c.wantNoMiss(leader, b)
	})
}

func TestDeliveryOutlastsLeader(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		finish := c.beginDelivery(a)
		c.net.isolate(leader, true)
		c.nodes[a].Broadcast([]byte("during the election"))
		err := finish()
		if err != nil || len(c.nodes[b].audience.of(a)) == 0 {
			t.Errorf("a delivery that has reached a majority: %v", err)
		}
	})
}

// A member is passed over once, also with full disks. It learns of it from the log even if the sender is never heard
// again.
func TestDeliveryPassesOver(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		c.space.Store(uint32(raftnode.SpaceNone))
		stillAttends, _ := c.nodes[b].Attend()
		c.net.isolate(b, true)
		c.deliver(a, "first", leader)
		logged := c.nodes[leader].Status().LastIndex
		c.deliver(leader, "second", a)
		if c.nodes[leader].Status().LastIndex != logged {
			t.Error("the member was passed over again")
		}
		c.wantNoMiss(leader, a)
		c.net.isolate(b, false)
		c.eventually("the member learns of its absence", func() bool { return !stillAttends() })
		stillAttends, err := c.nodes[b].Attend()
		if err != nil || !stillAttends() {
			t.Fatalf("the member does not return: %v", err)
		}
		c.deliver(a, "third", leader, b)

		time.Sleep(longSilence)
		c.nodes[b].audience.misses.Store(0)
		c.net.isolate(b, true)
		c.deliver(a, "last", leader)
		c.net.isolate(a, true)
		c.net.isolate(b, false)
		c.eventually("the miss is reported", func() bool { return c.hasMissed(b) })
	})
}

// A gap in a delivery is reported before the receipt. Receipts take the detour through the leader.
func TestDeliveryThroughLeader(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		c.deliver(a, "first", leader, b)
		c.cutBetween(a, b, true)
		c.deliver(a, "into the gap", leader)
		if c.nodes[b].audience.misses.Swap(0) == 0 {
			t.Error("the gap was not reported")
		}
		c.deliver(a, "on the detour", leader, b)
		c.wantNoMiss(leader, a, b)
	})
}

// Nobody waits for a learner, which therefore reports every silence.
func TestDeliveryToLearner(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, learner uint64) {
		for _, id := range []uint64{learner, a} {
			if err := c.change(leader, raftnode.OpDemote, raftnode.Member{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		c.eventually("the demotion is reported", func() bool { return c.hasMissed(learner) })
		c.nodes[learner].audience.misses.Store(0)
		c.wantNoMiss(learner)
		logged := c.nodes[leader].Status().LastIndex
		c.net.isolate(a, true)
		c.deliver(leader, "first")
		if c.nodes[leader].Status().LastIndex != logged {
			t.Error("a learner was passed over in the log")
		}
		c.eventually("the learner reports the silence", func() bool { return c.hasMissed(learner) })
		c.wantNoMiss(leader)
	})
}

func TestDeliveryToAttendingLearner(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, learner uint64) {
		if err := c.change(leader, raftnode.OpDemote, raftnode.Member{ID: learner}); err != nil {
			t.Fatal(err)
		}
		stillAttends, err := c.nodes[learner].Attend()
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[learner].audience.misses.Store(0)
		c.deliver(a, "first", learner)
		c.wantNoMiss(learner)
		c.net.isolate(learner, true)
		c.deliver(a, "second")
		c.net.isolate(learner, false)
		c.eventually("the learner finds its absence", func() bool { return !stillAttends() })
	})
}

func TestOrderDeliveries(t *testing.T) {
	withDeliveries(t, func(t *testing.T, c *cluster, leader, a, b uint64) {
		c.deliver(leader, "first", a, b)
		c.cutBetween(leader, b, true)
		if err := c.propose(leader, "logged"); err != nil {
			t.Fatal(err)
		}
		c.cutBetween(leader, b, false)
		c.nodes[leader].OrderDeliveries(c.nodes[leader].Status().Applied)
		finish := c.beginDelivery(leader)
		if !slices.Contains(c.nodes[b].machine.items(), "logged") {
			t.Error("the delivery can overtake the entry")
		}
		if err := finish(); err != nil {
			t.Error(err)
		}
	})
}

// A sender that does not know of a promotion acknowledges messages that the new voter lacks.
func TestDeliveryDuringPromotion(t *testing.T) {
	for _, senderKnows := range []bool{false, true} {
		withDeliveries(t, func(t *testing.T, c *cluster, leader, sender, promoted uint64) {
			change := func(op raftnode.Op, id uint64) {
				if err := c.change(leader, op, raftnode.Member{ID: id}); err != nil {
					t.Fatal(err)
				}
				if op == raftnode.OpDemote && id == promoted {
					c.eventually("the demotion is reported", func() bool { return c.hasMissed(promoted) })
					c.nodes[promoted].audience.misses.Store(0)
				}
				c.wantNoMiss(promoted)
			}
			change(raftnode.OpDemote, sender) // so that the others do not need its vote
			change(raftnode.OpDemote, promoted)
			c.cutBetween(leader, sender, !senderKnows)
			change(raftnode.OpPromote, promoted)
			c.net.isolate(sender, true)
			time.Sleep(longSilence)
			if c.hasMissed(promoted) == senderKnows {
				t.Errorf("the sender knows of the promotion: %t, and a miss is reported: %[1]t", senderKnows)
			}
		})
	}
}
