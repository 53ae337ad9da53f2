//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"redoubt/internal/cluster/history"
	"redoubt/raftnode/raftlog"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// startWith starts a cluster that has the key "early".
func startWith(t *testing.T, size int, flags ...string) *rollback {
	c := nodetest.NewCluster(t, "", ports.Cluster, size, flags...)
	c.Start()
	c.AwaitCaughtUp()
	r := &rollback{t: t, all: c.Nodes}
	r.write("early")
	return r
}

func launchEmpty(nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
		p.DropVolume()
	}
	launch(nodes...)
}

func keeps(p *nodetest.Process) string {
	return "Keep [^\n]*" + harness.RaftAddr(p) + "[^\n]*Last write"
}

func mustKeepDirectories(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		if _, err := os.Stat(filepath.Join(p.Dir, "set-aside")); err == nil {
			t.Fatalf("node %d has set its data aside", p.ID)
		}
	}
}

func TestPlanOfHealthyCluster(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--archive", filepath.Join(t.TempDir(), "archive"))
		harness.MustContain(t, harness.Plan(r.all[0]), "Nothing needs to be recovered", "of the archive")
		out, _ := harness.Run("recover", "--plan", "--addr", r.all[0].Addr)
		harness.MustContain(t, out, "add --archive")
		harness.MustContain(t, harness.Plan(r.all[0], "--at", "2001-01-01T00:00:00Z"), "does not go back")
		harness.MustContain(t, harness.Plan(r.all[0], "--at", "2101-01-01T00:00:00Z"), "in the future")
		harness.MustContain(t, harness.Plan(r.all[0], "--from", r.all[0].Dir+"/NODE"), "--from: ")
		harness.Recover("r1-mistyped", r.all[0])
		if r.all[0].AwaitExit(nodetest.Patience) == 0 || !strings.Contains(r.all[0].LastOutput(), "copy it whole") {
			t.Errorf("a mistyped token: %s", r.all[0].LastOutput())
		}
	})
}

func TestPlanRightAfterLossOfMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		r.all[1].Kill()
		r.all[2].Kill()
		if out := harness.Plan(r.all[0]); strings.Contains(out, "Nothing needs") {
			t.Error(out)
		}
	})
}

func TestPlanAsksForClientPassword(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := startWith(t, 1).all[0]
		p.MustDo("CONFIG", "SET", "requirepass", "right")
		for _, args := range [][]string{nil, {"--password", "wrong"}} {
			out, _ := harness.Run(append([]string{"recover", "--plan", "--addr", p.Addr}, args...)...)
			harness.MustContain(t, out, " --password-file")
		}
		out, _ := harness.Run("recover", "--plan", "--addr", p.Addr, "--password", "right")
		harness.MustContain(t, out, "Nothing needs to be recovered")
	})
}

func TestPlanAsksForClusterSecret(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		secretFile := func(text string) string {
			path := filepath.Join(t.TempDir(), "secret")
			if err := os.WriteFile(path, []byte(strings.Repeat(text, 8)), 0o600); err != nil {
				t.Fatal(err)
			}
			return "--cluster-secret-file=" + path
		}
		r := startWith(t, 3, secretFile("right"))
		wrong := secretFile("wrong")
		for _, args := range [][]string{nil, {wrong}} {
			out, _ := harness.Run(append([]string{"recover", "--plan", "--addr", r.all[0].Addr}, args...)...)
			harness.MustContain(t, out, "pass its cluster secret")
		}

		odd := r.all[2]
		odd.Args = append(odd.Args, wrong, "--self-heal")
		launchEmpty(odd)
		awaitInLog(t, odd, "waiting to start")
		harness.MustContain(t, harness.Plan(odd), "the node at ", "this node's --cluster-secret-file")
	})
}

func TestTokenRecoversLostMajority(t *testing.T) {
	for _, flag := range []string{"--self-heal=yes", "--self-heal=no", "--max-cluster-version=4"} {
		t.Run(flag, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				r := startWith(t, 3, flag)
				launchEmpty(r.all[:2]...)
				harness.Recover(harness.Token(t, r.all[2], "Recommended"), r.all...)
				r.awaitKeys(r.all, "early")
				r.write("later")
				launch(r.all...)
				r.awaitKeys(r.all, "early", "later")
			})
		})
	}
}

// Nodes that have only joined have no list of initial members, and the first has no flag that leads to the others.
func TestTokenWithoutInitialMembers(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		first := harness.NewMember(t, 1).Process
		second := harness.NewMember(t, 2, first.Addr).Process
		third := harness.NewMember(t, 3, first.Addr).Process
		r := &rollback{t: t, all: []*nodetest.Process{first, second, third}}
		for _, p := range r.all {
			p.Start()
			p.AwaitCaughtUp()
		}
		r.write("early")
		for _, p := range []*nodetest.Process{first, third} {
			p.Kill()
			p.DropVolume()
		}
		harness.Recover(harness.Token(t, second, "Recommended"), r.all...)
		r.awaitKeys(r.all, "early")
	})
}

// The cluster regains its majority between the plan and the restart.
func TestStaleTokenDiscardsNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		r.all[0].Kill()
		r.all[1].Kill()
		token := harness.Token(t, r.all[2], "Recommended")
		r.all[2].Kill()
		launch(r.all[:2]...)
		r.awaitKeys(r.all[:2], "early")
		r.write("unnamed")
		harness.Recover(token, r.all[:2]...) // first, because the builder need not wait for them
		awaitInLog(t, r.all[0], "has yet to start")
		harness.Recover(token, r.all[2])
		awaitInLog(t, r.all[2], "the token does not give up")
		mustKeepDirectories(t, r.all...)
		harness.Recover("", r.all...)
		r.awaitKeys(r.all, "early", "unnamed")
	})
}

func TestElectionLeavesTokenValid(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		r.all[0].Kill()
		r.all[1].Kill()
		token, before := harness.Token(t, r.all[2], "Recommended"), r.all[2].RaftField("cluster")
		launch(r.all...)
		r.awaitKeys(r.all, "early")
		harness.Recover(token, r.all...)
		r.awaitKeys(r.all, "early")
		if r.all[2].RaftField("cluster") == before {
			t.Error("nothing was built")
		}
	})
}

func TestRewindTokenExpires(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		r := startWith(t, 1, "--archive", filepath.Join(t.TempDir(), "archive"))
		at := passMoment()
		token := harness.Token(t, r.all[0], "including any made until", "--at", at)
		r.write("within the hour")
		r.all[0].Machine().SkewClock(history.ChoiceLifetime + time.Minute)
		harness.Recover(token, r.all...)
		r.awaitKeys(r.all, "early", "within the hour")
		awaitInLog(t, r.all[0], "it has expired")

		r.write("after the hour")
		r.all[0].Machine().SkewClock(0) // the node no longer knows that the token has expired
		launch(r.all...)
		awaitInLog(t, r.all[0], "the token does not give up")
		mustKeepDirectories(t, r.all...)
	})
}

func TestForgottenToken(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--self-heal", "--archive", filepath.Join(t.TempDir(), "archive"))
		at := passMoment()
		r.write("mistake")
		harness.Recover(harness.Token(t, r.all[0], "Keep timeline", "--at", at), r.all...)
		r.awaitKeys(r.all, "early")
		r.write("later")
		launchEmpty(r.all[0]) // the builder
		r.awaitKeys(r.all, "early", "later")

		launchEmpty(r.all...)
		awaitInLog(t, r.all[0], "the token does not give up")
		harness.Recover(harness.Token(t, r.all[1], "Recommended"), r.all...)
		r.awaitKeys(r.all, "early", "later")
	})
}

// leaveToken loses the majority and recovers from the first node, with a token that stays in the nodes' settings.
func leaveToken(t *testing.T, r *rollback) (survivor *nodetest.Process, unseen []*nodetest.Process) {
	survivor, unseen = r.all[0], r.all[1:]
	for _, p := range unseen {
		p.Kill()
		p.DropVolume()
	}
	harness.Recover(harness.Token(t, survivor, keeps(survivor)), r.all...)
	r.awaitKeys(r.all, "early")
	return survivor, unseen
}

// Members that still have an earlier token do not mistake the result of a rewind for the cluster that they await.
func TestLeftoverTokenAllowsRewind(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--self-heal", "--archive", filepath.Join(t.TempDir(), "archive"))
		survivor, unseen := leaveToken(t, r)
		harness.SetArchived(t, survivor, "later")
		moment := passMoment()
		harness.SetArchived(t, survivor, "mistake")
		leftover := slices.Clone(survivor.Env)
		rewind(t, moment, r.all...)
		r.awaitKeys(r.all, "early", "later")
		for _, p := range unseen {
			p.Env = leftover
		}
		launch(unseen...)
		r.awaitKeys(r.all, "early", "later")
	})
}

func TestLeftoverTokenAllowsOfflineRestore(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--self-heal")
		survivor, unseen := leaveToken(t, r)
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", survivor.Addr, "--out", backup)
		for _, p := range r.all {
			p.Kill()
			p.DropVolume()
		}
		harness.MustRun(t, "restore", "--from", backup, "--data-dir", survivor.Dir)
		launch(r.all...)
		r.awaitKeys(r.all, "early")
		launch(unseen...)
		r.awaitKeys(r.all, "early")
	})
}

// The nodes are empty when the plan is made, and bootstrap a cluster before they get the token.
func TestTokenOutlastsBootstrap(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", r.all[0].Addr, "--out", backup)
		for _, p := range r.all {
			p.Kill()
			p.DropVolume()
		}
		token := harness.Token(t, r.all[0], "Keep the backup", "--from", backup)
		launch(r.all...)
		harness.AwaitKeyCount(t, r.all[0], 0, "early")
		harness.Recover(token, r.all...)
		r.awaitKeys(r.all, "early")
	})
}

// Only the archive knows the members that could still be serving.
func TestPlanWarnsOfUnseenMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--archive", filepath.Join(t.TempDir(), "archive"))
		for _, p := range r.all {
			p.Kill()
		}
		launchEmpty(r.all[0])
		awaitInLog(t, r.all[0], "waiting to start")
		harness.MustContain(t, harness.Plan(r.all[0]), "form a majority", "had not been archived")
	})
}

func TestPlanAtStrandedLearner(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 1)
		standby := harness.NewMember(t, 2, r.all[0].Addr).Process
		standby.Args = append(standby.Args, "--learner")
		standby.Start()
		standby.AwaitCaughtUp()
		standby.MustDo("CONFIG", "SET", "requirepass", "secret")
		standby.Args = append(standby.Args, "--requirepass", "secret") // for the plan
		r.all[0].Kill()
		harness.Token(t, standby, "Recommended")
	})
}

func TestBuilderLosesItsDisk(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3, "--archive", filepath.Join(t.TempDir(), "archive"))
		for _, p := range r.all {
			p.Kill()
			p.DropVolume()
		}
		builder := r.all[0]
		token := harness.Token(t, builder, "Recommended")
		harness.Recover(token, builder) // the plan has seen no other member
		builder.AwaitAnswer()
		first := builder.RaftField("cluster")
		launchEmpty(builder)
		harness.Recover(token, r.all[1:]...)
		r.awaitKeys(r.all, "early")
		if second := builder.RaftField("cluster"); second == first {
			t.Errorf("both attempts have built cluster %s", first)
		}
		// A member that was not seen heals, and restarts with the token still set.
		r.all[2].Args = append(r.all[2].Args, "--self-heal")
		launchEmpty(r.all[2])
		r.awaitKeys(r.all, "early")
		launch(r.all...)
		r.awaitKeys(r.all, "early")
	})
}

// A member that the plan has not seen returns with more writes, and with or without the means to heal.
func TestUnseenMemberReturns(t *testing.T) {
	for _, flag := range []string{"--self-heal=yes", "--self-heal=no"} {
		for _, kept := range []string{"later", "unseen"} {
			t.Run(flag+"/"+kept, func(t *testing.T) {
				scenario.Run(t, func(t *testing.T) { testUnseenMemberReturns(t, flag, kept) })
			})
		}
	}
}

func testUnseenMemberReturns(t *testing.T, flag, kept string) {
	r := startWith(t, 3, flag)
	unseen, stale := r.all[0], r.all[2]
	stale.Kill()
	r.awaitKeys(r.all[:2], "early")
	r.write("unseen")
	unseen.Kill()
	r.all[1].Kill()
	r.all[1].DropVolume()
	harness.MustContain(t, harness.Plan(stale), "Not seen: "+harness.RaftAddr(unseen), "form a majority")
	harness.Recover(harness.Token(t, stale, keeps(stale)), r.all[1:]...)
	r.awaitKeys(r.all[1:], "early")
	stale.MustDo("SET", "later", "1")

	launch(unseen)
	awaitInLog(t, unseen, "holds writes that the cluster of")
	out, _ := harness.Run("status", "--json", "--addr", unseen.Addr)
	harness.MustContain(t, out, "history-conflict")
	mustKeepDirectories(t, unseen)
	r.awaitKeys(r.all[1:], "early", "later")
	if kept == "later" {
		harness.Recover(harness.Token(t, stale, "Restart only "+harness.RaftAddr(unseen)), unseen)
	} else {
		harness.Recover(harness.Token(t, stale, keeps(unseen)), r.all...)
	}
	r.awaitKeys(r.all, "early", kept)
	r.mustNotHaveHalted()
}

// Two nodes return to snapshots beside a survivor that has seen their later runs.
func TestTokenRecoversRejectedMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		reverted, survivor := r.all[:2], r.all[2]
		var snapshots []string
		for _, p := range reverted {
			p.Kill()
			snapshots = append(snapshots, p.SnapshotVolume())
			p.Start()
			r.awaitKeys(r.all, "early")
			r.write("early") // the log records the new run meanwhile
		}
		r.write("later")
		for i, p := range reverted {
			p.Kill()
			p.RestoreVolume(snapshots[i])
		}
		for _, p := range reverted {
			p.Launch()
			awaitInLog(t, p, "run `redoubt recover --plan` at one of them")
		}
		harness.Recover(harness.Token(t, survivor, keeps(survivor)), r.all...)
		r.awaitKeys(r.all, "early", "later")
	})
}

// lengthen makes the log longer than that of a cluster with only a few writes. A rejection carries a log index, which
// means nothing to a cluster with another history.
func (r *rollback) lengthen(key string) {
	for range 50 {
		r.all[0].MustDo("SET", key, "1")
	}
	r.write(key)
}

func TestMajorityThatStartedOverHalts(t *testing.T) {
	for _, longer := range []string{"early", "new"} {
		t.Run(longer, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testMajorityThatStartedOverHalts(t, longer) })
		})
	}
}

// The majority repeats the restore that created the cluster. The operator keeps the side with the longer log.
func testMajorityThatStartedOverHalts(t *testing.T, longer string) {
	r := &rollback{t: t, all: nodetest.NewCluster(t, "", ports.Cluster, 3).Nodes}
	majority, survivor := r.all[:2], r.all[2]
	backup := backupOfKey(t)
	startOver := func(key string, nodes ...*nodetest.Process) {
		for _, p := range r.all {
			p.Kill()
		}
		for _, p := range nodes {
			p.DropVolume()
			harness.MustRun(t, append([]string{"restore", "--from", backup}, p.Args...)...)
		}
		launch(nodes...)
		harness.AwaitKeyCount(t, nodes[0], 0, key)
		r.write(key)
		if key == longer {
			r.lengthen(key)
		}
	}
	startOver("early", r.all...)
	startOver("new", majority...)
	launch(survivor)
	r.awaitHalt(majority...)

	survivor.Kill()
	launch(majority...)
	r.awaitHalt(majority...)
	launch(survivor)

	choice := map[string]*nodetest.Process{"early": survivor, "new": majority[0]}[longer]
	harness.Recover(harness.Token(t, majority[0], keeps(choice)+".*Gives up"), r.all...)
	r.awaitKeys(r.all, "key", longer)
}

func TestLateRestoredMemberHaltsNobody(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := &rollback{t: t, all: nodetest.NewCluster(t, "", ports.Cluster, 3).Nodes}
		backup := backupOfKey(t)
		for _, p := range r.all {
			harness.MustRun(t, append([]string{"restore", "--from", backup}, p.Args...)...)
		}
		launch(r.all[:2]...)
		r.awaitKeys(r.all[:2], "key")
		r.write("before")
		launch(r.all[2])
		r.write("after")
		r.awaitKeys(r.all, "key", "before", "after")
	})
}

func TestOldSiteYieldsToStandby(t *testing.T) {
	start := func(t *testing.T) (*rollback, *nodetest.Process) {
		r := startWith(t, 3)
		standby := harness.NewMember(t, 4, r.all[0].Addr).Process
		standby.Args = append(standby.Args, "--learner")
		standby.Start()
		r.write("replicated")
		standby.Kill()
		return r, standby
	}
	t.Run("disaster", func(t *testing.T) {
		scenario.Run(t, func(t *testing.T) {
			r, standby := start(t)
			r.write("only at the main site")
			for _, p := range r.all {
				p.Kill()
			}
			harness.Recover(harness.Token(t, standby, "Recommended"), standby)
			r.awaitKeys([]*nodetest.Process{standby}, "early", "replicated")
			launch(r.all...)
			for _, p := range r.all {
				awaitInLog(t, p, "holds writes that the cluster of")
			}
			harness.Recover(harness.Token(t, standby, "Restart only"), r.all...)
			r.awaitKeys(r.all, "early", "replicated")
		})
	})
	t.Run("rehearsal", func(t *testing.T) {
		scenario.Run(t, func(t *testing.T) {
			r, standby := start(t)
			standby.Args = standby.Args[:slices.Index(standby.Args, "--join")] // or it would refuse to start
			volume := standby.SnapshotVolume()
			standby.DropVolume()
			harness.MustRun(t, "restore", "--from", volume, "--data-dir", standby.Dir)
			standby.Start()
			r.write("later")
			r.awaitKeys(r.all, "early", "replicated", "later")
		})
	})
}

func TestPlanAtStaleNodeRecommendsLongerLog(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		stale := r.all[2]
		stale.Kill()
		r.awaitKeys(r.all[:2], "early")
		r.write("later")
		r.all[1].Kill()
		harness.Token(t, stale, keeps(r.all[0])+".*Recommended.*Stop all")
		harness.Token(t, stale, keeps(stale)+".*Gives up the writes after")
	})
}

// A script that relies on the command to change the directory must not go on.
func TestRecoverNeedsPlan(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := startWith(t, 1).all[0]
		confirmation := "--lose-what-was-not-copied=" + p.RaftField("cluster")
		p.Kill()
		for _, flags := range [][]string{nil, {confirmation}, {"--undo"}, {"--trust-state"}, {"--at", "1s ago"}} {
			out, err := harness.Run(append([]string{"recover", "--data-dir", p.Dir}, flags...)...)
			if err == nil || !strings.Contains(out, `run "redoubt recover --plan"`) {
				t.Errorf("recover %v: %v, %s", flags, err, out)
			}
		}
	})
}

func TestTokenRestoresEncryptedBackup(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		archive, backup := filepath.Join(dir, "archive"), filepath.Join(dir, "backup")
		r := startWith(t, 3, "--archive", archive, "--archive-recipient", key.Recipient().String())
		harness.MustRun(t, "backup", "--addr", r.all[0].Addr, "--out", backup, "--recipient", key.Recipient().String())
		r.write("archived")
		launchEmpty(r.all...)
		awaitInLog(t, r.all[0], "recover --plan")
		harness.MustContain(t, harness.Plan(r.all[0]), "cannot be restored", "--restore-identity")
		keyFile := harness.WriteFile(t, dir, "key", key.String())
		out := harness.MustRun(t, "restore", "--from", backup, "--identity", keyFile, "--archive", archive,
			"--data-dir", filepath.Join(dir, "copy"))
		harness.MustContain(t, out, "holds later writes")
		for _, p := range r.all {
			p.Args = append(p.Args, "--restore-identity", keyFile)
		}
		harness.Recover(harness.Token(t, r.all[1], "Gives up the writes after.*archive", "--from", backup), r.all...)
		r.awaitKeys(r.all, "early")
		harness.SetArchived(t, r.all[0], "later")
	})
}

func TestPlanStopsBeforeDamagedSegment(t *testing.T) {
	for name, fromEnd := range map[string]int{"last": 1, "middle": 2} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				archive := filepath.Join(t.TempDir(), "archive")
				r := startWith(t, 1, "--archive", archive)
				var segments []string
				for _, key := range []string{"kept", "damaged", "later"}[:fromEnd+1] {
					harness.SetArchived(t, r.all[0], key)
					if key == "damaged" {
						segments, _ = filepath.Glob(filepath.Join(archive, "*", "*", "*", "*.seg"))
					}
				}
				r.all[0].Kill()
				r.all[0].DropVolume()
				path := segments[0] // the newest sorts first
				data, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				data[len(data)-2] ^= 1
				harness.WriteFile(t, filepath.Dir(path), filepath.Base(path), string(data))
				harness.Recover(harness.Token(t, r.all[0], "Keep timeline.*Gives up the writes after"), r.all...)
				harness.AwaitKeyCount(t, r.all[0], 2, "early", "kept", "damaged", "later")
				harness.SetArchived(t, r.all[0], "after")
			})
		})
	}
}

func TestTokenChoosesAmongCorruptStates(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		r := startWith(t, 3)
		for _, p := range r.all {
			p.Kill()
			node := harness.Node{Process: p}
			node.EditLog(t, func(log *raftlog.Log) error { return log.MarkCorrupt("the states of the nodes differ") })
		}
		launch(r.all...)
		pattern := fmt.Sprintf("%s.*(Gives up whatever.*){2}", keeps(r.all[1]))
		harness.Recover(harness.Token(t, r.all[0], pattern), r.all...)
		r.awaitKeys(r.all, "early")
	})
}
