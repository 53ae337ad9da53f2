package raftnode_test

import (
	"testing"

	"redoubt/raftnode"
)

// corrupt returns the running nodes that consider themselves corrupt.
func (c *cluster) corrupt() map[uint64]bool {
	found := make(map[uint64]bool)
	for id, n := range c.nodes {
		if n.Corrupt() != "" {
			found[id] = true
		}
	}
	return found
}

// checkedCluster returns a cluster that holds data and has compared its states.
func checkedCluster(t *testing.T, size int) (*cluster, uint64) {
	c := newCluster(t, size, 1, nil)
	leader := c.leader()
	if err := c.propose(leader, "first"); err != nil {
		t.Fatal(err)
	}
	c.agree()
	c.eventually("states are compared", func() bool {
		leader = c.leader()
		return c.nodes[leader].Status().Checked > 0
	})
	return c, leader
}

func (c *cluster) other(than ...uint64) uint64 {
next:
	for _, id := range c.ids {
		for _, not := range than {
			if id == not {
				continue next
			}
		}
		return id
	}
	return 0
}

// wantAlone waits until exactly this node is corrupt, another one leads, and the leader knows.
func (c *cluster) wantAlone(bad uint64) (leader uint64) {
	c.t.Helper()
	c.eventually("the corrupt node finds out", func() bool { return c.corrupt()[bad] })
	c.eventually("another one leads and knows", func() bool {
		leader = c.leader()
		if leader == bad {
			return false
		}
		_, progress, err := c.nodes[leader].Progress(timeout)
		return err == nil && progress[bad].Corrupt
	})
	before := c.nodes[leader].Status().Checked
	if err := c.propose(leader, "more"); err != nil {
		c.t.Fatal(err)
	}
	c.eventually("the others go on checking each other", func() bool {
		leader = c.leader()
		return c.nodes[leader].Status().Checked > before
	})
	if found := c.corrupt(); len(found) != 1 {
		c.t.Fatalf("corrupt: %v, not only %d", found, bad)
	}
	return leader
}

func TestCheckFindsAFollower(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c, leader := checkedCluster(t, 3)
		bad := c.other(leader)
		c.nodes[bad].machine.falsify()
		if err := c.propose(leader, "second"); err != nil {
			t.Fatal(err)
		}
		c.wantAlone(bad)

		// It is still corrupt after a restart, although replaying the log from the last checkpoint has repaired
		// its state.
		c.stop(bad)
		if n := c.start(bad); n.Corrupt() == "" {
			t.Fatal("the node has forgotten after a restart that it is corrupt")
		}
		leader = c.wantAlone(bad)

		// It leaves elections to others, but its vote counts.
		third := c.other(leader, bad)
		c.stop(leader)
		c.eventually("the third node leads", func() bool { return c.nodes[third].View().Leader == third })
		if err := c.propose(third, "with two"); err != nil {
			t.Fatal(err)
		}
		c.start(leader)
		leader = c.wantAlone(bad)
		if err := c.nodes[leader].Transfer(bad, 20*tick); err == nil {
			t.Fatal("leadership was transferred to the corrupt node")
		}

		// It returns without its data.
		c.stop(bad)
		c.fs[bad] = newFS()
		c.inc[bad]++
		c.eventually("it is replaced", func() bool {
			leader = c.leader()
			return c.change(leader, raftnode.OpReplace, raftnode.Member{ID: bad, Incarnation: c.inc[bad]}) == nil
		})
		c.start(bad)
		c.agree()
		c.eventually("the leader no longer considers it corrupt", func() bool {
			_, progress, err := c.nodes[c.leader()].Progress(timeout)
			return err == nil && progress[bad].Active && !progress[bad].Corrupt
		})
	})
}

func TestCheckFindsTheLeader(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c, leader := checkedCluster(t, 3)
		c.nodes[leader].machine.falsify() // found without another write
		c.wantAlone(leader)
	})
}

// With two nodes there is no majority for either state.
func TestCheckWithoutMajority(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c, leader := checkedCluster(t, 2)
		c.nodes[leader].machine.falsify()
		c.eventually("both nodes are corrupt", func() bool { return len(c.corrupt()) == 2 })
	})
}

// With one of three nodes away there is no majority either. The third node is not affected when it returns.
func TestCheckWithOneAway(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c, leader := checkedCluster(t, 3)
		away := c.other(leader)
		c.net.isolate(away, true)
		c.nodes[leader].machine.falsify()
		c.eventually("both nodes are corrupt", func() bool { return len(c.corrupt()) == 2 })
		c.net.isolate(away, false)
		c.eventually("the third leads", func() bool { return c.nodes[away].View().Leader == away })
		if c.nodes[away].Corrupt() != "" {
			t.Fatal("the third node is corrupt")
		}
	})
}

// A corrupt leader that can't hand over leadership sends no snapshots.
func TestCorruptSnapshotStays(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c, leader := checkedCluster(t, 3)
		away := c.other(leader)
		last := c.nodes[away].Status().LastIndex
		c.stop(away)
		for _, id := range []uint64{c.other(leader, away), leader} { // the leader finds no successor
			c.nodes[id].MarkCorrupt("for a test")
		}
		for range 10 {
			if err := c.propose(leader, "after"); err != nil { // its log is still good
				t.Fatal(err)
			}
		}
		c.eventually("the log is truncated", func() bool { // it is kept for followers that were heard of lately
			if _, err := c.nodes[leader].MakeSnapshot(); err != nil {
				t.Fatal(err)
			}
			return c.nodes[leader].Status().FirstIndex > last+1
		})
		c.start(away)
		state := func() string {
			_, progress, err := c.nodes[leader].Progress(timeout)
			if err != nil {
				return ""
			}
			return progress[away].State
		}
		c.eventually("the follower needs a snapshot", func() bool { return state() == "StateSnapshot" })
		c.eventually("the transfer fails", func() bool { return state() == "StateProbe" })
		if n := c.nodes[away].Status().Stats.SnapshotsReceived.Load(); n != 0 {
			t.Fatal("a corrupt node has sent a snapshot")
		}
	})
}
