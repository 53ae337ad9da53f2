package cluster_test

import (
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/tier"
)

// split is a cluster in a network with links that the test can cut. Each client talks to one node, on
// whichever side of a cut that node is.
type split struct {
	t       *testing.T
	net     *partition.Network
	c       harness.Nodes
	rnd     *rand.Rand
	dropped int // packets
	terms   map[string]bool
}

// splitElection is the election timeout of the nodes.
const splitElection = 500 * time.Millisecond

func newSplit(t *testing.T, nodes int) *split {
	t.Helper()
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	s := &split{t: t, net: partition.New(t, nodes), rnd: rand.New(rand.NewSource(seed)), terms: map[string]bool{}}
	var raft []string
	for id := 1; id <= nodes; id++ {
		p := harness.NewNodeAt(t, id, partition.Host(id)+":7000", "--protected-mode", "no", "--request-timeout", "1s",
			"--cache-bytes", "16mb",
			"--election-timeout", splitElection.String())
		p.Prefix = partition.Command(id)
		s.c = append(s.c, p)
		raft = append(raft, partition.Host(id)+":8000")
	}
	s.c.FoundAt(raft)
	s.recovered()
	return s
}

// injectFaults injects every fault once, in random order. It calls before ahead of each fault, which lasts until hold
// returns.
func (s *split) injectFaults(before func(), hold func(f partition.Fault, alone []int)) {
	s.t.Helper()
	faults := s.net.Faults()
	s.rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	start := time.Now()
	for _, f := range faults {
		before()
		// On a busy machine a node may have lost its leader again, and would then have reacted before the fault.
		s.recovered()
		leader := s.c.Leader(s.t)
		s.terms[leader.RaftField("term")] = true
		s.t.Logf("%7v %s, node %d leads", time.Since(start).Round(time.Millisecond), f.Name, leader.ID)
		alone, heal := s.net.Begin(f, s.rnd, leader.ID)
		hold(f, alone)
		if slices.Contains(alone, leader.ID) && len(alone) <= len(s.c)/2 {
			nodetest.Leader(s.t, s.c, leader) // on a busy machine the election may outlast hold
		}
		s.dropped += s.net.Dropped()
		heal()
		s.recovered()
	}
	s.t.Logf("%7v healed; %d packets were dropped, and there were %d terms",
		time.Since(start).Round(time.Millisecond), s.dropped, len(s.terms))
	if s.dropped < 100 || len(s.terms) < 4 {
		s.t.Error("the faults had too little effect")
	}
}

// recovered waits until every node takes writes.
func (s *split) recovered() {
	s.t.Helper()
	healed := time.Now()
	for _, p := range s.c {
		nodetest.Eventually(s.t, fmt.Sprintf("node %d takes a write", p.ID), func() bool {
			_, err := p.Do("INCR", fmt.Sprint("healed:", p.ID))
			age := p.Info("raft_staleness_ms")
			return err == nil && age >= 0 && age < int(splitElection.Milliseconds())
		})
	}
	if took := time.Since(healed); took > 2*time.Second {
		s.t.Logf("%v until all nodes take writes", took.Round(time.Millisecond))
	}
}

// moment returns the duration of a fault, usually longer than an election.
func (s *split) moment() time.Duration {
	return 1500*time.Millisecond + time.Duration(s.rnd.Intn(1500))*time.Millisecond
}

// TestLongPartitionedData runs bank transfers, job queues, retried calls and lock holders through all nodes
// while the network between the nodes fails in all ways. No data may be lost or duplicated.
func TestLongPartitionedData(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	s := newSplit(t, 5)
	b := openBank(t, s.c)
	b.pause = 20 * time.Millisecond
	stop := make(chan struct{})
	moving := b.run(s.c, stop)
	j := startJobs(t, s.c)
	var repeated atomic.Int64
	var repeating sync.WaitGroup
	repeaters := make([]*retrier, 3)
	for i := range repeaters {
		repeaters[i] = newRetrier(s.c, i)
		repeating.Go(func() {
			if err := repeaters[i].run(stop, &repeated); err != nil {
				t.Error(err)
			}
		})
	}
	locks := holders{startHolder(t, s.c, "a"), startHolder(t, s.c, "b"), startHolder(t, s.c, "c")}
	faults := 0
	s.injectFaults(func() { faults++ }, func(partition.Fault, []int) {
		// The lock holder is paused during every second fault. If another takes the lock meanwhile, the
		// paused holder must be fenced when it continues.
		if h, _ := locks.latest(); h != nil && faults%2 == 0 {
			_ = h.cmd.Process.Signal(syscall.SIGSTOP)
			defer func() { _ = h.cmd.Process.Signal(syscall.SIGCONT) }()
		}
		time.Sleep(s.moment())
	})
	harness.AwaitProgress(t, &b.moved, 10)
	harness.AwaitProgress(t, &b.done, 50)
	harness.AwaitProgress(t, &b.reads, 50)
	harness.AwaitProgress(t, &repeated, 10)
	close(stop)
	moving.Wait()
	repeating.Wait()
	j.finish()
	checkOnce(t, s.c, repeaters)
	if tokens := locks.check(t); tokens < 3 {
		t.Errorf("the lock was taken only %d times", tokens)
	}
	for _, p := range s.c {
		b.settle(p)
	}
	t.Logf("%d transfers, %d of them with WATCH, %d more stale, %d unknown, %d reads",
		b.done.Load(), b.moved.Load(), b.stale.Load(),
		b.uncertain.Load(), b.reads.Load())
	if b.uncertain.Load() == 0 || b.stale.Load() == 0 {
		t.Error("no fault interrupted a transfer, or no two transfers conflicted")
	}
	s.c.AwaitAgreement(t)
}

// TestLongPartitionedMessages runs caching clients and subscribers on all nodes while the network between the
// nodes fails in all ways. A node that is cut off must empty its clients' caches and disconnect its
// subscribers.
func TestLongPartitionedMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	const lag = 2 * splitElection     // the default of tracking-max-lag
	const bound = lag + 3*time.Second // with a margin for a busy machine
	const longFault = bound + 2*lag   // leaves time for an election, so that a stale cache entry is noticed
	s := newSplit(t, 3)
	caches := startCaches(t, s.c, 12, bound)
	messages := startMessages(t, s.c, 5*time.Millisecond)
	var flushes, endings, lost map[int]int
	count := func() { // a node reacts to a fault only once, and may have done so when the test learns that it has begun
		flushes = caches.flushes()
		endings = messages.endings()
		lost = map[int]int{}
		for _, p := range s.c {
			lost[p.ID] = strings.Count(p.Output(), "peer lost")
		}
	}
	s.injectFaults(count, func(f partition.Fault, alone []int) {
		if f.Clients { // the node can't reach its clients
			time.Sleep(s.moment())
			return
		}
		begun := time.Now()
		if len(alone) == 0 {
			time.Sleep(s.moment())
			return
		}
		for _, id := range alone {
			nodetest.Eventually(t, fmt.Sprintf("%s: node %d drops its connections", f.Name, id), func() bool {
				return strings.Count(s.c[id-1].Output(), "peer lost") > lost[id]
			})
			nodetest.Eventually(t, fmt.Sprintf("%s: node %d empties the caches of its clients", f.Name, id),
				func() bool {
					return caches.flushes()[id] > flushes[id]
				})
			nodetest.Eventually(t, fmt.Sprintf("%s: node %d disconnects its subscribers", f.Name, id), func() bool {
				return messages.endings()[id] > endings[id]
			})
		}
		time.Sleep(time.Until(begun.Add(longFault)))
	})
	messages.finish()
	caches.finish()
	s.c.AwaitAgreement(t)
}
