//go:build e2e

package recovery_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// rollback is a stopped cluster. All nodes have the key "early", and only the witnesses have the key "lost".
type rollback struct {
	t                   *testing.T
	all, old, witnesses []*nodetest.Process
	newest              []string // the volumes that the old nodes had before the rollback
}

// rollBack returns the first nodes of a cluster to snapshots. meanwhile runs before the write that they lose.
func rollBack(t *testing.T, size, old int, meanwhile func(*nodetest.Cluster), flags ...string) *rollback {
	t.Helper()
	c := nodetest.NewCluster(t, "", ports.Cluster, size, flags...)
	c.Start()
	c.AwaitCaughtUp()
	r := &rollback{t: t, all: c.Nodes, old: c.Nodes[:old], witnesses: c.Nodes[old:]}
	r.write("early")
	var snapshots []string
	for _, p := range r.old {
		snapshots = append(snapshots, p.SnapshotVolume())
	}
	if meanwhile != nil {
		meanwhile(c)
	}
	r.write("lost")
	c.Kill()
	for i, p := range r.old {
		r.newest = append(r.newest, p.SnapshotVolume())
		p.RestoreVolume(snapshots[i])
	}
	return r
}

// write sets a key, and lets all nodes and the archive learn that it is durable.
func (r *rollback) write(key string) {
	r.all[0].MustDo("SET", key, "1")
	time.Sleep(5 * time.Second)
}

func launch(nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
		p.Launch()
	}
}

// fork lets the old nodes acknowledge the key "new" before the witnesses return.
func (r *rollback) fork() {
	launch(r.old...)
	r.awaitKeys(r.old, "early")
	r.write("new")
	launch(r.witnesses...)
}

// awaitKeys waits until the nodes serve exactly these keys.
func (r *rollback) awaitKeys(nodes []*nodetest.Process, keys ...string) {
	r.t.Helper()
	for _, p := range nodes {
		harness.AwaitKeyCount(r.t, p, len(keys), keys...)
		if size := p.MustDo("DBSIZE"); fmt.Sprint(size) != fmt.Sprint(len(keys)) {
			r.t.Fatalf("node %d has %v keys, want only %v", p.ID, size, keys)
		}
	}
}

func (r *rollback) awaitHalt(nodes ...*nodetest.Process) {
	r.t.Helper()
	for _, p := range nodes {
		for _, call := range [][]string{{"GET", "early"}, {"SET", "refused", "1"}, {"EVAL", "return 1", "0"}} {
			nodetest.Eventually(r.t, fmt.Sprintf("node %d refuses %v", p.ID, call), func() bool {
				_, err := p.Do(call...)
				return err != nil && strings.HasPrefix(err.Error(), "CLUSTERDOWN The cluster is halted")
			})
		}
		if _, err := os.Stat(filepath.Join(p.Dir, "set-aside")); err == nil {
			r.t.Fatalf("node %d has set its data aside", p.ID)
		}
	}
}

// acceptLoss follows the advice of the status: it keeps the old nodes' data, and restarts the nodes that run.
func (r *rollback) acceptLoss() {
	r.t.Helper()
	nodetest.Eventually(r.t, "the status fails, and names a loss", func() bool {
		out, err := harness.Run("status", "--addr", r.old[0].Addr)
		return err != nil && regexp.MustCompile(`\(loss \w+\).*recover --plan`).MatchString(out)
	})
	running := slices.DeleteFunc(slices.Clone(r.all), func(p *nodetest.Process) bool { return !p.Running() })
	harness.Recover(harness.Token(r.t, r.old[0], keeps(r.old[0])), running...)
}

func (r *rollback) mustNotHaveHalted() {
	r.t.Helper()
	for _, p := range r.all {
		if strings.Contains(p.Output(), "HALTED") {
			r.t.Fatalf("node %d has halted", p.ID)
		}
	}
}

// lostHistories are the events, besides a write, that a rollback undoes.
var lostHistories = map[string]func(*nodetest.Cluster){
	"one term": nil,
	"restarts": func(c *nodetest.Cluster) {
		c.Kill()
		c.Start()
		c.AwaitCaughtUp()
	},
	"a new witness": func(c *nodetest.Cluster) {
		last := c.Nodes[len(c.Nodes)-1]
		last.DropVolume()
		last.Start()
		last.AwaitCaughtUp()
	},
	"everysec": func(c *nodetest.Cluster) { c.Leader().MustDo("CONFIG", "SET", "appendfsync", "everysec") },
}

func TestWitnessHaltsTheCluster(t *testing.T) {
	choices := map[string]func(r *rollback){
		"plan without a witness": func(r *rollback) {
			unseen := r.witnesses[0]
			unseen.Kill()
			r.acceptLoss()
			r.awaitKeys(r.old, "early", "new")
			launch(unseen)
			if len(r.witnesses) == 1 { // no other node has shown the lost write to the plan
				awaitInLog(r.t, unseen, "holds writes that the cluster of")
				harness.Recover(harness.Token(r.t, r.old[0], "Restart only"), unseen)
			}
			r.awaitKeys(r.all, "early", "new")
			for _, p := range r.witnesses {
				onlySetAside(r.t, p)
			}
		},
	}
	for side, key := range []string{"new", "lost"} {
		choices["plan for "+key] = func(r *rollback) {
			kept := [][]*nodetest.Process{r.old, r.witnesses}[side][0]
			harness.Recover(harness.Token(r.t, r.old[0], keeps(kept)), r.all...)
			r.awaitKeys(r.all, "early", key)
		}
	}
	for name, meanwhile := range lostHistories {
		for choice, choose := range choices {
			for _, size := range []int{3, 5} {
				t.Run(fmt.Sprintf("%s/%s/%d", name, choice, size), func(t *testing.T) {
					scenario.Run(t, func(t *testing.T) {
						r := rollBack(t, size, size/2+1, meanwhile, "--self-heal")
						r.fork()
						r.awaitHalt(r.all...)
						choose(r)
					})
				})
			}
		}
	}
}

func TestHaltSurvivesRestarts(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--self-heal", "--reads", "local")
		r.fork()
		r.awaitHalt(r.all...)
		for _, p := range r.all {
			p.Kill()
		}
		for _, p := range r.all {
			p.Start()
			if reply, err := p.Do("GET", "early"); err == nil {
				t.Fatalf("node %d alone answers %v", p.ID, reply)
			}
			r.awaitHalt(p)
			backup := filepath.Join(t.TempDir(), "backup")
			harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup)
			p.Kill()
			own := map[bool]string{true: "lost", false: "new"}[p == r.witnesses[0]]
			r.awaitKeys([]*nodetest.Process{harness.StartRestored(t, "--from", backup).Process}, "early", own)
		}

		r.witnesses[0].DropVolume()
		launch(r.all...)
		awaitInLog(t, r.witnesses[0], "The history has forked")
		r.awaitHalt(r.old...)
		harness.WantRefusal(t, "redoubt recover --plan")(r.old[0].Do("RAFT", "ACCEPT-LOSS", "1234"))
		r.acceptLoss()
		r.awaitKeys(r.all, "early", "new")
	})
}

func TestHaltFreezesTheLogAndTheArchive(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--self-heal")
		archive := filepath.Join(t.TempDir(), "archive")
		for _, p := range r.old {
			p.Args = append(p.Args, "--archive", archive)
		}
		launch(r.old...)
		r.awaitKeys(r.old, "early")
		r.write("new")
		for _, p := range r.old {
			p.Machine().SetArchiveDown(true)
		}
		r.old[0].MustDo("SET", "unshipped", "1", "EX", "20")
		launch(r.witnesses...)
		r.awaitHalt(r.all...)
		time.Sleep(5 * time.Second)
		extent := func() string {
			segments, _ := filepath.Glob(filepath.Join(archive, "*", "log", "*", "*"))
			return fmt.Sprintf("entries %s to %s, %d segments",
				r.old[0].RaftField("first"), r.old[0].RaftField("last"), len(segments))
		}
		before := extent()
		for _, p := range r.old {
			p.Machine().SetArchiveDown(false)
		}
		time.Sleep(30 * time.Second)
		r.old[0].MustDo("RAFT", "SNAPSHOT")
		if after := extent(); after != before {
			t.Fatalf("the halt began with %s, and ended with %s", before, after)
		}
		r.acceptLoss()
		r.awaitKeys(r.all, "early", "new")
		harness.SetArchived(t, r.old[0], "archived")
	})
}

func TestRightVolumesEndTheHalt(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--self-heal")
		launch(r.old...)
		r.awaitKeys(r.old, "early")
		launch(r.witnesses...)
		r.awaitHalt(r.all...)
		for i, p := range r.old {
			p.RestoreVolume(r.newest[i])
		}
		launch(r.old...)
		r.awaitKeys(r.all, "early", "lost")
	})
}

func TestOldCopiesElectTheWitnessThatTheyReach(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--self-heal")
		r.witnesses[0].Args = append(r.witnesses[0].Args, "--election-timeout", "4s")
		r.witnesses[0].Start()
		launch(r.old...)
		r.awaitKeys(r.all, "early", "lost")
		r.mustNotHaveHalted()
	})
}

func TestLearnerIsAWitness(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, func(c *nodetest.Cluster) { c.Leader().MustDo("RAFT", "DEMOTE", "3") }, "--self-heal")
		r.witnesses[0].Start()
		launch(r.old...)
		r.awaitHalt(r.all...)
		r.acceptLoss()
		r.awaitKeys(r.all, "early")
	})
}

func TestArchiveHaltsTheCluster(t *testing.T) {
	choices := map[string]func(r *rollback){
		"rewind": func(r *rollback) {
			rewind(r.t, passMoment(), r.all...)
			r.awaitKeys(r.all, "early", "lost")
		},
		"plan": func(r *rollback) {
			harness.Recover(harness.Token(r.t, r.all[0], "Keep timeline.*Recommended"), r.all...)
			r.awaitKeys(r.all, "early", "lost")
		},
		"accept": func(r *rollback) {
			r.acceptLoss()
			r.awaitKeys(r.all, "early")
			harness.SetArchived(r.t, r.all[0], "archived")
		},
	}
	for choice, choose := range choices {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/%d", choice, size), func(t *testing.T) {
				scenario.Run(t, func(t *testing.T) {
					archive := filepath.Join(t.TempDir(), "archive")
					r := rollBack(t, size, size, nil, "--self-heal", "--archive", archive)
					launch(r.all...)
					r.awaitHalt(r.all...)
					choose(r)
				})
			})
		}
	}
}

// mustSpareArchive checks that a cluster which serves does not write to the archive of the lost history, even from
// nodes whose logs begin after its end.
func (r *rollback) mustSpareArchive(archive string) {
	r.t.Helper()
	for range 20 {
		r.all[0].MustDo("INCR", "new")
	}
	harness.AwaitArchiveInfo(r.t, r.all[0], "archive_state:refused")
	if len(r.all) > 1 {
		r.all[2].DropVolume()
		r.all[2].Start()
		awaitInLog(r.t, r.all[2], "nothing is archived")
	}
	r.write("new")
	r.awaitKeys([]*nodetest.Process{harness.StartRestored(r.t, "--from", archive).Process}, "early", "lost")
}

func TestEvidenceComesAfterNewWrites(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := rollBack(t, 3, 3, nil, "--self-heal", "--archive", filepath.Join(t.TempDir(), "archive"))
		for _, p := range r.all {
			p.Machine().SetArchiveDown(true)
		}
		r.fork()
		r.all[2].Machine().SetArchiveDown(false)
		r.awaitHalt(r.all...)
		harness.Token(t, r.all[2], `Keep timeline.*Gives up the writes after`)
	})
}

func TestHaltReportsUnsyncedWrites(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := rollBack(t, 3, 2, nil, "--appendfsync", "everysec")
		launch(r.old...)
		r.awaitKeys(r.old, "early")
		time.Sleep(5 * time.Second)
		r.old[0].MustDo("SET", "new", "1")
		launch(r.witnesses...)
		r.awaitHalt(r.all...)
		harness.Token(t, r.old[0], keeps(r.witnesses[0])+`.*Gives up the .*writes after`)
	})
}

func TestHaltCountsTheLostCommands(t *testing.T) {
	const want = "The lost commands are: 2 INCR, 1 SET, 1 new read-only script."
	meanwhile := func(c *nodetest.Cluster) {
		c.Leader().MustDo("EVAL", "return 1", "0")
		c.Leader().MustDo("incr", "n")
		c.Leader().MustDo("INCR", "n")
	}
	t.Run("witness", func(t *testing.T) {
		scenario.Simulate(t, func(t *testing.T) {
			r := rollBack(t, 3, 2, meanwhile)
			r.fork()
			awaitInLog(t, r.witnesses[0], want)
		})
	})
	t.Run("archive", func(t *testing.T) {
		scenario.Simulate(t, func(t *testing.T) {
			r := rollBack(t, 1, 1, meanwhile, "--archive", filepath.Join(t.TempDir(), "archive"))
			launch(r.all...)
			awaitInLog(t, r.all[0], want)
			out, _ := harness.Run("status", "--addr", r.all[0].Addr)
			harness.MustContain(t, out, want)
		})
	})
}

// A node reads only the start of a long loss, and a witness may have truncated its log.
func TestHaltCountsPartOfALargeLoss(t *testing.T) {
	const writes = 3
	meanwhile := func(c *nodetest.Cluster) {
		value := make([]byte, 5<<20)
		for range writes {
			_, _ = rand.Read(value) // never fails
			c.Leader().MustDo("APPEND", "large", string(value))
			time.Sleep(2 * time.Second) // one archive segment each
		}
	}
	awaitPartialCount := func(t *testing.T, p *nodetest.Process) {
		awaitInLog(t, p, "The lost commands are: at least ")
		if strings.Contains(p.LastOutput(), fmt.Sprint(writes, " APPEND")) {
			t.Errorf("node %d has read the whole loss", p.ID)
		}
	}
	for name, snapshotBytes := range map[string]string{"whole log": "1gb", "truncated log": "1mb"} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				r := rollBack(t, 3, 2, meanwhile, "--snapshot-log-bytes", snapshotBytes)
				r.fork()
				awaitPartialCount(t, r.witnesses[0])
			})
		})
	}
	t.Run("archive", func(t *testing.T) {
		scenario.Simulate(t, func(t *testing.T) {
			r := rollBack(t, 1, 1, meanwhile, "--archive", filepath.Join(t.TempDir(), "archive"))
			launch(r.all...)
			awaitPartialCount(t, r.all[0])
		})
	})
}

func TestHaltRetriesReadingTheArchive(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := rollBack(t, 1, 1, nil, "--archive", filepath.Join(t.TempDir(), "archive"))
		p := r.all[0]
		launch(p)
		awaitInLog(t, p, "The history has forked")
		p.Machine().SetArchiveDown(true) // the node reads the commands at its next tick
		awaitInLog(t, p, "failed to read the lost commands")
		p.Machine().SetArchiveDown(false)
		awaitInLog(t, p, "The lost commands are: 1 SET.")
	})
}

func TestRollbackWithoutWritesHaltsNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--self-heal", "--archive", filepath.Join(t.TempDir(), "a"))
		c.Start()
		r := &rollback{t: t, all: c.Nodes, old: c.Nodes[:2], witnesses: c.Nodes[2:]}
		c.Leader().MustDo("SET", "expires", "1", "EX", "8")
		r.write("early")
		snapshots := []string{r.old[0].SnapshotVolume(), r.old[1].SnapshotVolume()}
		lostHistories["restarts"](c)
		time.Sleep(5 * time.Second) // the key expires
		r.awaitKeys(r.all, "early")
		lostHistories["a new witness"](c)
		time.Sleep(5 * time.Second)
		c.Kill()
		for i, p := range r.old {
			p.RestoreVolume(snapshots[i])
		}
		r.fork()
		r.awaitKeys(r.all, "early", "new")
		r.mustNotHaveHalted()
	})
}

func TestAcceptedDamageHaltsNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t, "--archive", filepath.Join(t.TempDir(), "archive"))
		harness.SetArchived(t, p.Process, "early")
		harness.SetArchived(t, p.Process, "to be damaged") // damageLog hits the first entry with these words
		damageLog(t, p)
		for _, accept := range []string{"yes", "no"} {
			p.Env = append(p.Env, "REDOUBT_ACCEPT_LOSS="+accept)
			launch(p.Process)
			harness.AwaitArchiveInfo(t, p.Process, "archive_state:refused")
			r := &rollback{t: t, all: []*nodetest.Process{p.Process}}
			r.write("new")
			r.awaitKeys(r.all, "early", "new")
			r.mustNotHaveHalted()
		}
	})
}

func TestLeftoverAcceptLossCoversNoRollback(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := rollBack(t, 1, 1, nil, "--accept-loss", "--archive", filepath.Join(t.TempDir(), "archive"))
		launch(r.all...)
		r.awaitHalt(r.all...)
	})
}

func TestOldCopyOfTheArchiveHaltsNothing(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		c := nodetest.NewCluster(t, "", ports.Cluster, 3, "--archive", archive)
		c.Start()
		r := &rollback{t: t, all: c.Nodes}
		r.write("early")
		err := os.CopyFS(archive+".old", os.DirFS(archive))
		c.Leader().MustDo("RAFT", "TRANSFER")
		r.write("new")
		if err := errors.Join(err, os.RemoveAll(archive), os.Rename(archive+".old", archive)); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			r.write("new")
		}
		r.mustNotHaveHalted()
		harness.AwaitArchiveInfo(t, c.Leader(), "archive_state:shipping")
	})
}

func TestLongAbsenceHaltsNothing(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Cluster, 3)
		c.Start()
		r := &rollback{t: t, all: c.Nodes}
		r.write("early")
		away := c.Followers()[0]
		away.Kill()
		for range history.EpochsMax + 1 {
			time.Sleep(time.Second)
			c.Leader().MustDo("RAFT", "TRANSFER")
		}
		launch(away)
		awaitInLog(t, away, "history-unverified")
		r.awaitKeys(r.all, "early")
		r.mustNotHaveHalted()
	})
}

func TestCopiesFromBeforeARestore(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		restore := func(c *nodetest.Cluster) {
			rewind(t, passMoment(), c.Nodes...)
			harness.AwaitKeyCount(t, c.Nodes[0], 1, "early")
		}
		archive := filepath.Join(t.TempDir(), "archive")
		r := rollBack(t, 3, 3, restore, "--self-heal", "--archive", archive)
		launch(r.all...)
		awaitInLog(t, r.all[0], "the token does not give up")
		harness.Recover("", r.all...)
		awaitInLog(t, r.all[0], "the archive shows that another cluster has replaced")
		duringOutage(t, r.all, []string{archive}, func() {
			launch(r.all...)
			r.awaitKeys(r.all, "early")
			r.write("during the outage")
		})
		launch(r.all...)
		harness.AwaitKeyCount(t, r.all[0], 1, "during the outage")
		harness.SetArchived(t, r.all[0], "on the old volumes") // the archive now has two heads
		harness.Token(t, r.all[0], "Keep the serving cluster.*Gives up the writes after")
		harness.Recover(harness.Token(t, r.all[0], "Keep timeline.*including any made until"), r.all...)
		r.awaitKeys(r.all, "early", "lost")
		harness.SetArchived(t, r.all[0], "later")
		rewind(t, passMoment(), r.all...) // one head is left
		r.awaitKeys(r.all, "early", "lost", "later")
	})
}

func TestRollbackBeforeVersion5(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		r := rollBack(t, 5, 4, nil, "--self-heal", "--max-cluster-version=4", "--archive", archive)
		r.fork()
		witness := r.witnesses[0]
		awaitInLog(t, witness, "follows no leader")
		launch(witness)
		witness.AwaitAnswer()
		launch(r.old...)
		r.awaitKeys(r.old, "early", "new")
		r.mustSpareArchive(archive)
		r.mustNotHaveHalted()
		harness.MustContain(t, fmt.Sprint(witness.MustDo("INFO", "alarms")), "history-conflict")

		witness.Kill()
		alone := harness.StartRestored(t, "--from", witness.Dir)
		r.awaitKeys([]*nodetest.Process{alone.Process}, "early", "lost")
	})
}
