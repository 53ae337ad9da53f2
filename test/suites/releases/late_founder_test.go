//go:build e2e

package releases_test

import (
	"fmt"
	"testing"

	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// foundWithTwo prepares three founders, and starts the first two with a program.
func foundWithTwo(t *testing.T, program string) (c harness.Nodes) {
	raft := []string{ports.Cluster.Free(t), ports.Cluster.Free(t), ports.Cluster.Free(t)}
	for id := 1; id <= len(raft); id++ {
		p := harness.NewNode(t, id, "--request-timeout", "15s")
		p.Program = program
		c = append(c, p)
	}
	c[2].Found(raft[2], raft...)
	c[:2].FoundAt(raft)
	c[:2].Leader(t)
	return c
}

// admitLateFounder starts the third founder with this build, and checks that it gets the state and a vote.
func admitLateFounder(t *testing.T, c harness.Nodes) {
	c[2].Program = harness.Binary
	c[2].Start()
	c.AwaitNewestVersion(t)
	c[2].AwaitCaughtUp()
	c[2].MustDo("RAFT", "VERIFY")
	c[0].Kill()
	c[1:].Leader(t)
	c[2].MustDo("JSON.SET", "late", "$", "2")
}

// TestUpgradeWithoutFounder: a cluster of the last release, one of whose founders has never started, does not rise
// above that release before its last node is upgraded.
func TestUpgradeWithoutFounder(t *testing.T) {
	t.Parallel()
	c := foundWithTwo(t, firstrelease.Last.Program(t))
	c[1].MustDo("SET", "key", "value")
	c[0].Program = harness.Binary
	c[0].RestartWith(nil)
	nodetest.Eventually(t, "the upgraded node leads", func() bool {
		_, err := c[0].Do("RAFT", "TRANSFER", "1")
		return err == nil
	})
	c[:1].AwaitCap(t, harness.ReleasedVersion, "2")
	c[1].MustDo("RAFT", "VERIFY")
	c[1].Program = harness.Binary
	c[1].RestartWith(nil)
	c[:2].AwaitNewestVersion(t)
	c[2].Launch() // with the last release, which is kept out now
	c[2].AwaitOutput(fmt.Sprintf("the cluster is at version %s, and this build knows versions up to %s",
		harness.NewestVersion, harness.ReleasedVersion))
	c[2].Kill()
	admitLateFounder(t, c)
}
