//go:build e2e

package recovery_test

import (
	"os"
	"path/filepath"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// expectReplaced waits until a node has set its directory aside, and serves the keys of its cluster's successor.
func expectReplaced(t *testing.T, p *harness.Node) {
	t.Helper()
	awaitInLog(t, p.Process, "was set aside")
	p.AwaitReply("saved", "GET", "key")
}

// buildAlone lets a stopped node build a cluster from its directory, while the others are down, and stops it again.
func buildAlone(t *testing.T, p *nodetest.Process) {
	t.Helper()
	harness.Recover(harness.Token(t, p, "Recommended"), p)
	awaitInLog(t, p, "built a new cluster")
	p.Kill()
}

// recoverFirst returns three stopped founders on which "key" is "saved". The directory of the first is recovered.
func recoverFirst(t *testing.T) harness.Nodes {
	c, _ := idleFounders(t, "--self-heal")
	for _, p := range c {
		p.Launch()
	}
	c[0].AwaitAnswer()
	c[0].MustDo("SET", "key", "saved")
	expectRestored(t, c, "saved")
	for _, p := range c {
		p.Kill()
	}
	buildAlone(t, c[0].Process)
	return c
}

// The archive is out of order, which does not hold a recovered cluster.
func TestParentDoesNotServeBesideItsChild(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := recoverFirst(t)
		old := filepath.Join(t.TempDir(), "old")
		if err := os.Rename(c[1].Dir, old); err != nil {
			t.Fatal(err)
		}
		c[0].Args = append(c[0].Args, "--archive", filepath.Join(os.DevNull, "archive"))
		c[0].Launch()
		c[1].Launch()
		expectRestored(t, c[:2], "saved")
		c[0].MustDo("SET", "key", "later")

		c[0].Kill()
		c[1].Kill()
		c[2].Launch()
		nodetest.Eventually(t, "the old node runs", func() bool { return c[2].RaftField("last") != "" })
		c[0].Launch()
		awaitInLog(t, c[2].Process, "has no leader")

		c[1].DropVolume()
		if err := os.Rename(old, c[1].Dir); err != nil {
			t.Fatal(err)
		}
		c[1].Launch()
		awaitInLog(t, c[1].Process, "has no leader")
		launch(c[2].Process) // together, the two old directories are a majority
		awaitInLog(t, c[2].Process, "has no leader")
	})
}

// The old majority returns before the recovered cluster has served, takes a write, and then loses a volume.
func TestHeldChildDoesNotOutvoteNewerParent(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := recoverFirst(t)
		c[1].Launch()
		c[2].Start()
		expectRestored(t, c[1:], "saved")
		c[2].MustDo("SET", "key", "later")
		c[1].Kill()
		nodetest.Eventually(t, "the parent has no leader", func() bool { return c[2].RaftField("leader") == "0" })
		c[0].Start()
		expectHeld(c[0], awaitsFounders)
		launchEmpty(c[1].Process)
		awaitReason(t, c[1].Process, "two clusters")
	})
}

func TestClusterYieldsToItsGrandchild(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := recoverFirst(t)
		serve := func() {
			c[1].DropVolume()
			c[0].Launch()
			c[1].Launch()
			expectRestored(t, c[:2], "saved")
		}
		serve()
		c[0].Kill()
		c[1].Kill()
		buildAlone(t, c[0].Process)
		serve()
		c[2].Launch()
		expectReplaced(t, c[2])
	})
}

// A learner, such as a node that was healing, still names its last leader. That is no cluster in service.
func TestLoneLearnerYieldsToRecovery(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--self-heal")
		c[2].MustDo("SET", "key", "saved")
		nodetest.Eventually(t, "node 1 is a learner", func() bool {
			_, _ = c[2].Do("RAFT", "TRANSFER", "3")
			_, _ = c[2].Do("RAFT", "DEMOTE", "1")
			return c[0].RaftField("role") == "learner"
		})
		launchEmpty(c[1].Process)
		nodetest.Eventually(t, "node 3 has no leader", func() bool { return c[2].RaftField("leader") == "0" })
		harness.Token(t, c[2].Process, "Recommended.*Stop all nodes")
		c[0].Kill()
		harness.Recover(harness.Token(t, c[2].Process, "Recommended"), c[1].Process, c[2].Process)
		expectRestored(t, c[1:], "saved")
		c[0].Launch()
		expectReplaced(t, c[0])
	})
}
