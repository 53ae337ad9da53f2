//go:build e2e

package recovery_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/node/datadir"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// rewind plans a return to a moment at the first node, and restarts the nodes with the token, which it returns.
func rewind(t *testing.T, moment string, nodes ...*nodetest.Process) string {
	t.Helper()
	token := harness.Token(t, nodes[0], "Keep timeline", "--at", moment)
	harness.Recover(token, nodes...)
	return token
}

// launchWaiting starts the nodes on empty directories, and returns once a plan can see that all of them wait.
func launchWaiting(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	launchEmpty(nodes...)
	for _, p := range nodes {
		awaitInLog(t, p, "waiting to start")
	}
}

func awaitInLog(t *testing.T, p *nodetest.Process, text string) {
	t.Helper()
	nodetest.Eventually(t, "the node logs "+text, func() bool { return strings.Contains(p.LastOutput(), text) })
}

// flushByMistake writes the key "early", flushes, and writes the key "late". It returns a moment before the flush.
func flushByMistake(t *testing.T, p *nodetest.Process) string {
	t.Helper()
	harness.SetArchived(t, p, "early")
	moment := passMoment()
	p.MustDo("FLUSHALL")
	harness.SetArchived(t, p, "late")
	return moment
}

// onlySetAside returns the one content that a node has set aside.
func onlySetAside(t *testing.T, p *nodetest.Process) string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(p.Dir, "set-aside", "*", "NODE"))
	if len(found) != 1 {
		t.Fatalf("node %d has set aside %v", p.ID, found)
	}
	return filepath.Dir(found[0])
}

func TestRewindSetsDataAside(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		flags := []string{"--self-heal", "--archive", archive}
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, flags...)
		c.Start()
		all := c.Nodes
		for id := 4; id <= 5; id++ {
			p := nodetest.NewProcess(t, "", id, ports.Cluster.Free(t), flags...)
			p.Args = append(p.Args, "--raft-listen", ports.Cluster.Free(t), "--join", strings.Join(c.Addrs(), ","))
			p.Start()
			all = append(all, p)
		}
		moment := flushByMistake(t, c.Leader())

		rewind(t, moment, all[0])
		awaitInLog(t, all[0], "has yet to restart")
		harness.Recover("", all[0])
		harness.AwaitKeyCount(t, all[0], 1, "late")

		absent := all[4]
		absent.Kill()
		token := rewind(t, moment, all[:4]...)
		for _, p := range all[:4] {
			harness.AwaitKeyCount(t, p, 1, "early")
			harness.AwaitKeyCount(t, p, 0, "late")
		}
		harness.SetArchived(t, all[0], "new")
		harness.Recover(token, absent)
		harness.AwaitKeyCount(t, absent, 2, "early", "new")

		for _, p := range all {
			p.Kill()
		}
		if err := os.Rename(archive, archive+".unmounted"); err != nil {
			t.Fatal(err)
		}
		launch(all...)
		for _, p := range all {
			harness.AwaitKeyCount(t, p, 2, "early", "new")
		}

		for _, p := range all {
			p.Kill()
			p.Args = append(p.Args, "--archive=", "--data-dir", onlySetAside(t, p))
		}
		harness.Recover("", all...)
		for _, p := range all {
			harness.AwaitKeyCount(t, p, 1, "late")
		}
	})
}

// A rollback of the settings brings back the token of an earlier rewind.
func TestEarlierTokenRewindsNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		p := newHealingNode(t, archive)
		p.Start()
		earlier := rewind(t, flushByMistake(t, p), p)
		harness.AwaitKeyCount(t, p, 1, "early")
		harness.SetArchived(t, p, "new")
		rewind(t, flushByMistake(t, p), p)
		harness.AwaitKeyCount(t, p, 1, "new")

		harness.Recover(earlier, p)
		harness.AwaitKeyCount(t, p, 1, "new")
		p.Kill()
		if err := os.RemoveAll(archive); err != nil {
			t.Fatal(err)
		}
		p.Launch()
		harness.AwaitKeyCount(t, p, 1, "new")
	})
}

// The data directory belongs to another cluster than the archive and the token.
func TestRewindSparesStranger(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		p := newHealingNode(t, archive)
		p.Start()
		token := harness.Token(t, p, "Keep timeline", "--at", flushByMistake(t, p))
		stranger := newHealingNode(t, "")
		stranger.Start()
		stranger.MustDo("SET", "own", "1")
		stranger.Kill()
		p.RestoreVolume(stranger.SnapshotVolume())
		harness.Recover(token, p)
		awaitInLog(t, p, "the token does not give up")
		harness.Recover("", p)
		harness.AwaitKeyCount(t, p, 1, "own")
	})
}

// A node joins the old cluster after the plan, and still takes part in the rewind.
func TestRewindAfterJoining(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		founder, joiner := newHealingNode(t, archive), newHealingNode(t, archive)
		founder.Start()
		token := harness.Token(t, founder, "Keep timeline", "--at", flushByMistake(t, founder))
		joiner.Args = append(joiner.Args, "--join", founder.Addr)
		harness.Recover(token, joiner)
		harness.AwaitKeyCount(t, joiner, 1, "late")
		harness.Recover(token, founder, joiner)
		harness.AwaitKeyCount(t, joiner, 1, "early")
	})
}

func TestMajorityIsLostTwice(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--self-heal")
		c.Start()
		survivor := c.Nodes[2]
		for round := range 2 {
			key := fmt.Sprint("key", round)
			survivor.MustDo("SET", key, "1")
			nodetest.Eventually(t, "all vote", func() bool {
				return !strings.Contains(fmt.Sprint(survivor.MustDo("RAFT", "NODES")), "learner")
			})
			launchWaiting(t, c.Nodes[:2]...)
			harness.Recover(harness.Token(t, survivor, keeps(survivor)+".*Recommended.*Stop all"), c.Nodes...)
			for _, p := range c.Nodes {
				harness.AwaitKeyCount(t, p, 1, key)
			}
		}
	})
}

// A leader outlives its majority by up to two election timeouts. Empty nodes that ask for their places meanwhile are
// left with incarnations that the cluster never admits.
func TestRecoverAfterUnansweredClaims(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--self-heal")
		c.SeedKey(t)
		survivor := c[2]
		survivor.AwaitValue("key", "value")
		for _, p := range c[:2] {
			p.DropVolume()
			storePendingIncarnation(t, p.Dir)
		}
		nodetest.Eventually(t, "the survivor has no leader", func() bool { return survivor.RaftField("leader") == "0" })
		for _, p := range c[:2] {
			p.Launch()
			awaitInLog(t, p.Process, "has no leader")
		}
		token := harness.Token(t, c[0].Process, keeps(survivor.Process)+".*Recommended")
		harness.Recover(token, c[0].Process, c[1].Process, survivor.Process)
		for _, p := range c {
			harness.AwaitKeyCount(t, p.Process, 1, "key")
		}
	})
}

func storePendingIncarnation(t *testing.T, path string) {
	t.Helper()
	dir, err := datadir.Lock(vfs.Default, rand.Uint64, path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if _, err := dir.PendingIncarnation(); err != nil {
		t.Fatal(err)
	}
}

func TestRestoreBackupBesideWaitingNode(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		source := newHealingNode(t, "")
		source.Start()
		source.MustDo("SET", "key", "1")
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", source.Addr, "--out", backup)
		first, second := newHealingNode(t, ""), newHealingNode(t, "")
		for _, p := range []*nodetest.Process{first, second} {
			p.Args = append(p.Args, "--join", first.Addr+","+second.Addr)
			p.Launch()
			awaitInLog(t, p, "not joined yet")
		}
		harness.MustRun(t, "restore", "--self-heal", "--from", backup, "--data-dir", second.Dir)
		harness.AwaitKeyCount(t, first, 1, "key")
	})
}
