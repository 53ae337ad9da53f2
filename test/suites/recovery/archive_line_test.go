//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// awaitReason waits until a node logs a text, and checks that its directory is still empty.
func awaitReason(t *testing.T, p *nodetest.Process, text string) {
	t.Helper()
	awaitInLog(t, p, text)
	if files, _ := os.ReadDir(p.Dir); len(files) > 0 {
		t.Fatalf("the waiting node has written %v", files)
	}
}

func newHealingNode(t *testing.T, archive string, flags ...string) *nodetest.Process {
	flags = append(flags, "--raft-listen", ports.Cluster.Free(t), "--self-heal", "--installation=own",
		"--archive", archive)
	return nodetest.NewProcess(t, "", 1, ports.Cluster.Free(t), flags...)
}

// TestIdleClusterKeepsItsLine: neither an empty node nor a restored copy takes over from a cluster that only answers.
func TestIdleClusterKeepsItsLine(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := t.TempDir()
		original := newHealingNode(t, archive)
		original.Start()
		harness.SetArchived(t, original, "first")
		early := passMoment()
		harness.SetArchived(t, original, "second")

		empty := newHealingNode(t, archive)
		launchWaiting(t, empty)
		rewind(t, early, empty)
		awaitReason(t, empty, harness.RaftAddr(original)+" has yet to restart")
		empty.Kill()
		copied := newHealingNode(t, archive)
		harness.MustRun(t, "restore", "--from", archive, "--data-dir", copied.Dir)
		copied.Start()
		harness.AwaitArchiveInfo(t, copied, "counts as a copy")
		harness.AwaitKeyCount(t, copied, 2, "first", "second")

		original.Kill()
		copied.Kill()
		copied.Start()
		harness.SetArchived(t, copied, "third")
		copied.Kill()

		rewind(t, early, empty) // a moment of the first line supersedes the second line
		harness.AwaitKeyCount(t, empty, 1, "first", "second", "third")
		harness.SetArchived(t, empty, "fourth")
	})
}

// TestArchiveOutlivesAllIncarnations heals every node without the archive, so that no member has ever written to it.
func TestArchiveOutlivesAllIncarnations(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--self-heal")
		for _, p := range c.Nodes {
			p.Env = append(p.Env, "REDOUBT_ARCHIVE="+archive)
		}
		c.Start()
		harness.SetArchived(t, c.Leader(), "first")
		for _, p := range c.Nodes {
			p.Env = append(p.Env, "REDOUBT_ARCHIVE=")
			launchEmpty(p)
			harness.AwaitKeyCount(t, p, 1, "first")
			nodetest.Eventually(t, "the node votes", func() bool {
				return !strings.Contains(fmt.Sprint(p.MustDo("RAFT", "NODES")), "learner")
			})
		}
		c.Kill()
		for _, p := range c.Nodes {
			p.Env = append(p.Env, "REDOUBT_ARCHIVE="+archive)
		}
		c.Start()
		harness.SetArchived(t, c.Leader(), "second")
	})
}
