//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// relaunchEmpty kills the nodes, and starts them on empty directories with a moment to restore, which may be "".
func relaunchEmpty(t *testing.T, moment string, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		p.Kill()
	}
	for _, p := range nodes {
		p.DropVolume()
		p.Env = append(p.Env, "REDOUBT_RESTORE_TO="+moment)
		p.Launch()
	}
}

// awaitReason waits until a node logs a pattern, checks that its directory is still empty, and returns the last group.
func awaitReason(t *testing.T, p *nodetest.Process, pattern string) string {
	t.Helper()
	var groups []string
	nodetest.Eventually(t, "the node logs "+pattern, func() bool {
		groups = regexp.MustCompile(pattern).FindStringSubmatch(p.LastOutput())
		return groups != nil
	})
	if files, _ := os.ReadDir(p.Dir); len(files) > 0 {
		t.Fatalf("the waiting node has written %v", files)
	}
	return groups[len(groups)-1]
}

// TestUnusedMomentIsSpent: the disks have returned after the moment was set, and are lost much later.
func TestUnusedMomentIsSpent(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		const moment = "2200-01-01T00:00:00Z"
		archive := t.TempDir()
		p := harness.NewNode(t, 1, "--archive", archive).Process
		p.Start()
		harness.SetArchived(t, p, "first")
		p.Kill()
		p.Env = append(p.Env, "REDOUBT_RESTORE_TO="+moment)
		p.Start()
		harness.SetArchived(t, p, "second")
		relaunchEmpty(t, moment, p)
		awaitReason(t, p, "is spent")
	})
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
		_, early := harness.AwaitFound(t, archive, "--key", "first")
		harness.SetArchived(t, original, "second")

		empty := newHealingNode(t, archive)
		relaunchEmpty(t, early, empty)
		awaitReason(t, empty, "still answers")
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

		empty.Launch() // a moment of the first line supersedes the second line
		harness.AwaitKeyCount(t, empty, 1, "first", "second", "third")
		relaunchEmpty(t, "2200-01-01T00:00:00Z", empty)
		awaitReason(t, empty, "checking that no cluster writes")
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
			relaunchEmpty(t, "", p)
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
