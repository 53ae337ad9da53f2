// Package chaos is the randomized test of whole clusters. A seed chooses the topology, the features, the settings of
// each node, and a schedule of faults and operator actions. Clients at all nodes check docs/concepts/guarantees.md
// meanwhile.
//
// The seed does not determine goroutine scheduling, so one passing run proves nothing. Rerun a failing seed with
// -count.
package chaos

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/suites/faults/chaos/workload"
	"redoubt/test/tier"
)

var (
	// Tier 1 skips the first seeds, whose shards and cold reads cost several times as much.
	firstSeed = flag.Uint64("seed", tier.Pick[uint64](4, 1, 1), "the first seed")
	seeds     = flag.Uint64("seeds", 0, "how many seeds to run; the default depends on the test and the tier")
)

const (
	// episodes is the most times that a seed disturbs its cluster at random.
	episodes = 4
	// calmTime is how long clients must see no error at all, before the first fault and after the last.
	calmTime = time.Second
)

func TestChaos(t *testing.T) { forEachSeed(t, tier.Pick[uint64](1, 24, 60), runFaults) }

// forEachSeed calls run with the healthy cluster of each seed. The flags override the random settings.
func forEachSeed(t *testing.T, count uint64, run func(*cluster)) {
	for i := range cmp.Or(*seeds, count) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fmt.Println("seed", seed) // a node that panics takes the log of the test with it
			scenario.Simulate(t, func(t *testing.T) {
				c := newCluster(t, seed)
				defer c.reportFailure()
				defer c.checkNoHalt()
				c.found()
				c.awaitCalm()
				run(c)
			})
		})
	}
}

func runFaults(c *cluster) {
	seed := c.seed
	replicas := c.startRedisReplicas()
	defer replicas.stop()
	clients, err := workload.Start(workload.Config{
		Seed:              seed,
		Nodes:             c.directory.nodes,
		Silent:            c.directory.wasSilent,
		Password:          c.plan.password,
		UnitBytes:         c.sizer.unitBytes(),
		Sharded:           c.plan.sharded,
		SplitKeys:         c.plan.splitKeys || c.plan.splitAll,
		SplitTransactions: c.plan.splitAll,
	})
	c.must(err)
	c.clients = clients
	defer clients.Stop()
	clients.ExpectCalm(calmTime)
	c.checkSentries()
	c.checkKeyLock()
	if len(c.groups) > 1 {
		if seed%3 == 1 { // at multiples of three, no cache shard may publish
			c.checkGap()
		} else {
			c.checkIsolation()
		}
		c.checkAlternation()
	}
	episodeCount, ambushCount := c.rounds()
	for i := range episodeCount {
		c.dice = newDice(seed, i+1) // the course of one episode does not change the choices of the next
		c.runEpisode()
	}
	for i := range ambushCount {
		c.dice = newDice(seed, episodes+3+i)
		c.runAmbush()
	}
	c.dice = newDice(seed, episodes+2)
	if c.capacity() == smallVolume {
		c.outgrowVolumes()
	} else if c.oneIn(2) {
		c.runLastingFault()
	}
	c.settle()
	c.moveStorageSlot()
	c.logf("the faults have ended")
	c.must(clients.AwaitProgress(nodetest.Patience))
	c.awaitCalm()
	checkRestorePoint := c.markRestorePoint()
	clients.ExpectCalm(calmTime)
	c.must(clients.Finish())
	c.checkRedisReplicas(replicas)
	checkRestorePoint()
	c.checkColdReads()

	c.dice = newDice(seed, episodes+1)
	for _, g := range c.groups {
		c.await(func() error { return c.checkAlarms(g) })
		c.await(func() error { return c.checkShardAlarms(g) })
	}
	c.checkElections()
	c.checkLeaks()
	content := c.checkReplicas()
	if c.plan.archive {
		c.checkArchive(content)
	}
	c.checkIdleWrites()
	c.checkJoinedTransactions()
	c.checkSkippedUsers()
	c.checkFlush()
	c.checkLongString()
	c.checkStop()
}

// reportFailure saves what is too long for the log of the test, which has the schedule and the offending calls.
func (c *cluster) reportFailure() {
	if !c.t.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", fmt.Sprintf("chaos-%d-", c.seed))
	c.must(err)
	if c.clients != nil {
		c.must(os.WriteFile(filepath.Join(dir, "history"), []byte(c.clients.History()), 0o600))
	}
	for _, n := range c.created {
		c.must(os.WriteFile(filepath.Join(dir, n.ip+".log"), []byte(n.Output()), 0o600))
	}
	c.t.Logf("the whole history and the logs are in %s\n"+
		"repeat: go test ./test/suites/faults/chaos -run %s -seed %d -seeds 1 -count 20", dir, c.t.Name(), c.seed)
}

// dice makes the random choices of a seed.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{Rand: rand.New(rand.NewPCG(seed, stream))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// upTo returns a duration below limit, and favors short ones.
func (d dice) upTo(limit time.Duration) time.Duration {
	x := d.Float64()
	return time.Duration(x * x * float64(limit)).Round(time.Millisecond)
}

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }
