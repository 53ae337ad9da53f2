package membership_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// TestTwoDamagedNodesHealInTurn: neither directory would open again, so the nodes must not stop together.
func TestTwoDamagedNodesHealInTurn(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		leader := c.Leader(t)
		damaged := []*harness.Node{leader, c.Others(leader)[0]}
		for _, p := range damaged {
			injury{files: "*/MANIFEST-*", how: "flip"}.inflict(t, p.Dir)
		}
		for _, p := range damaged {
			awaitSetAside(p)
		}
		for _, p := range c {
			awaitSound(p)
		}
	})
}

// TestNodeWithADamagedTableVotesUntilItCanHeal damages a block that the check after a start reads, but not the start
// itself.
func TestNodeWithADamagedTableVotesUntilItCanHeal(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		damaged := c[0]
		absent := c[1]
		sound := c[2]
		damaged.MustDo("EVAL", "for i = 1, 500 do redis.call('SET', 'row' .. i, string.rep('value', 100)) end", "0")
		damaged.Stop()
		absent.Kill()
		nodetest.Eventually(t, "the last node knows no leader", func() bool { return sound.RaftField("leader") == "0" })
		tables, _ := filepath.Glob(filepath.Join(damaged.Dir, "state-*", "*.sst")) // the pattern is valid
		newest := tables[len(tables)-1]
		data, err := os.ReadFile(newest)
		if err != nil {
			t.Fatal(err)
		}
		data[len(data)/2] ^= 1
		if err := os.WriteFile(newest, data, 0o600); err != nil {
			t.Fatal(err)
		}
		damaged.Launch()
		nodetest.Eventually(t, "the node has resumed, and learns that it is needed", func() bool {
			_, resumed, _ := strings.Cut(damaged.LastOutput(), "restarting in order to heal")
			_, waiting, _ := strings.Cut(resumed, "keeps voting until it can heal")
			return strings.Contains(waiting, "no majority")
		})
		sound.MustDo("SET", "meanwhile", "yes")
		if restarts := strings.Count(damaged.LastOutput(), "restarting in order to heal"); restarts != 1 {
			t.Errorf("%d restarts", restarts)
		}
		absent.Launch()
		awaitSetAside(damaged)
		awaitSound(damaged)
	})
}

func TestStateIdentifiesAReplacedDirectory(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		p := c.Others(c.Leader(t))[0]
		injury{files: "NODE", how: "flip"}.inflict(t, p.Dir)
		awaitSetAside(p)
		awaitSound(p)
		p.Kill()
		p.Args = append(p.Args, "--data-dir", dirsSetAside(p)[0])
		p.Launch()
		if code := p.AwaitExit(nodetest.Patience); code == 0 ||
			!strings.Contains(p.LastOutput(), "has taken the place of this one") {
			t.Errorf("exit code %d", code)
		}
	})
}
