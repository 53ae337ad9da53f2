package shards_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

func TestTokenRecoversOneShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		cluster := home.RaftField("cluster")
		loseArchived(t, second)
		launchWaiting(t, second, "recover --plan")
		harness.Recover(harness.Token(t, home, "of shard 2.*SHARD REPAIR"), home, second)
		awaitLogged(t, second, "the restored cluster serves keys")
		wantRepair(t, second, "")
		wantKeys(t, []*nodetest.Process{home, second})
		if home.RaftField("cluster") != cluster {
			t.Error("the home shard was rebuilt")
		}
	})
}

func TestTokenRestoresAllShards(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		loseArchived(t, home, second)
		launchWaiting(t, second, "the home shard has not said")
		launchWaiting(t, home, "recover --plan")
		token := harness.Token(t, second, "of shard 1.*of shard 2")
		harness.Recover(token, home)
		awaitLogged(t, home, "shard 2 is not ready")
		harness.Recover(token, second)
		awaitRepaired(t, home, second)
		wantKeys(t, []*nodetest.Process{home, second})
	})
}

func TestPlanRejectsBackupOfOtherShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t)
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", home.Addr, "--out", backup)
		harness.MustContain(t, harness.Plan(home, "--from", backup+".shard2"), "is a backup of shard 2")
		harness.Token(t, second, "Keep the backup", "--from", backup+".shard2")
	})
}

// The copy has the map and the secret of its original, and tries to take the place of a shard that is down.
func TestSeparateCopyLeavesShardsAlone(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t)
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		second.Kill()
		copied := nodetest.NewCluster(t, "", ports.Cluster, 1, "--installation", "staging").Nodes[0]
		copied.RestoreVolume(second.SnapshotVolume())
		copied.Launch()
		harness.Recover(harness.Token(t, copied, "a separate cluster"), copied)
		awaitLogged(t, copied, "the restored cluster serves keys")
		if reply, err := copied.Do("SHARD", "REPAIR"); err == nil || !strings.Contains(err.Error(), "not answer") {
			t.Fatalf("SHARD REPAIR: %v, %v", reply, err)
		}
		second.Start()
		wantKeys(t, []*nodetest.Process{home, second})
	})
}

// A shard that was recovered alone after a rewind does not make that rewind look interrupted.
func TestRepeatedRewindOfShards(t *testing.T) {
	tier.E2E(t)
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		at := time.Now().Format(time.RFC3339Nano)
		harness.Recover(harness.Token(t, home, "of shard 1.*of shard 2", "--at", at), home, second)
		awaitRepaired(t, home, second)
		loseArchived(t, second)
		second.Env = append(second.Env, "REDOUBT_RECOVERY=")
		launchWaiting(t, second, "recover --plan")
		harness.Recover(harness.Token(t, home, "of shard 2.*SHARD REPAIR"), second)
		awaitLogged(t, second, "the restored cluster serves keys")
		harness.Token(t, home, "of shard 1.*of shard 2", "--at", at)
	})
}

// The second shard loses its result and is down until the token has expired. A new plan leaves the first one alone.
func TestInterruptedRewindOfShards(t *testing.T) {
	tier.E2E(t)
	scenario.Simulate(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		time.Sleep(time.Second)
		at := time.Now().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		home.MustDo("FLUSHALL")
		second.MustDo("FLUSHALL")
		awaitAllShipped(t, second)
		token := harness.Token(t, home, "of shard 1.*of shard 2", "--at", at)
		second.Kill()
		before := second.SnapshotVolume()
		harness.Recover(token, home, second)
		awaitLogged(t, home, "built a new")
		awaitLogged(t, second, "built a new")
		second.Kill()
		second.RestoreVolume(before)
		awaitLogged(t, home, "the restored cluster serves keys")
		cluster := home.RaftField("cluster")
		home.Kill()
		second.Machine().SkewClock(history.ChoiceLifetime + time.Minute)
		harness.Recover(token, home, second)
		awaitLogged(t, second, "it has expired")
		second.Machine().SkewClock(0)
		home.AwaitAnswer()
		harness.Recover(harness.Token(t, second, `^A  Keep timeline \w+ of the archive of shard 2`, "--at", at), home, second)
		awaitRepaired(t, home, second)
		wantKeys(t, []*nodetest.Process{home, second})
		if home.RaftField("cluster") != cluster {
			t.Error("the home shard was restored again")
		}
	})
}
