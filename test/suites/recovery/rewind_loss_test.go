//go:build e2e

package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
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

// namesUnarchived matches a row that restores the archive, and names what only the logs hold.
const namesUnarchived = `Keep timeline.*Gives up the (possibly acknowledged )?writes after entry \d+ `

func TestRewindNamesUnshippedWrites(t *testing.T) {
	for name, shared := range map[string]bool{"one archive": true, "three archives": false} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				nodes, archives := startArchiving(t, shared)
				moment := writeUnarchived(t, nodes, archives)
				for _, p := range nodes {
					harness.Token(t, p, namesUnarchived, "--at", moment)
				}
				launch(nodes...)
				awaitNoLag(t, nodes...)
				rewind(t, moment, nodes...)
				harness.AwaitKeyCount(t, nodes[2], 1, "unarchived")
				for _, p := range nodes {
					harness.SetArchived(t, p, "later")
				}
			})
		})
	}
}

// The founders have lost their volumes, and the learner is down during the first plan.
func TestTokenSparesLogOfLearner(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		founders, archives := startArchiving(t, true)
		learner := harness.NewNode(t, 4, "--self-heal", "--learner", "--archive", archives[0],
			"--raft-listen", ports.Cluster.Free(t), "--join", founders[0].Addr).Process
		learner.Start()
		harness.SetArchived(t, learner, "second")
		all := append(founders, learner)
		duringOutage(t, all, archives, func() {
			founders[0].MustDo("SET", "unarchived", "1")
			harness.AwaitKeyCount(t, learner, 1, "unarchived")
		})
		launchWaiting(t, founders...)
		harness.MustContain(t, harness.Plan(founders[0]), "Not seen: "+harness.RaftAddr(learner))
		token := harness.Token(t, founders[0], "Keep timeline")
		harness.Recover(token, learner)
		awaitInLog(t, learner, "has yet to start")
		harness.Recover(token, founders...)
		awaitInLog(t, founders[0], "the token does not give up")
		mustKeepDirectories(t, learner)

		harness.Token(t, founders[0], namesUnarchived+".*"+harness.RaftAddr(learner))
		harness.Recover(harness.Token(t, founders[0], keeps(learner)+".*Recommended"), all...)
		for _, p := range all {
			harness.AwaitKeyCount(t, p, 3, "first", "second", "unarchived")
		}
	})
}

func TestRewindNamesTruncatedWrites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, archives := startArchiving(t, true)
		var moment string
		duringOutage(t, nodes, archives, func() {
			nodes[0].MustDo("SET", "unarchived", "1")
			moment = passMoment()
			nodes[0].MustDo("SET", "late", "1")
			for _, p := range nodes { // a snapshot replaces each log
				launchEmpty(p)
				nodetest.Eventually(t, "the node votes", func() bool { return p.RaftField("role") == "follower" })
				p.AwaitCaughtUp()
			}
		})
		harness.Recover(harness.Token(t, nodes[0], namesUnarchived, "--at", moment), nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "first", "unarchived", "late")
	})
}

// Each node has an archive of its own, and that of the first lacks a write.
func TestTokenRestoresLongerArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, _ := startArchiving(t, false)
		moment := passMoment()
		harness.SetArchived(t, nodes[0], "after the moment")
		nodes[0].Stop()
		harness.SetArchived(t, nodes[1], "second")
		awaitNoLag(t, nodes[1:]...)

		launchEmpty(nodes[1:]...)
		nodes[0].Launch()
		harness.Token(t, nodes[0], keeps(nodes[0])+".*WARNING: the archive of .* has writes until")

		launchWaiting(t, nodes...)
		for _, args := range [][]string{nil, {"--at", moment}} {
			out := harness.Plan(nodes[0], args...)
			if strings.Contains(out, "--recovery") || !strings.Contains(out, "has writes until") {
				t.Errorf("the plan %v for the shorter archive is:\n%s", args, out)
			}
		}
		harness.Recover(harness.Token(t, nodes[1], "Keep timeline.*Recommended"), nodes...)
		for _, p := range nodes {
			harness.AwaitKeyCount(t, p, 1, "second")
			harness.SetArchived(t, p, "later")
		}
	})
}

// Before the moment, the first archive lacks only the entries of an election.
func TestRewindIgnoresEntriesWithoutWrites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes, _ := startArchiving(t, false)
		nodes[0].Stop()
		launch(nodes[1:]...)
		awaitNoLag(t, nodes[1:]...)
		moment := passMoment()
		harness.SetArchived(t, nodes[1], "late")
		rewind(t, moment, nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "first", "late")
	})
}

// Old copies of the volumes have logged other writes at the indexes of the archive, and beyond them.
func TestRewindOverForkedLogs(t *testing.T) {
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
			launch(nodes...)
			harness.AwaitKeyCount(t, nodes[0], 1, "first")
			for range 5 {
				nodes[0].MustDo("INCR", "forked")
			}
		})
		harness.Token(t, nodes[0], namesUnarchived, "--at", passMoment())
		launch(nodes...)
		(&rollback{t: t}).awaitHalt(nodes...)
		harness.Recover(harness.Token(t, nodes[0], namesUnarchived, "--at", moment), nodes...)
		harness.AwaitKeyCount(t, nodes[0], 1, "second")
		harness.AwaitKeyCount(t, nodes[0], 0, "forked")
	})
}
