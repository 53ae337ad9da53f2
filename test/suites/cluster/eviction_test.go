package cluster_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// marginOf returns how far writes may exceed a small maxmemory: see internal/node/maxmemory/budget.go.
func marginOf(maxMemory int) int { return max(maxMemory/16, 64<<10) }

// awaitSettled waits until all nodes are within maxmemory and hold the same data.
func awaitSettled(t *testing.T, c harness.Nodes, maxMemory int) {
	t.Helper()
	nodetest.Eventually(t, "the nodes are within maxmemory, and equal", func() bool {
		used, keys := c[0].Info("used_memory"), fmt.Sprint(c[0].MustDo("DBSIZE"))
		for _, p := range c {
			if n := p.Info("used_memory"); n != used || n > maxMemory || fmt.Sprint(p.MustDo("DBSIZE")) != keys {
				return false
			}
		}
		return used >= 0
	})
	c.AwaitAgreement(t)
}

// flood sets keys in pipelines through a node until stop and ignores errors.
func flood(p *harness.Node, prefix string, stop <-chan struct{}, written *atomic.Int64) {
	const batch = 50
	value := strings.Repeat("v", 500)
	var conn *nodetest.Conn
	for n := 0; !harness.Ended(stop); n++ {
		if conn == nil {
			conn = harness.DialUntil(p.Addr, stop)
			if conn == nil {
				return
			}
		}
		var request []byte
		for i := range batch {
			request = append(request, nodetest.Command("SET", fmt.Sprintf("%s:%d:%d", prefix, n, i), value)...)
		}
		_, err := conn.Write(request)
		for i := 0; i < batch && err == nil; i++ {
			var reply any
			reply, err = conn.Receive()
			if reply == "OK" {
				written.Add(1)
			} else if harness.Outcome(err) == "unknown" && !strings.HasPrefix(fmt.Sprint(err), "UNCERTAIN") {
				break
			} else {
				err = nil
			}
		}
		if err != nil {
			conn.Close()
			conn = nil
		}
	}
}

// TestEviction writes many times maxmemory through all nodes at full speed and kills the leader meanwhile. No
// node may exceed maxmemory by more than the documented margin, and in the end all nodes hold the same data.
func TestEviction(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	const maxMemory = 2 << 20
	c := harness.StartCluster(t, "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru")
	nodetest.Eventually(t, "the limit is set", func() bool { return c[1].Info("maxmemory") == maxMemory })
	stop := make(chan struct{})
	var written atomic.Int64
	var highest atomic.Int64
	var wg sync.WaitGroup
	for _, p := range c {
		for i := range 3 {
			wg.Go(func() {
				flood(p, fmt.Sprint(p.ID, "-", i), stop, &written)
			})
		}
		wg.Go(func() {
			for ; !harness.Ended(stop); time.Sleep(20 * time.Millisecond) {
				if n := int64(p.Info("used_memory")); n > highest.Load() {
					highest.Store(n)
				}
			}
		})
	}
	harness.AwaitProgress(t, &written, 15_000) // 7 MB
	old := c.Leader(t)
	old.Kill()
	harness.AwaitProgress(t, &written, 10_000)
	old.Start()
	harness.AwaitProgress(t, &written, 5_000)
	close(stop)
	wg.Wait()
	// One margin for applied writes, one for the writes in flight at each node, and the last pipeline of each
	// node.
	bound := maxMemory + 4*marginOf(maxMemory) + 3*50*600
	t.Logf("%d keys written, %d bytes at most, %.2f times maxmemory",
		written.Load(), highest.Load(), float64(highest.Load())/maxMemory)
	if highest.Load() > int64(bound) || highest.Load() < maxMemory {
		t.Errorf("%d bytes at most, want %d to %d", highest.Load(), maxMemory, bound)
	}
	awaitSettled(t, c, maxMemory)
	if n := c.Leader(t).Info("evicted_keys"); n <= 0 {
		t.Errorf("evicted_keys is %d", n)
	}
	if n := c[0].Info("used_memory"); n < maxMemory-marginOf(maxMemory) {
		t.Errorf("%d bytes are left: too much was evicted", n)
	}
}

// TestEvictionsShareEntries writes small values to a full cache. Evictions must not follow each write with an entry of
// their own.
func TestEvictionsShareEntries(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	const maxMemory, writes = 1 << 20, 500
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--maxmemory", "1mb",
		"--maxmemory-policy", "allkeys-lru")
	p.Start()
	nodetest.Eventually(t, "the limit is set", func() bool { return p.Info("maxmemory") == maxMemory })
	within := func() bool { return p.Info("used_memory") <= maxMemory }
	var written atomic.Int64
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Go(func() { flood(p, "full", stop, &written) })
	harness.AwaitProgress(t, &written, 3000)
	close(stop)
	wg.Wait()
	nodetest.Eventually(t, "the data set is within its limit", within)
	conn := harness.DialUntil(p.Addr, nil)
	defer conn.Close()
	applied := func() int {
		n, _ := strconv.Atoi(p.RaftField("applied"))
		return n
	}
	begun, before := time.Now(), applied()
	for i := range writes {
		if _, err := conn.Do("SET", fmt.Sprint("key", i), strings.Repeat("v", 500)); err != nil {
			t.Fatal(err)
		}
		for range 10 { // so that an eviction finds no write to share an entry with
			if _, err := conn.Do("GET", "missing"); err != nil {
				t.Fatal(err)
			}
		}
	}
	// One in each pause, and one whenever an eighth of the margin is in excess.
	entries, most := applied()-before, writes+int(time.Since(begun)/(10*time.Millisecond))+
		writes*600/(marginOf(maxMemory)/8)+10
	if entries < writes || entries > most {
		t.Errorf("%d writes took %d entries, want at most %d", writes, entries, most)
	}
	nodetest.Eventually(t, "the data set is within its limit", within)
}

// TestEvictionSparesHotKeys reads some keys again and again while writes of other keys exceed maxmemory several times.
func TestEvictionSparesHotKeys(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, policy := range []string{"allkeys-lru", "allkeys-lfu"} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			const maxMemory, coldPerRound = 1 << 20, 100
			p := harness.StartNode(t)
			p.MustDo("CONFIG", "SET", "maxmemory", strconv.Itoa(maxMemory), "maxmemory-policy", policy)
			conn, value := harness.Dial(t, p.Addr), strings.Repeat("v", 1000)
			hot := harness.Numbered(50, func(i int) []string { return []string{fmt.Sprint("hot", i)} })
			for _, key := range hot {
				harness.DoAll(t, conn, []string{"SET", key, value})
			}
			for round := range 3 * maxMemory / len(value) / coldPerRound {
				for i := range coldPerRound {
					harness.DoAll(t, conn, []string{"SET", fmt.Sprint("cold", round, ":", i), value})
				}
				// A node notes uses in ticks of 100 ms. Within one tick, all keys are equally recent.
				time.Sleep(100 * time.Millisecond)
				harness.DoAll(t, conn, append([]string{"MGET"}, hot...))
			}
			nodetest.Eventually(t, "the node is within maxmemory", func() bool {
				return p.Info("used_memory") <= maxMemory
			})
			if left := p.MustDo(append([]string{"EXISTS"}, hot...)...).(int); left < len(hot)*8/10 {
				t.Errorf("%d of %d hot keys are left, and %v keys in all", left, len(hot), p.MustDo("DBSIZE"))
			}
		})
	}
}

const outOfMemory = "OOM command not allowed when used memory > 'maxmemory'."

// TestLongMaxMemory sets maxmemory through one node: the limit holds on all nodes, even after a restart with
// another --maxmemory. With noeviction, every node refuses writes that need memory and takes all others. With a
// volatile policy, only keys with an expiry time are evicted.
func TestLongMaxMemory(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, "--maxmemory", "7mb")
	nodetest.Eventually(t, "the limit of the flags is set", func() bool { return c[0].Info("maxmemory") == 7<<20 })
	c.Others(c.Leader(t))[0].MustDo("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-samples", "7",
		"hash-max-ziplist-entries", "9")
	seen := func() bool {
		for _, p := range c {
			if got := fmt.Sprint(p.MustDo("CONFIG", "GET", "maxmemory",
				"hash-max-listpack-entries")); got != "[maxmemory 1048576 hash-max-listpack-entries 9]" {
				return false
			}
		}
		return true
	}
	nodetest.Eventually(t, "the limit is seen by all", seen)
	for _, p := range c {
		p.Kill()
		p.Launch()
	}
	for _, p := range c {
		p.AwaitAnswer()
	}
	nodetest.Eventually(t, "the limit is seen after a restart", seen)

	value := strings.Repeat("v", 1000)
	full := func(p *harness.Node, ttl ...string) (written int) {
		for ; ; written++ {
			_, err := p.Do(append([]string{"SET", fmt.Sprint("key", p.ID, ttl, written), value}, ttl...)...)
			switch {
			case err == nil && written < 3000:
			case fmt.Sprint(err) == outOfMemory:
				return written
			default:
				t.Fatalf("after %d writes: %v", written, err)
			}
		}
	}
	written := full(c[0])
	if written < 900 || written > 1048 {
		t.Errorf("%d keys of 1 KB are within 1 MB", written)
	}
	for _, p := range c {
		nodetest.Eventually(t, "writes are refused on all nodes", func() bool {
			_, err := p.Do("APPEND", "k", "v")
			return fmt.Sprint(err) == outOfMemory
		})
		if got := p.MustDo("EXPIRE", "none", "1"); got != 0 {
			t.Errorf("EXPIRE: %v", got)
		}
	}
	for i := range 500 {
		c[1].MustDo("DEL", fmt.Sprint("key", 1, []string{}, i))
	}
	c[2].MustDo("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
	for i := range 3000 {
		c[1].MustDo("SET", fmt.Sprint("volatile", i), value, "EX", "10000")
	}
	awaitSettled(t, c, 1<<20)
	for i := 500; i < written; i++ {
		if c[1].MustDo("EXISTS", fmt.Sprint("key", 1, []string{}, i)) != 1 {
			t.Fatalf("key %d has no expiry time and was evicted", i)
		}
	}
	full(c[1]) // evicts the volatile keys until none is left
	if got := c[1].Info("evicted_keys"); got < 2900 {
		t.Errorf("%d keys evicted", got)
	}
	c[1].MustDo("CONFIG", "SET", "maxmemory", "0")
	c[1].MustDo("SET", "key", value)
}
