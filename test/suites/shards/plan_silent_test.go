package shards_test

import (
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

func TestPlanNamesSilentShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		time.Sleep(time.Second)
		at := time.Now().Format(time.RFC3339Nano)
		mustRefuse := func(args ...string) {
			t.Helper()
			out := harness.Plan(home, args...)
			harness.MustContain(t, out, "COPY OF SHARD 2", "Not seen: "+harness.RaftAddr(second), "No node of shard 2")
			if strings.Contains(out, "Nothing needs") || strings.Contains(out, "--recovery") {
				t.Fatalf("the plan %v ignores shard 2:\n%s", args, out)
			}
		}
		loseArchived(t, second)
		mustRefuse()
		mustRefuse("--at", at)

		loseArchived(t, home) // only the archive still shows the shard
		launchWaiting(t, home, "recover --plan")
		mustRefuse("--at", at)
		harness.Token(t, home, "of shard 1.*SHARD REPAIR")

		launchWaiting(t, second, "the home shard has not said")
		harness.Recover(harness.Token(t, home, "of shard 1.*of shard 2", "--at", at), home, second)
		awaitRepaired(t, home, second)
		wantKeys(t, []*nodetest.Process{home, second})
	})
}

func TestPlanNamesSilentShardWithoutArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t)
		c.Shard(2).Nodes[0].Kill()
		harness.MustContain(t, harness.Plan(c.Home().Nodes[0]), "No node of shard 2")
	})
}

// A removed shard keeps its archive. It matters only to a time at which it still had slots.
func TestPlanAfterRemovalOfShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		time.Sleep(time.Second)
		before := time.Now().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		home.MustDo("SHARD", "REMOVE", "2")
		nodetest.Eventually(t, "shard 2 has left", func() bool { return len(c.Map().Shards) == 1 })
		second.Kill()
		time.Sleep(time.Second)
		harness.MustContain(t, harness.Plan(home), "Nothing needs to be recovered")
		harness.MustContain(t, harness.Plan(home, "--at", before), "No node of shard 2")
		harness.Token(t, home, "Keep timeline", "--at", "now")
	})
}

// Only the home shard's archive can tell that the other archive is left over.
func TestLossOfAllNodesAfterRemovalOfShard(t *testing.T) {
	for name, test := range map[string]struct {
		sharding string
		lingers  bool // the removed shard archives its removal, and outlives the home shard
	}{
		"killed":                {"yes", false},
		"killed, sharding off":  {"no", false},
		"lingers":               {"yes", true},
		"lingers, sharding off": {"no", true},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				c := startFilled(t, "--archive", t.TempDir())
				home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
				awaitAllShipped(t, second)
				home.MustDo("SHARD", "REMOVE", "2")
				nodetest.Eventually(t, "shard 2 has left", func() bool { return len(c.Map().Shards) == 1 })
				if !test.lingers {
					second.Kill()
				}
				home.MustDo("CONFIG", "SET", "sharding", test.sharding)
				loseArchived(t, home)
				if test.lingers {
					passMoment()
					second.MustDo("RAFT", "ARCHIVE", "BASE")
					second.Kill()
				}
				launchWaiting(t, home, "recover --plan")
				if out := harness.Plan(home); strings.Contains(out, "shard 2") || strings.Contains(out, "REPAIR") {
					t.Fatalf("the plan misses the removed shard:\n%s", out)
				}
				harness.Recover(harness.Token(t, home, "Keep timeline"), home)
				awaitRepaired(t, home)
				wantKeys(t, []*nodetest.Process{home})
			})
		})
	}
}
