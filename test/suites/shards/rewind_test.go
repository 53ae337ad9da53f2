package shards_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

func awaitAllShipped(t *testing.T, p *nodetest.Process) {
	t.Helper()
	complete := regexp.MustCompile(`(?s)archive_lag_ms:0\r.*archive_base_index:[1-9]`)
	nodetest.Eventually(t, "the archive is complete", func() bool {
		return complete.MatchString(fmt.Sprint(p.MustDo("INFO", "archive")))
	})
}

// loseArchived waits until the archive has all writes of the nodes, kills them, and removes their directories.
func loseArchived(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		awaitAllShipped(t, p)
		p.Kill()
		if err := os.RemoveAll(p.Dir); err != nil {
			t.Fatal(err)
		}
	}
}

// launchWaiting starts a node, and returns once it has logged a text.
func launchWaiting(t *testing.T, p *nodetest.Process, text string) {
	t.Helper()
	p.Launch()
	awaitLogged(t, p, text)
}

func awaitLogged(t *testing.T, p *nodetest.Process, text string) {
	t.Helper()
	nodetest.Eventually(t, "the node logs "+text, func() bool { return strings.Contains(p.LastOutput(), text) })
}

func awaitRepaired(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		nodetest.Eventually(t, "the shard serves its slots", func() bool {
			_, lower := p.Do("GET", "b") // a key of each half of the slots
			_, upper := p.Do("GET", "a")
			return lower == nil || upper == nil
		})
	}
}

// bothShards matches a row that restores the archives of two shards.
const bothShards = "timeline .* of shard 1.*timeline .* of shard 2"

// passMoment returns a moment between the writes before the call and those after it.
func passMoment() string {
	time.Sleep(50 * time.Millisecond)
	defer time.Sleep(50 * time.Millisecond)
	return time.Now().Format(time.RFC3339Nano)
}

func TestAllShardsRewindTogether(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		moment := passMoment()
		home.MustDo("FLUSHALL")
		second.MustDo("FLUSHALL")
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		token := harness.Token(t, home, bothShards, "--at", moment)
		harness.Recover(token, home)
		awaitLogged(t, home, "shard 2 is not ready")
		harness.Recover(token, second)
		awaitRepaired(t, home, second)
		wantKeys(t, []*nodetest.Process{home, second})
	})
}

// A member that was added with --join has no --shard-of to tell it that it is not on the home shard.
func TestRewindWithJoinedMember(t *testing.T) {
	tier.E2E(t)
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		learner := c.NewNode(2, "--raft-listen", shardtest.FreeAddr(t), "--join", second.Addr, "--learner")
		learner.Start()
		isMember := func() bool {
			info, _ := learner.Do("INFO", "raft") // it fails while the node starts
			return strings.Contains(fmt.Sprint(info), fmt.Sprint("raft_cluster_id:", second.RaftField("cluster")))
		}
		nodetest.Eventually(t, "the learner has joined", isMember)
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		before := second.RaftField("cluster")
		all := []*nodetest.Process{home, second, learner}
		harness.Recover(harness.Token(t, home, bothShards, "--at", passMoment()), all...)
		awaitRepaired(t, home, second)
		wantKeys(t, all[:2])
		if second.RaftField("cluster") == before {
			t.Error("the shard was not restored")
		}
		nodetest.Eventually(t, "the learner has joined the restored shard", isMember)
	})
}

// The second shard has a write that its archive lacks. Later that shard is lost, while the token is still set.
func TestShardsRewindOnce(t *testing.T) {
	tier.E2E(t)
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		c := startFilled(t, "--self-heal", "--archive", archive)
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		both := []*nodetest.Process{home, second}
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		if err := os.Rename(archive, archive+".away"); err != nil {
			t.Fatal(err)
		}
		second.MustDo("SET", "a", "unarchived")
		second.Kill()
		if err := os.Rename(archive+".away", archive); err != nil {
			t.Fatal(err)
		}
		namesWrite := bothShards + ".*Gives up the (possibly acknowledged )?writes after"
		harness.Recover(harness.Token(t, second, namesWrite, "--at", passMoment()), both...)
		awaitRepaired(t, both...)

		cluster := home.RaftField("cluster")
		loseArchived(t, second)
		launchWaiting(t, second, "recover --plan")
		harness.Recover(harness.Token(t, home, "of shard 2.*SHARD REPAIR"), both...)
		awaitLogged(t, second, "the restored cluster serves keys")
		wantRepair(t, second, "")
		wantKeys(t, both)
		if home.RaftField("cluster") != cluster {
			t.Error("the home was restored again")
		}
	})
}
