package membership_test

import (
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// launchInOrder starts the other nodes once the first one accepts their connections. Founders wait only briefly for a
// node that refuses them, and then found a cluster without it.
func launchInOrder(t *testing.T, c harness.Nodes) {
	t.Helper()
	c[0].Launch()
	raft := c[0].Args[slices.Index(c[0].Args, "--raft-listen")+1]
	nodetest.Eventually(t, "the first node listens", func() bool {
		conn, err := nodetest.DialTCP(t.Context(), raft, nodetest.Patience)
		return err == nil && conn.Close() == nil
	})
	for _, p := range c[1:] {
		p.Launch()
	}
}

// startAloneAndGrow starts a node with args, stores a key, and has two more nodes join. The first node's settings name
// no peer, so it can find the others only when they dial it.
func startAloneAndGrow(t *testing.T, args ...string) harness.Nodes {
	t.Helper()
	first := harness.NewNode(t, 1, append(args, "--raft-listen", ports.Cluster.Free(t))...)
	first.Start()
	first.MustDo("SET", "key", "value")
	c := harness.Nodes{first}
	for id := 2; id <= 3; id++ {
		p := harness.NewNode(t, id, "--raft-listen", ports.Cluster.Free(t), "--join", first.Addr)
		p.Start()
		c = append(c, p)
	}
	for _, p := range c { // a node that does not know of the last promotion would wait for the vote of node 1
		p.AwaitVoters(1, 2, 3)
	}
	return c
}

// TestLostFounder: a node that was begun alone, and joined by others, loses its data and starts again as it did at
// first.
func TestLostFounder(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startAloneAndGrow(t)
		first := c[0]
		first.DropVolume()
		// The advice depends on whether a member calls before or after the node has decided how to start.
		if says := harness.ExitOutput(first); !strings.Contains(says, "send RAFT REMOVE 1 ") &&
			!strings.Contains(says, "send RAFT REPLACE 1 ") {
			t.Errorf("the founder says: %s", says)
		}
		first.DropVolume()
		c[1].MustDo("RAFT", "REMOVE", "1")
		first.Args = append(first.Args, "--join", c[1].Addr)
		first.Start()
		if got := first.MustDo("GET", "key"); got != "value" {
			t.Errorf("the node that has joined again has %v", got)
		}
	})
}

// TestSoleFounderIsReplaced follows the advice of a lost founder that knows no peers. Its archive keeps it from
// bootstrapping until a member has dialled it.
func TestSoleFounderIsReplaced(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startAloneAndGrow(t, "--archive", t.TempDir())
		c[0].AwaitOutput("archive opened")
		c[0].DropVolume()
		replaceAsAdvised(t, c[0], c[1])
		if got := c[0].MustDo("GET", "key"); got != "value" {
			t.Errorf("GET returns %v", got)
		}
	})
}

// TestSoleFounderHeals damages the only file that lists the founder's peers.
func TestSoleFounderHeals(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		first := startAloneAndGrow(t, "--self-heal")[0]
		first.Kill()
		injury{files: "NODE", how: "flip"}.inflict(t, first.Dir)
		first.Start()
		awaitSetAside(first)
		if got := first.MustDo("GET", "key"); got != "value" {
			t.Errorf("GET returns %v", got)
		}
	})
}

// TestLostMajority: two nodes of three have lost their data. They must not become an empty cluster, which the third one
// could never join.
func TestLostMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c.Leader(t).MustDo("SET", "key", "value")
		c.AwaitKnown(t) // the first node can refuse only nodes that it has known with their data
		for _, p := range c {
			p.Kill()
		}
		for _, p := range c[1:] {
			p.DropVolume()
		}
		launchInOrder(t, c)
		for _, p := range c[1:] {
			if code := p.AwaitExit(nodetest.Patience); code == 0 {
				t.Errorf("node %d ends with exit code 0", p.ID)
			}
			if out := p.LastOutput(); !strings.Contains(out, "has lost its data directory") {
				t.Errorf("node %d does not say why it ends", p.ID)
			}
		}
	})
}
