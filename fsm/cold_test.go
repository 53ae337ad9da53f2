package fsm

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

const (
	coldKeys = 400
	readTime = time.Millisecond
)

// slowMachine is a machine on the fake clock whose rows are only on a slow disk. Each of the keys key0, key1 and so on
// has a block of its own, and expires at time 1000.
type slowMachine struct {
	*txnMachine
	slow atomic.Bool
	// onRead, if set, is called in each slow read, and afterRead once before the lookup of the next one continues.
	onRead, afterRead atomic.Pointer[func()]

	mu                   sync.Mutex
	reads, running, peak int
}

func coldKey(i int) []byte { return fmt.Append(nil, "key", i) }

func coldValue(i int) []byte { return []byte(fmt.Sprint(i, strings.Repeat(".", 5000))) }

// withSlowMachine runs a test in a bubble. fill may add data.
func withSlowMachine(t *testing.T, fill func(tx *Txn), test func(t *testing.T, c *slowMachine)) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowMachine{txnMachine: &txnMachine{t: t}}
		c.o = testOptions(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(c.delay)))
		c.o.Version = gate.CheapScans
		c.o.CacheBytes = 64 << 20
		c.o.NoCompactions = true
		start := time.Now()
		c.o.Clock = func() int64 {
			if after := c.afterRead.Swap(nil); after != nil {
				(*after)()
			}
			return int64(time.Since(start))
		}
		c.o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
			if string(args[0]) != "F" {
				return testExec(tx, args)
			}
			c.call(tx)
			return resp.OK
		}
		c.o.Prefetcher = func(args [][]byte) []Prefetch {
			if name := string(args[0]); name != "GET" && name != "EXPIRE" {
				return nil
			}
			return []Prefetch{func(tx *Txn) { tx.Lookup(args[1]) }}
		}
		c.open = func() *Machine { return openMachine(t, c.o) }
		c.m = c.open()
		c.do(func(tx *Txn) {
			for i := range coldKeys {
				tx.Put(coldKey(i), Row{Kind: String, Value: coldValue(i), ExpireAt: 1000})
			}
			if fill != nil {
				fill(tx)
			}
			tx.Use(1) // opening the state reads the first block of the expiry table, but not the last one
			tx.Put(coldKey(0), Row{Kind: String, ExpireAt: 5000})
		})
		c.reopen()
		apply(t, c.m, 1, call(0, "SET hot 0 0"), call(0, "SET other 0 0"))
		synctest.Wait() // for Pebble to read the statistics of its tables
		c.slow.Store(true)
		defer c.slow.Store(false)
		test(t, c)
	})
}

func (c *slowMachine) delay(op errorfs.Op) error {
	if op.Kind != errorfs.OpFileReadAt || !c.slow.Load() {
		return nil
	}
	c.count(1)
	defer c.count(-1)
	if during := c.onRead.Load(); during != nil {
		(*during)()
	}
	time.Sleep(readTime)
	return nil
}

func (c *slowMachine) count(delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads += max(delta, 0)
	c.running += delta
	c.peak = max(c.peak, c.running)
}

// measure returns the fake time that work takes, and its disk reads.
func (c *slowMachine) measure(work func()) (took time.Duration, reads int) {
	start, before := time.Now(), c.readCount()
	work()
	return time.Since(start), c.readCount() - before
}

func (c *slowMachine) readCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reads
}

// whileParked calls write after the next disk read, but before its reader takes the lock again.
func (c *slowMachine) whileParked(write func()) {
	c.onRead.Store(new(func() {
		c.onRead.Store(nil)
		c.afterRead.Store(&write)
	}))
}

// write applies calls whose rows are in memory, or whose reads are fast.
func (c *slowMachine) write(list ...Call) {
	c.slow.Store(false)
	defer c.slow.Store(true)
	apply(c.t, c.m, 1, list...)
}

func (c *slowMachine) readAll(lines ...string) string {
	req := &Request{Calls: calls(0, lines...)}
	if _, err := c.m.Read(req, 0); err != nil {
		c.t.Fatal(err)
	}
	return strings.ReplaceAll(show(req.Replies...), ".", "")
}

func coldLines(format string, count int) (lines []string) {
	for i := range count {
		lines = append(lines, fmt.Sprintf(format, i))
	}
	return lines
}

func putLongString(tx *Txn) {
	tx.Put([]byte("long"), Row{Kind: String, Value: make([]byte, 2*layout.LongRow)})
}

// TestNoLockIsHeldAcrossDiskReads runs everything that reads the disk beside the applier, and publishes a write during
// each of its reads.
func TestNoLockIsHeldAcrossDiskReads(t *testing.T) {
	for name, work := range map[string]func(c *slowMachine){
		"lookup":     func(c *slowMachine) { c.readAll("GET key1") },
		"pipeline":   func(c *slowMachine) { c.readAll(coldLines("GET key%d", 50)...) },
		"scan":       func(c *slowMachine) { c.readAll("GET key1", "SCAN 0 10") },
		"random key": func(c *slowMachine) { c.readAll("RANDOMKEY") },
		"parts":      func(c *slowMachine) { c.readAll("GET long") },
		"one part": func(c *slowMachine) {
			key := []byte("long")
			c.read(func(tx *Txn) {
				if row := tx.LookupLazy(key); row != nil {
					tx.LongString(key, row).Read(layout.LongRow, layout.LongRow+1)
				}
			})
		},
		"estimate": func(c *slowMachine) {
			c.m.Estimate(0, func(tx *Txn) int64 { return tx.DataSize(nil, tx.Peek(coldKey(1))) })
		},
		"dry run": func(c *slowMachine) {
			slow := call(0, "GET key1")
			slow.Slow = true
			c.m.FirstCostly(&Request{}, []Call{slow}, true)
		},
		"load":         func(c *slowMachine) { c.m.Load(&Request{}, calls(0, coldLines("EXPIRE key%d 1", 50)...)) },
		"load expired": func(c *slowMachine) { c.m.LoadExpired(2000, 50, int64(time.Hour)) },
		"expiry check": func(c *slowMachine) { c.m.ExpireDue(100) },
		"warm":         func(c *slowMachine) { c.m.WarmCache(unpaced) },
		"eviction": func(c *slowMachine) {
			if _, err := c.m.EvictionCandidates(new(EvictionCursor), 1, 1<<20, 10); err != nil {
				c.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fill := func(tx *Txn) {
				putLongString(tx)
				s := tx.Settings()
				s.Limit = Limit{MaxMemory: 1, Policy: VolatileTTL, Samples: 5}
				tx.SetSettings(s)
			}
			withSlowMachine(t, fill, func(t *testing.T, c *slowMachine) {
				var writer sync.Mutex
				c.onRead.Store(new(func() {
					if writer.TryLock() {
						defer writer.Unlock()
						apply(t, c.m, 1, call(0, "INCR hot"))
					}
				}))
				if _, reads := c.measure(func() { work(c) }); reads == 0 {
					t.Error("nothing was read from the disk")
				}
			})
		})
	}
}

// TestCachedLargeReadsPassColdOnes starts a large read of a cached key while two others wait for the disk.
func TestCachedLargeReadsPassColdOnes(t *testing.T) {
	for name, walk := range map[string]func(tx *Txn, keys [][]byte){
		"lookups": func(tx *Txn, keys [][]byte) {
			for _, key := range keys {
				tx.Lookup(key)
			}
		},
		"scan": func(tx *Txn, _ [][]byte) { testExec(tx, call(0, "SCAN 0 1000").Args) },
	} {
		t.Run(name, func(t *testing.T) {
			withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) { passColdReads(t, c, walk) })
		})
	}
}

func passColdReads(t *testing.T, c *slowMachine, walk func(tx *Txn, keys [][]byte)) {
	c.m.env.exec = func(tx *Txn, args [][]byte) resp.Reply {
		gathered := tx.Gather()
		gathered.Add(tx.UnitBytes() / 16)
		if string(args[0]) == "WALK" {
			walk(tx, args[1:])
		}
		return resp.OK
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	for keys := range slices.Chunk(coldLines("key%d", 100), 50) {
		readers.Go(func() {
			req := &Request{Calls: calls(0, "WALK "+strings.Join(keys, " "))}
			req.Calls[0].Read = true
			if _, err := c.m.Read(req, 0); err != nil || show(req.Replies...) != show(resp.OK) {
				t.Errorf("a cold read got %v, %v", req.Replies, err)
			}
		})
	}
	time.Sleep(20 * readTime) // each of them learns from one lookup that it is cold
	if took, _ := c.measure(func() { c.readAll("GET hot") }); took > 0 || len(c.m.env.largeReads.slow) == 0 {
		t.Errorf("the cached read took %v", took)
	}
}

// TestParkedReadsAreAtomic changes the state while a read waits for the disk. The read must see either all of the entry
// or nothing, and must not leave an old row in the cache.
func TestParkedReadsAreAtomic(t *testing.T) {
	for _, test := range []struct {
		name         string
		reads, write []string
		want, later  string
	}{
		{
			"unrelated write", []string{"GET hot", "GET key1", "GET key2"}, []string{"INCR other"},
			"$1 0 $5001 1 $5001 2 ", "$1 0 $5001 1 $5001 2 ",
		},
		{
			"earlier key", []string{"GET hot", "GET key1"}, []string{"INCR hot"},
			"$1 0 $5001 1 ", "$1 1 $5001 1 ",
		},
		{
			"later key", []string{"GET hot", "GET key1", "GET other"}, []string{"INCR hot", "INCR other"},
			"$1 1 $5001 1 $1 1 ", "$1 1 $5001 1 $1 1 ",
		},
		{
			"new key", []string{"GET hot", "GET key1", "GET new"}, []string{"INCR hot", "SET new n 0"},
			"$1 1 $5001 1 $1 n ", "$1 1 $5001 1 $1 n ",
		},
		{"same key", []string{"GET key1"}, []string{"SET key1 v 0"}, "$1 v ", "$1 v "},
		{"deletion", []string{"GET key1"}, []string{"DEL key1"}, "$-1 ", "$-1 "},
		{"parts", []string{"GET long"}, []string{"SET long v 0"}, "$1 v ", "$1 v "},
		{"flush", []string{"GET hot", "GET key1", "GET other"}, []string{"FLUSHDB"}, "$-1 $-1 $-1 ", "$-1 $-1 $-1 "},
		{"swap", []string{"GET key1", "GET hot"}, []string{"SWAPDB 0 1"}, "$5001 1 $1 0 ", "$-1 $-1 "},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSlowMachine(t, putLongString, func(t *testing.T, c *slowMachine) {
				c.whileParked(func() { c.write(calls(0, test.write...)...) })
				for _, want := range []string{test.want, test.later} {
					if got := c.readAll(test.reads...); got != want {
						t.Errorf("got %.100q, want %q", got, want)
					}
				}
			})
		})
	}
}

// TestParkedReadOfDroppedPages deletes a collection while its page is read. The missing pages are no damage.
func TestParkedReadOfDroppedPages(t *testing.T) {
	key := []byte("hash")
	withSlowMachine(t, func(tx *Txn) { putHash(tx, key, 2000) }, func(t *testing.T, c *slowMachine) {
		c.read(func(tx *Txn) { tx.Peek(key) })
		c.whileParked(func() {
			c.write(call(0, "DEL hash"))
			if err := c.m.store.WriteBuffers(true); err != nil {
				t.Error(err)
			}
		})
		fields := -1
		c.read(func(tx *Txn) { fields = walkHash(tx, key, 2000) })
		if fields != 0 {
			t.Errorf("%d fields", fields)
		}
	})
}

func putHash(tx *Txn, key []byte, fields int) {
	h := tx.Hash(key, nil)
	for i := range fields {
		h.Set(fmt.Append(nil, i), make([]byte, 4*btree.PageBytes/10))
	}
	h.Save()
}

// walkHash reads up to limit fields of a hash as a command would, and returns their number.
func walkHash(tx *Txn, key []byte, limit int) (fields int) {
	tx.announce(int64(limit))
	tx.Hash(key, tx.Lookup(key)).All(func(_, _ []byte) bool {
		fields++
		return fields < limit
	})
	return fields
}

// TestConflictsEnd reads a different cold key on each try, and then a key that changes during every disk read.
func TestConflictsEnd(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		c.onRead.Store(new(func() { c.write(call(0, "INCR hot")) }))
		tries, detached := 0, false
		c.read(func(tx *Txn) {
			tries++
			tx.Lookup(coldKey(tries))
			detached = tx.Lookup([]byte("hot")) != nil && tx.rows.Detached()
		})
		if tries != conflictsMax+1 || !detached {
			t.Errorf("%d tries; read from a snapshot: %v", tries, detached)
		}
	})
}

// TestConflictEndsTheCall checks that a call does not keep the lock beyond its cost limit once it is doomed, and that its
// panics are not reported.
func TestConflictEndsTheCall(t *testing.T) {
	for _, rest := range []func(tx *Txn){
		func(tx *Txn) { tx.AddCost(attachedCostMax + 1) },
		func(tx *Txn) { _ = tx.Lookup([]byte("hot")).Value[0] },
		func(tx *Txn) { // as a script calls a command
			defer func() {
				if cause := recover(); cause != nil {
					tx.NotePanic(cause)
					panic(cutOff{})
				}
			}()
			_ = tx.Lookup([]byte("hot")).Value[0]
		},
	} {
		withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
			c.m.env.panicked = func(cause any, _ []byte) { t.Errorf("reported %v", cause) }
			c.whileParked(func() { c.write(call(0, "INCR hot")) })
			begun, ended := 0, 0
			c.read(func(tx *Txn) {
				begun++
				tx.Lookup(coldKey(1))
				rest(tx)
				ended++
			})
			if begun != 2 || ended != 1 {
				t.Errorf("%d tries have begun, and %d ended", begun, ended)
			}
		})
	}
}

// TestMissingKeysDoNotConflictForever reads a missing key, which is never cached, before a busy one. That must not need
// a snapshot, which would drain the write buffers.
func TestMissingKeysDoNotConflictForever(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		writes := c.m.store.Writes()
		c.read(func(tx *Txn) {
			before := c.m.store.DiskReads().Lookups
			tx.Lookup([]byte("missing"))
			if c.m.store.DiskReads().Lookups > before {
				tx.rows.Park(func() { c.write(call(0, "INCR hot")) })
			}
			tx.Lookup([]byte("hot"))
		})
		if c.m.store.Writes() != writes {
			t.Error("the read has drained the write buffer")
		}
	})
}

func TestReadsOfOneRequestOverlap(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		took, reads := c.measure(func() { c.readAll(coldLines("GET key%d", coldKeys)...) })
		if reads < coldKeys || took > time.Duration(reads)*readTime/8 {
			t.Errorf("%d reads took %v", reads, took)
		}
	})
}

func TestDiskQueueIsBounded(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		var clients sync.WaitGroup
		for _, line := range coldLines("GET key%d", coldKeys) {
			clients.Go(func() { c.readAll(line) })
		}
		clients.Wait()
		if want := max(store.ParallelReads, runtime.GOMAXPROCS(0)); c.peak != want {
			t.Errorf("%d reads at once, want %d", c.peak, want)
		}
	})
}

func TestWalksReadAhead(t *testing.T) {
	const fields = 2000
	key := []byte("hash")
	withSlowMachine(t, func(tx *Txn) { putHash(tx, key, fields) }, func(t *testing.T, c *slowMachine) {
		c.read(func(tx *Txn) { tx.Peek(key) })
		_, few := c.measure(func() { c.read(func(tx *Txn) { walkHash(tx, key, 10) }) })
		took, all := c.measure(func() { c.read(func(tx *Txn) { walkHash(tx, key, fields) }) })
		if few > all/10 || took > time.Duration(all)*readTime/2 {
			t.Errorf("10 fields need %d reads; all need %d, which took %v", few, all, took)
		}
	})
}

// TestLoadedWritesDoNotWait also covers the first cold pipeline, before which nothing has shown that the disk is slow.
func TestLoadedWritesDoNotWait(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		lines := coldLines("EXPIRE key%d 5000", 101)
		for _, list := range [][]Call{calls(0, lines[:100]...), calls(0, lines[100:]...)} {
			req, in := new(Request), c.m
			if !in.IsCold(list) || in.Load(req, list) != len(list) || !req.Cold || in.IsCold(list) {
				t.Fatalf("%d calls were not loaded", len(list))
			}
			if _, reads := c.measure(func() { apply(t, c.m, 1, list...) }); reads != 0 {
				t.Errorf("the applier made %d reads for %d calls", reads, len(list))
			}
			if waits := time.Duration(in.TakeWriteWaits()); waits < time.Duration(len(list))*readTime {
				t.Errorf("a replay of %d calls is expected to wait for %v", len(list), waits)
			}
		}
	})
}

func TestOnlyRepeatedColdWritesPrefetch(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		for i, queue := range []string{"a", "b", "c", "b"} {
			predicted := false
			c.do(func(tx *Txn) {
				tx.Lookup(coldKey(10 * (i + 1)))
				tx.PrefetchIfCold([]byte(queue), func() []Prefetch {
					predicted = true
					return nil
				})
			})
			if predicted != (i == 3) {
				t.Errorf("write %d has prefetched: %v", i, predicted)
			}
		}
	})
}

func TestLoadStopsAtItsBudget(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		c.m.ahead.prefetcher.budget = 50 * int64(len(coldValue(0)))
		list := calls(0, coldLines("EXPIRE key%d 5000", coldKeys)...)
		ready := c.m.Load(new(Request), list)
		if ready < 40 || ready > 50+store.ParallelReads || c.m.IsCold(list[:ready]) {
			t.Errorf("%d calls are ready", ready)
		}
	})
}

// TestApplierPrefetchesInRounds applies another node's first cold pipeline, whose rows exceed the budget many times.
func TestApplierPrefetchesInRounds(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		c.m.ahead.prefetcher.budget = 20 * int64(len(coldValue(0)))
		e := remoteEntry(c.m.Applied().Index+1, 1, calls(0, coldLines("EXPIRE key%d 5000", coldKeys)...)...)
		took, reads := c.measure(func() {
			if err := c.m.Apply([]Entry{e}); err != nil {
				t.Fatal(err)
			}
		})
		if took > time.Duration(reads)*readTime/8 || time.Duration(c.m.LastDiskWait()) < took/2 {
			t.Errorf("%d reads took %v, of which %v count as waits", reads, took, time.Duration(c.m.LastDiskWait()))
		}
	})
}

func TestLoadedSweepsDoNotWait(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		for swept := 0; swept < coldKeys; {
			ready, waited := c.m.LoadExpired(2000, coldKeys, int64(2*readTime))
			if ready > 2*store.ParallelReads && coldKeys-swept > 2*store.ParallelReads || waited == 0 {
				t.Fatalf("%d keys were loaded in %v", ready, waited)
			}
			before := c.m.store.DiskReads().Slow
			swept += int(apply(t, c.m, 2000, call(0, fmt.Sprint("SWEEP ", ready)))[0].Int)
			if slow := c.m.store.DiskReads().Slow - before; slow != 0 {
				t.Fatalf("the applier waited for %d rows", slow)
			}
		}
	})
}

// TestExpiryCheckSeesConcurrentWrites adds a key that expires early while the check reads the expiry table. The check
// must not raise its bound past that key.
func TestExpiryCheckSeesConcurrentWrites(t *testing.T) {
	for _, written := range []bool{false, true} {
		withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
			c.onRead.Store(new(func() {
				if c.onRead.Swap(nil) == nil {
					return
				}
				c.write(call(1, "SET early 1 500"))
				if written && c.m.store.WriteBuffers(true) != nil {
					t.Error("the buffers were not written")
				}
			}))
			if c.m.ExpireDue(100) || c.onRead.Load() != nil || !c.m.ExpireDue(600) {
				t.Errorf("the key is not due (written: %v)", written)
			}
		})
	}
}

func TestCloseEndsParkedReads(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		var read sync.WaitGroup
		read.Go(func() {
			if _, err := c.m.Read(&Request{Calls: calls(0, coldLines("GET key%d", coldKeys)...)}, 0); !errors.Is(err, ErrClosed) {
				t.Errorf("the read returned %v", err)
			}
		})
		synctest.Wait()
		c.slow.Store(false)
		if err := c.m.Close(); err != nil {
			t.Error(err)
		}
		read.Wait()
	})
}

// Reads on a snapshot do not take the lock, and so do not notice that the store is closed.
func TestInterruptEndsColdWalks(t *testing.T) {
	lookUp := func(tx *Txn) {
		tx.detach()
		for i := range coldKeys {
			tx.Lookup(coldKey(i))
		}
	}
	scan := func(tx *Txn) {
		tx.Scan(0, func([]byte, *Row) bool {
			tx.AddCost(attachedCostMax / 10)
			return true
		})
	}
	read := func(m *Machine, req *Request) error {
		_, err := m.Read(req, 0)
		return err
	}
	draft := func(m *Machine, req *Request) error {
		_, err := m.Draft(req, nil)
		return err
	}
	for name, walk := range map[string]struct {
		call func(tx *Txn)
		run  func(m *Machine, req *Request) error
	}{"lookups": {lookUp, read}, "scan": {scan, read}, "draft": {lookUp, draft}} {
		withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
			c.call = walk.call
			c.onRead.Store(new(c.m.Interrupt))
			req := &Request{Calls: calls(0, "F")}
			req.Calls[0].Read = true
			var err error
			_, reads := c.measure(func() { err = walk.run(c.m, req) })
			if !errors.Is(err, ErrClosed) || reads > coldKeys/10 {
				t.Errorf("%s: %v after %d reads", name, err, reads)
			}
		})
	}
}

func TestDraftReportsDiskWaits(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		c.call = func(tx *Txn) { tx.Lookup(coldKey(7)) }
		req := &Request{Calls: calls(0, "F"), Clock: c.o.Clock}
		if _, err := c.m.Draft(req, nil); err != nil || !req.Cold || req.Ran != 0 {
			t.Errorf("error %v, cold %v, ran for %d ns", err, req.Cold, req.Ran)
		}
	})
}
