//go:build e2e

package recovery_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// mustNotServe checks that no node answers a read, although they have had time for several elections.
func mustNotServe(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	time.Sleep(20 * time.Second)
	for _, p := range nodes {
		if got, err := p.Do("EXISTS", "early"); err == nil {
			t.Fatalf("node %d answers %v", p.ID, got)
		}
	}
}

func TestEmptyMajorityWaitsForSurvivor(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := startWith(t, 3)
		empty, survivor := r.all[:2], r.all[2]
		survivor.Kill()
		launchEmpty(empty...)
		for _, p := range empty {
			awaitInLog(t, p, "It waits for node 3 at "+harness.RaftAddr(survivor))
		}
		mustNotServe(t, empty...)
		launch(survivor)
		harness.Recover(harness.Token(t, survivor, keeps(survivor)+".*Recommended"), r.all...)
		r.awaitKeys(r.all, "early")
	})
}

func startLone(t *testing.T, id int, flags ...string) *nodetest.Process {
	p := harness.NewNode(t, id, append(flags, "--raft-listen", ports.Cluster.Free(t))...).Process
	p.Start()
	return p
}

// growFrom returns a cluster with the key "early" that began with one node, whose settings name no peer.
func growFrom(t *testing.T, first *nodetest.Process) *rollback {
	r := &rollback{t: t, all: []*nodetest.Process{first}}
	for id := 2; id <= 3; id++ {
		r.all = append(r.all, startLone(t, id, "--join", first.Addr))
	}
	for _, p := range r.all {
		(&harness.Node{Process: p}).AwaitVoters(1, 2, 3)
	}
	r.write("early")
	return r
}

func TestFirstNodeThatStartedOverHalts(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		first := startLone(t, 1)
		r := growFrom(t, first)
		for _, p := range r.all {
			p.Kill()
		}
		launchEmpty(first)
		harness.AwaitKeyCount(t, first, 0, "early")
		r.write("new")
		launch(r.all[1:]...)
		r.awaitHalt(first)
		r.awaitKeys(r.all[1:], "early")
		harness.Recover(harness.Token(t, first, "Keep the serving cluster.*Gives up.*Restart only"), first)
		r.awaitKeys(r.all, "early")
	})
}

// The only caller has built its cluster from a token.
func TestRecoveredCallerHaltsFirstNode(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		first := startLone(t, 1)
		r := growFrom(t, first)
		builder := r.all[1]
		harness.AwaitKeyCount(t, builder, 1, "early")
		first.Kill()
		r.all[2].Kill()
		harness.Recover(harness.Token(t, builder, keeps(builder)), r.all...)
		r.awaitKeys(r.all, "early")
		leader := &harness.Node{Process: builder}
		leader.AwaitVoters(slices.Collect(maps.Keys(leader.Roster()))...)
		for _, p := range r.all {
			p.Kill()
		}
		first.DropVolume()
		harness.Recover("", first)
		harness.AwaitKeyCount(t, first, 0, "early")
		launch(builder)
		r.awaitHalt(first)
	})
}

// A cluster keeps dialling the address of a dead member, at which a sole voter now runs.
func TestCallerSparesUnrelatedSoleVoter(t *testing.T) {
	for name, c := range map[string]struct {
		isOlder bool
		env     []string
	}{
		"older":              {isOlder: true},
		"other installation": {env: []string{"REDOUBT_INSTALLATION=production"}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				first := startLone(t, 1)
				first.MustDo("SET", "production", "1")
				first.Kill()
				production := first.SnapshotVolume()
				first.DropVolume()
				first.Start()
				callers := growFrom(t, first).all[1:]
				for _, p := range append(callers, first) {
					p.Kill()
				}
				first.DropVolume()
				if c.isOlder {
					first.RestoreVolume(production)
				}
				first.Env = append(first.Env, c.env...)
				first.Start()
				harness.AwaitKeyCount(t, first, 0, "early")
				launch(callers...)
				awaitInLog(t, callers[0], "peer belongs to another cluster")
				time.Sleep(20 * time.Second)
				first.MustDo("SET", "production", "2")
			})
		})
	}
}

// replaceElsewhere recovers the archive of a stopped node at another address, and writes the key "new" there.
func replaceElsewhere(t *testing.T, archive string) *nodetest.Process {
	p := harness.NewNode(t, 1, "--archive", archive, "--raft-listen", ports.Cluster.Free(t)).Process
	p.Launch()
	harness.Recover(harness.Token(t, p, "of the archive"), p)
	harness.AwaitKeyCount(t, p, 1, "early")
	harness.SetArchived(t, p, "new")
	return p
}

// discardTimeline deletes a timeline as the manual says.
func discardTimeline(t *testing.T, archive, cluster string) {
	manifests, _ := filepath.Glob(filepath.Join(archive, "lines", cluster+".*"))
	if len(manifests) == 0 {
		t.Fatalf("%s has no timeline %s", archive, cluster)
	}
	for _, path := range append(manifests, filepath.Join(archive, cluster)) {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReplacedClusterWaitsAtItsStart(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		r := startWith(t, 3, "--archive", archive)
		harness.SetArchived(t, r.all[0], "early")
		replaced := r.all[0].RaftField("cluster")
		for _, p := range r.all {
			p.Kill()
		}
		replaceElsewhere(t, archive).Kill()
		launch(r.all...)
		for _, p := range r.all {
			awaitInLog(t, p, "the archive shows that another cluster has replaced")
		}
		mustNotServe(t, r.all...)

		for _, p := range r.all {
			p.Kill()
		}
		discardTimeline(t, archive, replaced)
		launch(r.all...)
		mustNotServe(t, r.all...)

		harness.Recover(harness.Token(t, r.all[0], keeps(r.all[0])+".*Gives up"), r.all...)
		r.awaitKeys(r.all, "early")
	})
}

func TestReplacedDirectoryReturnsToWaitingNode(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		p := startWith(t, 1, "--archive", archive).all[0]
		harness.SetArchived(t, p, "early")
		p.Kill()
		replaceElsewhere(t, archive).Kill()
		replaced := p.SnapshotVolume()
		launchWaiting(t, p)
		if err := os.CopyFS(p.Dir, os.DirFS(replaced)); err != nil {
			t.Fatal(err)
		}
		awaitInLog(t, p, "the archive shows that another cluster has replaced")
		mustNotServe(t, p)
	})
}

// A drill has taken over the archive while production was unreachable.
func TestSuccessorSparesClusterThatWroteLater(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		r := startWith(t, 3, "--archive", archive)
		harness.SetArchived(t, r.all[0], "early")
		for _, p := range r.all {
			p.Kill()
			p.Machine().SetArchiveDown(true)
		}
		replaceElsewhere(t, archive).Kill()
		launch(r.all...)
		r.awaitKeys(r.all, "early")
		r.write("later")
		for _, p := range r.all {
			p.Kill()
			p.Machine().SetArchiveDown(false)
		}
		launch(r.all...)
		r.awaitKeys(r.all, "early", "later")
	})
}

func TestDrillLeavesArchiveToProduction(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		r := startWith(t, 3, "--archive", archive)
		harness.SetArchived(t, r.all[0], "early")
		drill := harness.NewNode(t, 1, "--archive", archive, "--installation=drill", "--archive-new-line").Process
		if out, err := harness.Run("restore", "--from", archive, "--data-dir", drill.Dir); err != nil {
			t.Fatal(out)
		}
		drill.Start()
		harness.SetArchived(t, drill, "drill")
		drill.Kill()
		time.Sleep(time.Minute)
		harness.SetArchived(t, r.all[0], "later")
		own := r.all[0].RaftField("cluster")
		launchWaiting(t, r.all...)
		harness.Recover(harness.Token(t, r.all[0], "Keep timeline "+own), r.all...)
		r.awaitKeys(r.all, "early", "later")
		harness.SetArchived(t, r.all[0], "recovered")
	})
}

func TestReplacedNodeJoinsSuccessorElsewhere(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		r := startWith(t, 3, "--archive", archive)
		harness.SetArchived(t, r.all[0], "early")
		for _, p := range r.all {
			p.Kill()
		}
		successor := replaceElsewhere(t, archive)
		old := r.all[2]
		old.Launch()
		token := harness.Token(t, old, "Keep the serving cluster.*replace its --cluster and --id with --join")
		old.Kill()
		for _, flag := range []string{"--cluster", "--id"} {
			i := slices.Index(old.Args, flag)
			old.Args = slices.Delete(old.Args, i, i+2)
		}
		old.Args = append(old.Args, "--join", successor.Addr)
		harness.Recover(token, old)
		harness.AwaitKeyCount(t, old, 2, "early", "new")
	})
}
