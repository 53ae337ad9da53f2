package torture_test

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/tier"
)

// TestLongPartitions checks that a cluster stays linearizable when a real network drops packets and leaves the
// connections open.
func TestLongPartitions(t *testing.T) {
	tier.Long(t)
	nodetest.BuildOnce(t)
	seed := *seedFlag
	if seed == 0 {
		seed = time.Now().UnixNano() % 1e6
	}
	if !partition.Inside(t, fmt.Sprint("-seed=", seed)) {
		return
	}
	t.Logf("seed %d", seed)
	dir, rnd := roundDir(t, seed), rand.New(rand.NewSource(seed))
	net := partition.New(t, 3)
	var places []place
	for id := 1; id <= 3; id++ {
		raft := partition.Host(id) + ":8000"
		places = append(places, place{
			addr:      partition.Host(id) + ":7000",
			raft:      raft,
			announced: raft,
			prefix:    partition.Command(id),
		})
	}
	c := newClusterAt(t, dir, places, "--protected-mode", "no")
	m := newNemesis(t, c, rnd, dir)
	m.serve(100)
	faults := net.Faults()
	rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	inject := func(f partition.Fault) {
		t.Logf("%7v %s", time.Since(m.all.start).Round(time.Millisecond), f.Name)
		leader := m.leader()
		alone, heal := net.Begin(f, rnd, leader.ID)
		if len(alone) == 1 && alone[0] == leader.ID {
			m.note(m.c.leader(leader)) // the others elect another one
		}
		m.hold()
		heal()
		m.serve(30)
		m.note(m.c.leader(nil))
	}
	for _, f := range faults {
		inject(f)
	}
	m.cover(m.trafficCoverage, func() { inject(faults[rnd.Intn(len(faults))]) })
	t.Logf("%7v all faults are healed", time.Since(m.all.start).Round(time.Millisecond))
	m.finish(dir)
	checkEqual(t, c, nil, "in the end")
	assertAnswers(t, m)
}
