package shards_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// loseArchived waits until the archive has all writes of the nodes, kills them, and removes their directories.
func loseArchived(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	complete := regexp.MustCompile(`(?s)archive_lag_ms:0\r.*archive_base_index:[1-9]`)
	for _, p := range nodes {
		nodetest.Eventually(t, "the archive is complete", func() bool { return complete.MatchString(fmt.Sprint(p.MustDo("INFO", "archive"))) })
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
	var groups []string
	nodetest.Eventually(t, "the node logs "+pattern, func() bool {
		groups = regexp.MustCompile(pattern).FindStringSubmatch(p.LastOutput())
		return groups != nil
	})
	return groups[len(groups)-1]
}

// restoreTo restarts empty nodes with a moment, and waits until they ask for a repair.
func restoreTo(t *testing.T, moment string, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		p.Kill()
		p.Env = append(p.Env, "REDOUBT_RESTORE_TO="+moment)
		p.Launch()
	}
	for _, p := range nodes {
		nodetest.Eventually(t, "the shard awaits its repair", func() bool {
			_, lower := p.Do("GET", "b") // a key of each half of the slots
			_, upper := p.Do("GET", "a")
			return strings.Contains(fmt.Sprint(lower, upper), "SHARD REPAIR")
		})
	}
}

const namedMoment = `--restore-to (\d\S+Z)`

func TestLostShardRestoresItself(t *testing.T) {
	t.Parallel()
	c := startFilled(t, nil, "--self-heal", "--archive", t.TempDir())
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	loseArchived(t, second)
	restoreTo(t, launchWaiting(t, second, "shard-2 .*"+namedMoment), second)
	wantRepair(t, second, "")
	wantKeys(t, []*nodetest.Process{home, second})
}

func TestAllShardsRestoreThemselves(t *testing.T) {
	t.Parallel()
	c := startFilled(t, nil, "--self-heal", "--archive", t.TempDir())
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	loseArchived(t, home, second)
	launchWaiting(t, second, "the home shard has not said")
	restoreTo(t, launchWaiting(t, home, namedMoment), home, second)
	wantRepair(t, home, "")
	wantKeys(t, []*nodetest.Process{home, second})
}
