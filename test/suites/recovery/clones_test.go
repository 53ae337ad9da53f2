//go:build e2e

package recovery_test

import (
	"fmt"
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

// clone returns a stopped cluster at other addresses, on copies of the original's volumes.
func (r *rollback) clone(flags ...string) *rollback {
	clones := nodetest.NewCluster(r.t, "", ports.Cluster, len(r.all), flags...).Nodes
	for i, p := range clones {
		p.RestoreVolume(r.all[i].SnapshotVolume())
	}
	return &rollback{t: r.t, all: clones}
}

func TestCopyBecomesSeparateCluster(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		original := startWith(t, 3, "--self-heal", "--archive", archive)
		copied := original.clone("--self-heal", "--archive", archive, "--installation", "staging")
		original.all[2].Kill() // a copy could take its place
		launch(copied.all...)
		awaitInLog(t, copied.all[2], "this data directory is a copy")
		if plan := harness.Plan(copied.all[0]); strings.Contains(plan, "renamed") {
			t.Errorf("the plan lets a copy join its running original:\n%s", plan)
		}
		harness.Recover(harness.Token(t, copied.all[0], "a separate cluster"), copied.all...)
		copied.awaitKeys(copied.all, "early")
		copied.write("staged")
		harness.AwaitArchiveInfo(t, copied.all[0], "archive_state:refused")

		launch(original.all...)
		original.awaitKeys(original.all, "early")
		harness.SetArchived(t, original.all[0], "later")
		harness.MustContain(t, harness.Plan(original.all[0]), "Nothing needs to be recovered")
	})
}

// forgetInstallation makes a directory look like one of release 0.10.0.
func forgetInstallation(t *testing.T, nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
		if err := datadir.Amend(vfs.Default, p.Dir, func(id *datadir.Identity) { id.Installation = nil }); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOldCopySparesTheArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		original := startWith(t, 1, "--archive", archive, "--installation", "production")
		copied := original.clone("--archive", archive, "--installation", "staging")
		forgetInstallation(t, copied.all...)
		launch(copied.all...)
		copied.awaitKeys(copied.all, "early")
		copied.write("staged")
		awaitInLog(t, copied.all[0], "so this is a copy")
		launch(original.all...)
		original.awaitKeys(original.all, "early")
		harness.SetArchived(t, original.all[0], "later")
		harness.Recover(harness.Token(t, copied.all[0], "a separate cluster"), copied.all...)
		copied.awaitKeys(copied.all, "early", "staged")
	})
}

func TestRenamedClusterLosesNothing(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		t.Run(fmt.Sprint("old directories ", isOld), func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				r := startWith(t, 3, "--archive", filepath.Join(t.TempDir(), "archive"), "--installation", "before")
				cluster := r.all[0].RaftField("cluster")
				for _, p := range r.all {
					p.Args = append(p.Args, "--installation", "after")
				}
				if isOld {
					forgetInstallation(t, r.all[2])
				}
				launch(r.all[2])
				token := harness.Token(t, r.all[2], `renamed from "before" to "after"`)
				if plan := harness.Plan(r.all[2]); strings.Contains(plan, "Recommended") {
					t.Errorf("only the operator knows whether this is a copy:\n%s", plan)
				}
				for _, p := range []*nodetest.Process{r.all[2], r.all[1], r.all[0]} {
					harness.Recover(token, p)
					r.awaitKeys(r.all, "early")
				}
				r.write("later")
				harness.Recover("", r.all...)
				r.awaitKeys(r.all, "early", "later")
				harness.SetArchived(t, r.all[0], "archived")
				if now := r.all[0].RaftField("cluster"); now != cluster {
					t.Errorf("cluster %s has become %s", cluster, now)
				}
			})
		})
	}
}

func TestRenamedSurvivorIsRecovered(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--archive", filepath.Join(t.TempDir(), "archive"), "--installation", "before")
		for _, p := range r.all {
			p.Kill()
			p.Args = append(p.Args, "--installation", "after")
		}
		survivor := r.all[2]
		launchEmpty(r.all[:2]...)
		launch(survivor)
		harness.Recover(harness.Token(t, survivor, "renamed from"), survivor)
		harness.Recover(harness.Token(t, survivor, "Recommended"), r.all...)
		r.awaitKeys(r.all, "early")
		harness.SetArchived(t, survivor, "later")
	})
}

// The original has no name, so only the choice keeps the copy out of its archive.
func TestRecoveredCopyStaysSeparate(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		original := startWith(t, 3, "--archive", archive)
		copied := original.clone("--archive", archive, "--installation", "staging")
		launch(copied.all...)
		harness.Recover(harness.Token(t, copied.all[0], "a separate cluster"), copied.all...)
		copied.awaitKeys(copied.all, "early")
		harness.SetArchived(t, original.all[0], "later")
		copied.all[1].Kill()
		copied.all[2].Kill()
		harness.Recover(harness.Token(t, copied.all[0], keeps(copied.all[0])), copied.all...)
		copied.awaitKeys(copied.all, "early")
		harness.AwaitArchiveInfo(t, copied.all[0], "archive_state:refused")
	})
}

// The clones take a write behind a firewall, and keep dialling while their originals restart.
func TestCloneCannotHaltThroughRaftPort(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		original := startWith(t, 3)
		clones := original.clone().all[:2]
		original.write("order")
		for _, clone := range clones {
			for _, p := range original.all {
				clone.LinkTo(p).Cut()
			}
		}
		copied := &rollback{t: t, all: clones}
		launch(clones...)
		copied.awaitKeys(clones, "early")
		copied.write("staged")
		scenario.Network().Heal()
		copied.awaitHalt(clones...)
		for _, p := range original.all {
			p.Kill()
			time.Sleep(5 * time.Second)
			launch(p)
			original.awaitKeys(original.all, "early", "order")
		}
		original.mustNotHaveHalted()
	})
}

func TestMovedWitnessRaisesAlarm(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--self-heal")
		launch(r.old...)
		r.awaitKeys(r.old, "early")
		r.write("new")
		moved := harness.CopyOf(t, &harness.Node{Process: r.witnesses[0]}).Process
		moved.Args = append(moved.Args, "--raft-advertise", harness.RaftAddr(moved))
		launch(moved)
		r.awaitHalt(moved)
		old := &harness.Node{Process: r.old[0]}
		old.AwaitReply("history-conflict,level=critical", "INFO", "alarms")
		r.awaitKeys(r.old, "early", "new")
		r.all[2] = moved
		harness.Recover(harness.Token(t, r.old[0], keeps(moved)), r.all...)
		r.awaitKeys(r.all, "early", "lost")
	})
}

func TestCloneCannotHaltThroughArchive(t *testing.T) {
	notice := map[string]func(r *rollback){
		"at the next write": func(r *rollback) { r.write("early") },
		"at shutdown":       func(r *rollback) { r.all[0].Stop() },
	}
	for _, size := range []int{1, 3} {
		for when, next := range notice {
			t.Run(fmt.Sprint(size, " ", when), func(t *testing.T) {
				scenario.Simulate(t, func(t *testing.T) {
					archive := filepath.Join(t.TempDir(), "archive")
					original := startWith(t, size, "--archive", archive)
					copied := original.clone("--archive", archive)
					for _, clone := range copied.all {
						for _, p := range original.all {
							clone.LinkTo(p).Cut()
						}
					}
					launch(copied.all...)
					copied.awaitKeys(copied.all, "early")
					copied.write("staged")
					for _, clone := range copied.all {
						clone.Kill()
					}
					next(original)
					launch(original.all...)
					original.awaitKeys(original.all, "early")
					harness.AwaitArchiveInfo(t, original.all[0], "archive_state:refused")
					original.mustNotHaveHalted()
					harness.Recover(harness.Token(t, original.all[0], "Keep the serving cluster"), original.all...)
					original.awaitKeys(original.all, "early")
					harness.SetArchived(t, original.all[0], "later")
				})
			})
		}
	}
}

// An empty node has the archive of a cluster that it cannot reach, and that keeps writing.
func TestTokenSparesUnreachableOriginal(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		original := startWith(t, 1, "--archive", archive)
		copied := harness.NewMember(t, 1).Process
		copied.Args = append(copied.Args, "--archive", archive)
		copied.LinkTo(original.all[0]).Cut()
		launchWaiting(t, copied)
		original.all[0].Kill()
		token := harness.Token(t, copied, "Keep timeline", "--at", passMoment())
		launch(original.all...)
		original.awaitKeys(original.all, "early")
		harness.SetArchived(t, original.all[0], "later")
		harness.Recover(token, copied)
		awaitReason(t, copied, "the token does not give up")
		harness.SetArchived(t, original.all[0], "last")
	})
}
