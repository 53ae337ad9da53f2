package membership_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// TestNoFounderAnswersForAnother: the name of the third founder, which may have the data, still resolves to an address
// that the second founder has taken.
func TestNoFounderAnswersForAnother(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		raft := []string{ports.Cluster.Free(t), ports.Cluster.Free(t)}
		stale := nodetest.Delay(t, raft[1], func([]byte) time.Duration { return 0 })
		c := harness.Nodes{harness.NewNode(t, 1, "--self-heal"), harness.NewNode(t, 2, "--self-heal")}
		for i, p := range c {
			p.Found(raft[i], raft[0], raft[1], stale)
			p.Launch()
		}
		for _, p := range c {
			p.WaitsUntouched("it leads to another node, " + raft[1])
		}
	})
}

// askForReplacement starts a node that has lost its volume, and returns the command that it names as it exits.
func askForReplacement(p *harness.Node) []string {
	p.T.Helper()
	says := harness.ExitOutput(p)
	command := regexp.MustCompile(`RAFT REPLACE \d+ \w+`).FindString(says)
	if command == "" {
		p.T.Fatalf("node %d says: %s", p.ID, says)
	}
	return strings.Fields(command)
}

// TestLongFounderEntersClusterWithoutHealing starts a founder without its volume, with and without --self-heal.
func TestLongFounderEntersClusterWithoutHealing(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.NewFounders(t, "--archive", t.TempDir(), "--max-cluster-version=3")
	for _, p := range c {
		p.Start()
	}
	c.Leader(t).MustDo("SET", "key", "value")
	p := c[2]
	returnsWithKey(c, p, 1, 2, 3)
	c.AwaitKnown(t)
	harness.SetArchived(t, c.Leader(t).Process, "archived")

	p.DropVolume()
	command := askForReplacement(p)
	c.Leader(t).MustDo(command...)
	p.Launch()
	returnsWithKey(c, p, 1, 2, 3)

	// With --self-heal, the node names the command too, but keeps asking for its place.
	p.DropVolume()
	p.Args = append(p.Args, "--self-heal")
	p.Launch()
	advice := regexp.MustCompile(`too low for healing: send (RAFT REPLACE \d+ \w+)`)
	nodetest.Eventually(t, "the node names the command", func() bool { return advice.MatchString(p.Output()) })
	c.Leader(t).MustDo(strings.Fields(advice.FindStringSubmatch(p.Output())[1])...)
	returnsWithKey(c, p, 1, 2, 3)
}

// TestRequestForAPlaceDoesNotPreventARestore loses the volumes one after the other.
func TestRequestForAPlaceDoesNotPreventARestore(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--installation=own", "--archive", t.TempDir())
		c.SeedKey(t)
		harness.SetArchived(t, c.Leader(t).Process, "archived")
		for _, p := range c[:2] {
			p.DropVolume()
			askForReplacement(p)
		}
		c[2].DropVolume()
		harness.Recover(harness.Token(t, c[2].Process, "Keep timeline"), c[0].Process, c[1].Process, c[2].Process)
		for _, p := range c {
			harness.AwaitKeyCount(t, p.Process, 1, "archived")
		}
	})
}

func TestFounderWaitsForAnUnlistedArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p := harness.NewNode(t, 1, "--archive", filepath.Join(file, "archive"))
		p.Launch()
		p.WaitsUntouched("may have an earlier cluster")
	})
}
