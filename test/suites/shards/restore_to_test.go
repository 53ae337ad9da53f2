package shards_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/internal/node/datadir"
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

// launchWaiting starts a node, and returns the last group of a pattern once the node has logged it.
func launchWaiting(t *testing.T, p *nodetest.Process, pattern string) string {
	t.Helper()
	p.Launch()
	return awaitLogged(t, p, pattern)
}

func awaitLogged(t *testing.T, p *nodetest.Process, pattern string) string {
	t.Helper()
	var groups []string
	nodetest.Eventually(t, "the node logs "+pattern, func() bool {
		groups = regexp.MustCompile(pattern).FindStringSubmatch(p.LastOutput())
		return groups != nil
	})
	return groups[len(groups)-1]
}

// restoreTo restarts nodes with a moment.
func restoreTo(moment string, nodes ...*nodetest.Process) {
	for _, p := range nodes {
		p.Kill()
		p.Env = append(p.Env, "REDOUBT_RESTORE_TO="+moment)
		p.Launch()
	}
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

const namedMoment = `last written at (\d\S+Z)`

func TestLostShardRestoresItself(t *testing.T) { scenario.Run(t, testLostShardRestoresItself) }

func testLostShardRestoresItself(t *testing.T) {
	c := startFilled(t, "--self-heal", "--archive", t.TempDir())
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	loseArchived(t, second)
	restoreTo(launchWaiting(t, second, "shard-2 .*"+namedMoment), second)
	awaitLogged(t, second, "the restored cluster serves keys")
	if !datadir.IdentityIn(second.Dir).Parent.Partial {
		t.Error("a shard that was restored beside a running one may repair the cluster unasked")
	}
	wantRepair(t, second, "")
	wantKeys(t, []*nodetest.Process{home, second})
}

func TestAllShardsRestoreThemselves(t *testing.T) { scenario.Run(t, testAllShardsRestoreThemselves) }

func testAllShardsRestoreThemselves(t *testing.T) {
	c := startFilled(t, "--self-heal", "--archive", t.TempDir())
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	loseArchived(t, home, second)
	launchWaiting(t, second, "the home shard has not said")
	restoreTo(launchWaiting(t, home, namedMoment), home, second)
	awaitRepaired(t, home, second)
	wantKeys(t, []*nodetest.Process{home, second})
}

func TestAllShardsRestoreOverData(t *testing.T) { scenario.Run(t, testAllShardsRestoreOverData) }

func testAllShardsRestoreOverData(t *testing.T) {
	c := startFilled(t, "--self-heal", "--restore-over", "--archive", t.TempDir())
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	awaitAllShipped(t, home)
	awaitAllShipped(t, second)
	moment := time.Now().Add(50 * time.Millisecond)
	time.Sleep(time.Until(moment) + 50*time.Millisecond)
	home.MustDo("FLUSHALL")
	second.MustDo("FLUSHALL")
	awaitAllShipped(t, home)
	awaitAllShipped(t, second)
	restoreTo(moment.Format(time.RFC3339Nano), home)
	awaitLogged(t, home, "shard 2 still runs")
	restoreTo(moment.Format(time.RFC3339Nano), second)
	awaitRepaired(t, home, second)
	wantKeys(t, []*nodetest.Process{home, second})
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
		setting := "REDOUBT_OVERWRITE_TO=" + time.Now().Format(time.RFC3339Nano)
		for _, p := range all {
			p.Kill()
			p.Env = append(p.Env, setting)
		}
		restoreTo("", all...)
		awaitRepaired(t, home, second)
		wantKeys(t, all[:2])
		if second.RaftField("cluster") == before {
			t.Error("the shard was not restored")
		}
		nodetest.Eventually(t, "the learner has joined the restored shard", isMember)
	})
}

// The home waits for the writes of another shard. Later that shard is lost, while --overwrite-to is still set.
func TestShardsOverwriteTogetherAndOnce(t *testing.T) {
	tier.E2E(t)
	scenario.Run(t, func(t *testing.T) {
		archive := filepath.Join(t.TempDir(), "archive")
		c := startFilled(t, "--self-heal", "--archive", archive)
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		both := []*nodetest.Process{home, second}
		relaunch := func(setting string) {
			for _, p := range both {
				p.Env = append(p.Env, setting)
			}
			restoreTo("", both...)
		}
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
		time.Sleep(50 * time.Millisecond)
		relaunch("REDOUBT_OVERWRITE_TO=" + time.Now().Format(time.RFC3339Nano))
		relaunch("REDOUBT_RESTORE_WITHOUT=" + awaitLogged(t, home, `--restore-without (\S+Z)`))
		awaitRepaired(t, both...)

		cluster := home.RaftField("cluster")
		loseArchived(t, second)
		restoreTo(launchWaiting(t, second, "shard-2 .*"+namedMoment), both...)
		awaitLogged(t, second, "the restored cluster serves keys")
		wantRepair(t, second, "")
		wantKeys(t, both)
		if home.RaftField("cluster") != cluster {
			t.Error("the home was restored again")
		}
	})
}
