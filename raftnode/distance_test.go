package raftnode_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/raftnode"
	"redoubt/raftnode/internal/batching"
	"redoubt/test/tier"
)

// These tests run on a fake clock, which only the network, the disks and the state machines advance. They show what
// calls wait for, whatever the speed of the machine.

// distantCluster starts three nodes, and returns the leader and a follower.
func distantCluster(t *testing.T, trip, syncTime, applyTime time.Duration) (leader, follower *node) {
	c := newCluster(t, 3, 1, func(c *cluster) {
		c.net.latency = trip / 2
		c.syncTime = syncTime
		c.applyTime = applyTime
	})
	c.leader()
	time.Sleep(50 * tick)
	id := c.leader()
	return c.nodes[id], c.nodes[id%3+1]
}

func (n *node) write(calls int) error {
	p := raftnode.NewProposal()
	p.Payload = []byte("x")
	p.Calls = calls
	return n.Propose(p)
}

// openLoop makes calls at random times, and returns their sorted latencies.
func openLoop(t *testing.T, perSecond float64, call func() error) []time.Duration {
	random := rand.New(rand.NewPCG(1, 2))
	took := make([]time.Duration, 1000)
	var calls sync.WaitGroup
	for i := range took {
		time.Sleep(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)))
		calls.Go(func() {
			start := time.Now()
			if err := call(); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(start)
		})
	}
	calls.Wait()
	slices.Sort(took)
	return took
}

func TestLatencyIsNearTheFloor(t *testing.T) {
	tier.E2E(t)
	const ms = time.Millisecond
	for _, c := range []struct {
		trip, sync time.Duration
		perSecond  float64
	}{{ms, ms / 10, 1000}, {ms, ms / 10, 10_000}, {ms, ms, 10_000}, {ms / 10, ms / 10, 5000}, {8 * ms, ms, 10_000}} {
		t.Run(fmt.Sprint(c.trip, c.sync, c.perSecond), func(t *testing.T) {
			onFakeClock(t, func(t *testing.T) {
				leader, follower := distantCluster(t, c.trip, c.sync, 0)
				expect := func(what string, floor time.Duration, p50Max, p99Max float64, call func() error) {
					took := openLoop(t, c.perSecond, call)
					p50 := float64(took[len(took)/2]) / float64(floor)
					p99 := float64(took[len(took)*99/100]) / float64(floor)
					t.Logf("%s: p50 is %.2f times the floor, and p99 %.2f times", what, p50, p99)
					if p50 > p50Max || p99 > p99Max {
						t.Errorf("%s: want at most %v and %v", what, p50Max, p99Max)
					}
				}
				expect("read at a follower", c.trip, 1, 3, follower.ReadBarrier)
				expect("write at the leader", c.trip+c.sync, 1.4, 2.5, func() error { return leader.write(1) })
				expect("write at a follower", 2*c.trip+c.sync, 1.4, 2.5, func() error { return follower.write(1) })
			})
		})
	}
}

// The syncs of some pipelines overlap with the application of others, and with the pauses of their clients.
func TestPipelinesKeepApplierBusy(t *testing.T) {
	const (
		clients   = 50
		depth     = 32
		applyTime = depth * time.Microsecond
		length    = 100 * time.Millisecond
	)
	onFakeClock(t, func(t *testing.T) {
		leader, _ := distantCluster(t, 200*time.Microsecond, 300*time.Microsecond, applyTime)
		start := time.Now()
		var applied atomic.Int64
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				for time.Since(start) < length && leader.write(depth) == nil {
					applied.Add(int64(applyTime))
					time.Sleep(100 * time.Microsecond)
				}
			})
		}
		all.Wait()
		busy := float64(applied.Load()) / float64(time.Since(start))
		t.Logf("the applier is busy for %.2f of the time", busy)
		if busy < 0.85 {
			t.Error("want at least 0.85")
		}
	})
}

// A writer that pauses does not slow down one that does not.
func TestSlowWriterHoldsNobodyBack(t *testing.T) {
	const (
		step   = 100 * time.Microsecond
		length = 300 * time.Millisecond
	)
	for _, pause := range []time.Duration{15 * step, 50 * step} {
		onFakeClock(t, func(t *testing.T) {
			leader, _ := distantCluster(t, step, step, 0)
			start := time.Now()
			write := func(pause time.Duration) (writes int) {
				for ; time.Since(start) < length && leader.write(1) == nil; writes++ {
					time.Sleep(pause)
				}
				return writes
			}
			var slow sync.WaitGroup
			slow.Go(func() { write(pause) })
			if writes, alone := write(step), int(length/(3*step)); writes < alone*8/10 {
				t.Errorf("%d writes beside pauses of %v, and %d alone", writes, pause, alone)
			}
			slow.Wait()
		})
	}
}

// After a burst, neither a lone write nor the notice of its commit waits for a tick.
func TestWaitsEndWithoutMoreWrites(t *testing.T) {
	tier.E2E(t)
	const trip = 100 * time.Microsecond
	onFakeClock(t, func(t *testing.T) {
		leader, follower := distantCluster(t, trip, 0, 0)
		for i := range 10 { // at different distances from the next tick
			openLoop(t, 500_000/float64(1+i*i), func() error { return leader.write(1) })
			start := time.Now()
			if err := leader.write(1); err != nil || time.Since(start) > batching.WaitMax+trip {
				t.Fatalf("a write took %v: %v", time.Since(start), err)
			}
			time.Sleep(batching.WaitMax)
			if lacks := len(leader.machine.items()) - len(follower.machine.items()); lacks > 0 {
				t.Fatalf("the follower lacks %d writes", lacks)
			}
		}
	})
}
