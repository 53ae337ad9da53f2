//go:build e2e

package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// startArchiving starts three founders, and archives the key "first".
func startArchiving(t *testing.T, shared bool) (nodes []*nodetest.Process, archives []string) {
	c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--self-heal")
	for i, p := range c.Nodes {
		if i == 0 || !shared {
			archives = append(archives, filepath.Join(t.TempDir(), "archive"))
		}
		p.Args = append(p.Args, "--archive", archives[len(archives)-1])
	}
	c.Start()
	for _, p := range c.Nodes {
		harness.SetArchived(t, p, "first")
	}
	awaitNoLag(t, c.Nodes...)
	return c.Nodes, archives
}

func awaitNoLag(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		harness.AwaitKeyCount(t, p, 1, "first")
		harness.AwaitArchiveInfo(t, p, `archive_state:(shipping|standby)`)
		harness.AwaitArchiveInfo(t, p, `archive_lag_ms:0\r`)
	}
}

// passMoment returns a moment between the writes before the call and those after it.
func passMoment() string {
	time.Sleep(50 * time.Millisecond)
	defer time.Sleep(50 * time.Millisecond)
	return time.Now().Format(time.RFC3339Nano)
}

// duringOutage takes the archives away while f runs, and kills the nodes before they return.
func duringOutage(t *testing.T, nodes []*nodetest.Process, archives []string, f func()) {
	for _, dir := range archives {
		if err := errors.Join(os.Rename(dir, dir+".away"), os.WriteFile(dir, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	f()
	for _, p := range nodes {
		p.Kill()
	}
	for _, dir := range archives {
		if err := errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)); err != nil {
			t.Fatal(err)
		}
	}
}

// writeUnarchived leaves the key "unarchived" only in the logs, and returns a moment before its deletion.
func writeUnarchived(t *testing.T, nodes []*nodetest.Process, archives []string) (moment string) {
	duringOutage(t, nodes, archives, func() {
		nodes[0].MustDo("SET", "unarchived", "1")
		for _, p := range nodes {
			harness.AwaitKeyCount(t, p, 1, "unarchived")
		}
		moment = passMoment()
		nodes[0].MustDo("DEL", "unarchived")
	})
	return moment
}

// acceptNamedLoss gives all nodes the consent for which the first one asks.
func acceptNamedLoss(t *testing.T, nodes []*nodetest.Process) {
	t.Helper()
	awaitInLog(t, nodes[0], "--restore-without")
	span := regexp.MustCompile(`--restore-without (\S+Z)`).FindStringSubmatch(nodes[0].LastOutput())[1]
	for _, p := range nodes {
		p.Env = append(p.Env, "REDOUBT_RESTORE_WITHOUT="+span)
	}
}

func TestRestoreAwaitsUnshippedWrites(t *testing.T) {
	for name, shared := range map[string]bool{"one archive": true, "three archives": false} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				nodes, archives := startArchiving(t, shared)
				moment := writeUnarchived(t, nodes, archives)
				relaunchOver(moment, nodes...)
				for _, p := range nodes {
					awaitInLog(t, p, "would lose writes")
				}
				relaunchOver("", nodes...)
				awaitNoLag(t, nodes...)
				relaunchOver(moment, nodes...)
				harness.AwaitKeyCount(t, nodes[2], 1, "unarchived")
			})
		})
	}
}

// The founders have lost their volumes.
func TestRestoreAwaitsLogOfLearner(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, true)
		learner := harness.NewNode(t, 4, "--self-heal", "--learner", "--archive", archives[0],
			"--raft-listen", ports.Cluster.Free(t), "--join", nodes[0].Addr).Process
		learner.Start()
		harness.SetArchived(t, learner, "second")
		nodes = append(nodes, learner)
		moment := writeUnarchived(t, nodes, archives)
		for _, p := range nodes[:3] {
			p.DropVolume()
		}
		relaunchOver(moment, nodes...)
		awaitInLog(t, nodes[0], "redoubt recover")
		acceptNamedLoss(t, nodes)
		relaunchOver(moment, nodes...)
		awaitNoLag(t, nodes...)

		relaunchOver(writeUnarchived(t, nodes, archives), nodes...) // the consent is still set
		awaitInLog(t, nodes[0], "would lose writes")
	})
}

func TestRestoreAwaitsTruncatedWrites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, true)
		var moment string
		duringOutage(t, nodes, archives, func() {
			nodes[0].MustDo("SET", "unarchived", "1")
			moment = passMoment()
			nodes[0].MustDo("SET", "late", "1")
			for _, p := range nodes { // a snapshot replaces each log
				relaunchEmpty(t, "", p)
				nodetest.Eventually(t, "the node votes", func() bool { return p.RaftField("role") == "follower" })
				p.AwaitCaughtUp()
			}
		})
		relaunchOver(moment, nodes...)
		awaitInLog(t, nodes[0], "would lose writes")
		acceptNamedLoss(t, nodes)
		relaunchOver(moment, nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "first", "unarchived", "late")
	})
}

func TestRestoreAwaitsLongerArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, false)
		nodes[0].Stop()
		harness.SetArchived(t, nodes[1], "second")
		awaitNoLag(t, nodes[1:]...)
		moment := passMoment()
		relaunchEmpty(t, moment, nodes...)
		awaitReason(t, nodes[0], "may hold writes until")
		longer := t.TempDir()
		if err := os.CopyFS(longer, os.DirFS(archives[1])); err != nil {
			t.Fatal(err)
		}
		nodes[0].Args = append(nodes[0].Args, "--archive", longer)
		relaunchEmpty(t, moment, nodes[0])
		harness.AwaitKeyCount(t, nodes[2], 1, "second")
	})
}

// Before the moment, the first archive lacks only the entries of an election.
func TestRestoreIgnoresEntriesWithoutWrites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, _ := startArchiving(t, false)
		nodes[0].Stop()
		relaunchOver("", nodes[1:]...)
		awaitNoLag(t, nodes[1:]...)
		moment := passMoment()
		harness.SetArchived(t, nodes[1], "late")
		relaunchOver(moment, nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "first", "late")
	})
}

// Old copies of the volumes have logged other writes at the indexes of the archive, and beyond them.
func TestRestoreOverForkedLogs(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, true)
		var copies []string
		for _, p := range nodes {
			copies = append(copies, p.SnapshotVolume())
		}
		harness.SetArchived(t, nodes[0], "second")
		moment := passMoment()
		duringOutage(t, nodes, archives, func() {
			for i, p := range nodes {
				p.RestoreVolume(copies[i])
			}
			relaunchOver("", nodes...)
			harness.AwaitKeyCount(t, nodes[0], 1, "first")
			for range 5 {
				nodes[0].MustDo("INCR", "forked")
			}
		})
		relaunchOver(passMoment(), nodes...)
		awaitInLog(t, nodes[0], "would lose writes")
		relaunchOver(moment, nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "second")
	})
}

func TestFutureMomentStaysRefused(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, true)
		future := time.Now().Add(10 * time.Second)
		moment := future.Format(time.RFC3339Nano)
		expectRefused := func(p *nodetest.Process) {
			t.Helper()
			harness.AwaitKeyCount(t, p, 1, "late")
			awaitInLog(t, p, "restore-refused")
		}
		relaunchOver(moment, nodes[0])
		time.Sleep(time.Until(future) + time.Second)
		harness.SetArchived(t, nodes[0], "late")
		duringOutage(t, nodes, archives, func() {
			nodes[1].DropVolume()
			for _, p := range nodes[1:] {
				relaunchOver(moment, p)
				expectRefused(p)
			}
		})
		relaunchOver(moment, nodes...)
		expectRefused(nodes[0])
		harness.SetArchived(t, nodes[0], "later")
		relaunchEmpty(t, "", nodes...)
		awaitReason(t, nodes[0], "is spent")
	})
}

func TestLeftoverMomentsAreHarmless(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := newHealingNode(t, t.TempDir())
		p.Start()
		relaunchOver(flushByMistake(t, p), p)
		harness.AwaitKeyCount(t, p, 1, "early")
		harness.SetArchived(t, p, "second")
		relaunchEmpty(t, passMoment(), p)
		harness.AwaitKeyCount(t, p, 1, "second")
		harness.SetArchived(t, p, "third")
		relaunchOver(flushByMistake(t, p), p)
		harness.AwaitKeyCount(t, p, 1, "third")

		p.Args = append(p.Args, "--restore-over")
		p.Restart()
		awaitInLog(t, p, "restore-armed")
		relaunchEmpty(t, "", p)
		if advice := awaitReason(t, p, `written at \S+ (.*)`); !strings.HasPrefix(advice, "First remove --restore-over") {
			t.Errorf("the advice is %s", advice)
		}
	})
}
