//go:build e2e

// Package unattended_test kills, wipes, damages and moves the nodes of a cluster in containers, while the clients of
// package workload check every reply. The cluster must return to three voters without any command. Run it with make
// unattended, which needs Docker on Linux.
package unattended_test

import (
	"cmp"
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"redoubt/test/suites/faults/chaos/workload"
)

var (
	duration = flag.Duration("duration", 0, "how long faults are injected; 0 skips the test")
	interval = flag.Duration("interval", 30*time.Second,
		"time between two faults; a fault also waits for the end of the last one")
	megabytes = flag.Int("megabytes", 100, "size of the values that the cluster holds")
	limit     = flag.Duration("limit", 20*time.Second, "how soon three voters must be back; 0 asserts no time")
	seed      = flag.Uint64("seed", 0, "seed of the faults and their nodes; 0 draws one")
	parent    = flag.String("dir", "/var/tmp",
		"directory for the volumes; not a tmpfs, whose files count as memory of the containers")
)

func TestClusterHealsUnattended(t *testing.T) {
	if *duration == 0 {
		t.Skip("make unattended runs this test")
	}
	chosen := cmp.Or(*seed, rand.Uint64N(1e9)+1)
	t.Logf("seed %d", chosen)
	c := newCluster(t)
	c.awaitVoters()
	cfg := workload.Config{Seed: chosen, Nodes: c.addresses, Password: password}
	clients := workload.NewRounds(t, cfg, *megabytes<<20)
	for _, n := range c.nodes { // little data would otherwise be in no table that could be damaged
		c.await(n.name+" has tables", func() error {
			_, err := n.do("RAFT", "SNAPSHOT")
			return err
		})
	}
	c.awaitArchive()

	injectFaults(c, clients, rand.New(rand.NewPCG(chosen, 0)))
	clients.Finish()
	c.awaitArchive()
}

// injectFaults goes through all faults in a random order, again and again, and reports how long each has lasted.
func injectFaults(c *cluster, clients *workload.Rounds, random *rand.Rand) {
	times := map[string][]time.Duration{}
	defer summarize(c.t, times)
	var order []int
	for i := range int(*duration / *interval) {
		if i%len(faults) == 0 {
			order = random.Perm(len(faults))
		}
		f := faults[order[i%len(faults)]]
		e := &event{
			cluster: c,
			victim:  c.nodes[random.IntN(len(c.nodes))],
			random:  rand.New(rand.NewPCG(random.Uint64(), 0)),
		}
		clients.Survive(func() {
			e.before = c.awaitVoters()[e.victim.id-1]
			c.t.Logf("fault %d: %s (%s) %s", i+1, e.victim.name, e.before["role"], f.name)
			e.begun = time.Now()
			f.inject(e)
			time.Sleep(time.Until(e.begun.Add(*interval)))
		})

		name := f.name
		if e.harmless {
			name += ", without a healing"
		}
		times[name] = append(times[name], e.lasted)
		c.t.Logf("    three voters after %.1f s", e.lasted.Seconds())
		if *limit > 0 && e.lasted > *limit {
			c.t.Errorf("fault %d has lasted longer than %v", i+1, *limit)
		}
		c.checkNoExits()
	}
}

func summarize(t *testing.T, times map[string][]time.Duration) {
	t.Logf("%-56s %5s %8s %8s", "time until three voters are back, if a node", "count", "median", "longest")
	for _, name := range slices.Sorted(maps.Keys(times)) {
		sorted := slices.Sorted(slices.Values(times[name]))
		t.Logf("%-56s %5d %6.1f s %6.1f s",
			name, len(sorted), sorted[len(sorted)/2].Seconds(), slices.Max(sorted).Seconds())
	}
}
