//go:build e2e

package recovery_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/node/datadir"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// relaunchOver kills the nodes, and starts them on their data with a moment to restore, which may be "".
func relaunchOver(moment string, nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
	}
	for _, p := range nodes {
		p.Env = append(p.Env, "REDOUBT_OVERWRITE_TO="+moment)
		p.Launch()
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
	moment := time.Now().Add(50 * time.Millisecond)
	time.Sleep(time.Until(moment) + 50*time.Millisecond)
	p.MustDo("FLUSHALL")
	harness.SetArchived(t, p, "late")
	return moment.Format(time.RFC3339Nano)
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

func TestRestoreOverData(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		flags := []string{"--self-heal", "--max-cluster-version=3", "--archive", archive}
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

		relaunchOver(moment, all[0])
		awaitInLog(t, all[0], "still runs the cluster")
		relaunchOver("", all[0])
		harness.AwaitKeyCount(t, all[0], 1, "late")

		absent := all[4]
		absent.Kill()
		relaunchOver(moment, all[:4]...)
		for _, p := range all[:4] {
			harness.AwaitKeyCount(t, p, 1, "early")
			harness.AwaitKeyCount(t, p, 0, "late")
		}
		harness.SetArchived(t, all[0], "new")
		relaunchOver(moment, absent) // the moment is spent by now
		harness.AwaitKeyCount(t, absent, 2, "early", "new")

		for _, p := range all {
			p.Kill()
		}
		if err := os.Rename(archive, archive+".unmounted"); err != nil {
			t.Fatal(err)
		}
		relaunchOver(moment, all...)
		for _, p := range all {
			harness.AwaitKeyCount(t, p, 2, "early", "new")
		}

		for _, p := range all {
			p.Kill()
			p.Args = append(p.Args, "--archive=", "--data-dir", onlySetAside(t, p))
		}
		relaunchOver("", all...)
		for _, p := range all {
			harness.AwaitKeyCount(t, p, 1, "late")
		}
	})
}

// TestRestoreOverKeepsData tries starts that must not restore, before and after one that must.
func TestRestoreOverKeepsData(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		p := newHealingNode(t, archive)
		p.Start()
		moment := flushByMistake(t, p)
		relaunchOver("2001-01-01T00:00:00Z", p)
		awaitInLog(t, p, "is not restored")

		stranger := newHealingNode(t, "")
		stranger.Start()
		stranger.Args = append(stranger.Args, "--archive", archive)
		relaunchOver(moment, stranger)
		awaitInLog(t, stranger, "no timeline of the cluster of this data directory")

		p.Kill()
		p.Env = append(p.Env, "REDOUBT_OVERWRITE_TO=", "REDOUBT_RESTORE_TO="+moment)
		p.Start()
		harness.SetArchived(t, p, "later")
		harness.AwaitKeyCount(t, p, 0, "early")
		relaunchOver(moment, p) // the wrong flag was used at first
		harness.AwaitKeyCount(t, p, 1, "early")

		harness.SetArchived(t, p, "new")
		relaunchOver(time.Now().Format(time.RFC3339Nano), p)
		harness.AwaitKeyCount(t, p, 1, "new")
		relaunchOver(moment, p) // a rollback: only the archive knows the first moment now
		harness.AwaitKeyCount(t, p, 1, "new")

		cluster := p.RaftField("cluster")
		p.Kill()
		harness.MustRun(t, "recover", "--data-dir", p.Dir, "--lose-what-was-not-copied", cluster)
		if err := os.RemoveAll(archive); err != nil {
			t.Fatal(err)
		}
		p.Launch()
		harness.AwaitKeyCount(t, p, 1, "new")
	})
}

// TestRestoreOverAfterJoining: an empty node with the settings joins the old cluster, and still takes part in the
// restore.
func TestRestoreOverAfterJoining(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		founder, joiner := newHealingNode(t, archive), newHealingNode(t, archive)
		founder.Start()
		moment := flushByMistake(t, founder)
		joiner.Args = append(joiner.Args, "--join", founder.Addr, "--restore-over", "--restore-to", moment)
		joiner.Start()
		harness.AwaitKeyCount(t, joiner, 1, "late")
		relaunchOver(moment, founder, joiner)
		harness.AwaitKeyCount(t, joiner, 1, "early")
	})
}

// TestRecoverBesideRunningNode loses a majority twice, and never stops the survivor.
func TestRecoverBesideRunningNode(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--self-heal")
		c.Start()
		survivor := c.Nodes[2]
		recoverSurvivor := func() (string, error) {
			return harness.Run("recover", "--self-heal", "--data-dir", survivor.Dir, "--lose-what-was-not-copied",
				survivor.RaftField("cluster"))
		}
		if out, err := recoverSurvivor(); err == nil || !strings.Contains(out, "the running node keeps") {
			t.Fatalf("recover beside a leader: %v\n%s", err, out)
		}
		for round := range 2 {
			key := fmt.Sprint("key", round)
			survivor.MustDo("SET", key, "1")
			nodetest.Eventually(t, "all vote", func() bool {
				return !strings.Contains(fmt.Sprint(survivor.MustDo("RAFT", "NODES")), "learner")
			})
			relaunchEmpty(t, "", c.Nodes[:2]...)
			if out, err := recoverSurvivor(); err != nil {
				t.Fatalf("round %d: %v\n%s", round, err, out)
			}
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
		confirmation := "--lose-what-was-not-copied=" + survivor.RaftField("cluster")
		for _, p := range c[:2] {
			p.DropVolume()
			storePendingIncarnation(t, p.Dir)
		}
		nodetest.Eventually(t, "the survivor has no leader", func() bool { return survivor.RaftField("leader") == "0" })
		if out, err := harness.Run("recover", "--data-dir", c[0].Dir, confirmation); err == nil {
			t.Fatalf("recover has accepted a directory without data:\n%s", out)
		}
		for _, p := range c[:2] {
			p.Launch()
			awaitInLog(t, p.Process, "has no leader")
		}
		harness.MustRun(t, "recover", "--self-heal", "--data-dir", survivor.Dir, confirmation)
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
