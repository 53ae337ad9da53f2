package fsm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// limited returns a machine with a memory limit.
func limited(t *testing.T, l Limit) *txnMachine {
	t.Helper()
	tm := newTxnMachine(t, 1<<20)
	tm.do(func(tx *Txn) { tx.SetSettings(Settings{Limit: l, Packing: DefaultPacking}) })
	return tm
}

func (tm *txnMachine) set(key string, at int64) {
	tm.t.Helper()
	tm.do(func(tx *Txn) { tx.Put([]byte(key), Row{Kind: String, Value: make([]byte, 50), ExpireAt: at}) })
}

// evict deletes the candidates of a search and returns their names.
func (tm *txnMachine) evict(cursor *EvictionCursor, wanted int64, limit int) (keys []string) {
	tm.t.Helper()
	candidates, err := tm.m.EvictionCandidates(cursor, 7, wanted, limit)
	if err != nil {
		tm.t.Fatal(err)
	}
	tm.do(func(tx *Txn) {
		for _, v := range candidates {
			tx.Use(v.DB)
			tx.Evict(v.Key, v.Version)
		}
	})
	for _, v := range candidates {
		keys = append(keys, string(v.Key))
	}
	return keys
}

// TestEvict checks that an eviction spares keys that were written since the search, and ends when the data
// set is within its limit.
func TestEvict(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 150, Policy: AllKeysLRU, Samples: 5})
	for _, key := range []string{"a", "b", "c", "d"} {
		tm.set(key, 0) // 73 bytes each
	}
	candidates, err := tm.m.EvictionCandidates(&EvictionCursor{}, 1, 1<<20, 10)
	if err != nil || len(candidates) != 4 {
		t.Fatalf("candidates %v, %v", candidates, err)
	}
	written := string(candidates[0].Key)
	tm.set(written, 0)
	more := []bool{}
	tm.do(func(tx *Txn) {
		for _, v := range candidates {
			more = append(more, tx.Evict(v.Key, v.Version))
		}
		if tx.Lookup([]byte(written)) == nil || tx.Count(0) != 2 {
			t.Errorf("%d keys are left", tx.Count(0))
		}
	})
	if fmt.Sprint(more) != "[true true true false]" || tm.m.Stats().EvictedKeys != 2 {
		t.Errorf("more %v, %d evicted", more, tm.m.Stats().EvictedKeys)
	}
	if m := tm.m.Memory(); m.Over() || m.DataBytes != 146 {
		t.Errorf("%+v", m)
	}
}

// searches has both ways to find keys to evict: in the cache, which has every row, and with a walk through the engine.
var searches = map[string]func(*Machine){
	"in the cache": func(*Machine) {}, "with a walk": func(m *Machine) { m.store.Cache().MarkIncomplete() },
}

// TestEvictionOrder evicts by LRU and LFU policies: the coldest keys go first.
// Volatile policies evict only keys with an expiry time.
func TestEvictionOrder(t *testing.T) {
	for name, choose := range searches {
		t.Run(name, func(t *testing.T) { testEvictionOrder(t, choose) })
	}
}

func testEvictionOrder(t *testing.T, choose func(*Machine)) {
	names := func(prefix string, n int) (keys []string) {
		for i := range n {
			keys = append(keys, fmt.Sprintf("%s%02d", prefix, i))
		}
		return keys
	}
	for _, policy := range []Policy{AllKeysLRU, VolatileLRU, AllKeysLFU, VolatileLFU} {
		t.Run(policy.String(), func(t *testing.T) {
			tm := limited(t, Limit{MaxMemory: 1, Policy: policy, Samples: 100})
			at := int64(0)
			if policy.Volatile() {
				at = 1 << 40
				tm.set("lasting", 0)
			}
			tm.m.SetClock(60_000)
			cold, hot := names("cold", 20), names("hot", 20)
			for _, key := range append(slices.Clone(cold), hot...) {
				tm.set(key, at)
			}
			tm.m.SetClock(90_000)
			for _, key := range hot {
				for range 50 {
					tm.do(func(tx *Txn) { tx.Lookup([]byte(key)) })
				}
			}
			for _, key := range cold { // does not count as a use
				tm.do(func(tx *Txn) { tx.Peek([]byte(key)) })
			}
			choose(tm.m)
			var cursor EvictionCursor
			var gone []string
			for range 4 {
				gone = append(gone, tm.evict(&cursor, 1<<20, 5)...)
			}
			slices.Sort(gone)
			if !slices.Equal(gone, cold) {
				t.Errorf("evicted %v", gone)
			}
			for len(tm.evict(&cursor, 1<<20, 5)) > 0 {
			}
			left := tm.m.Memory().DataBytes
			if want := map[bool]int64{true: 79, false: 0}[policy.Volatile()]; left != want || tm.m.Memory().Evictable {
				t.Errorf("%d bytes are left", left)
			}
			tm.check()
		})
	}
}

// TestEvictionByExpiry evicts by volatile-ttl: in the order of expiry times, across all databases.
func TestEvictionByExpiry(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 1, Policy: VolatileTTL, Samples: 5})
	var want []string
	for i := range 30 {
		key := fmt.Sprintf("key%02d", i)
		want = append(want, key)
		tm.do(func(tx *Txn) {
			tx.Use(i * 7 % 3)
			tx.Put([]byte(key), Row{Kind: String, ExpireAt: 1<<40 + int64(i)})
		})
	}
	tm.set("lasting", 0)
	tm.do(func(tx *Txn) { // hashes whose fields expire before all keys
		for i := range 10 {
			h := openHash(tx, fmt.Sprint("hash", i))
			h.Set([]byte("f"), nil)
			h.SetExpiry([]byte("f"), 1<<39)
			h.Save()
		}
	})
	var cursor EvictionCursor
	var got []string
	for len(got) < 30 {
		some := tm.evict(&cursor, 1<<20, 4)
		if len(some) == 0 {
			break
		}
		got = append(got, some...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("evicted %v", got)
	}
	if tm.m.Memory().Evictable || tm.m.Memory().DataBytes == 0 {
		t.Errorf("%+v", tm.m.Memory())
	}
}

// TestRandomEviction evicts at random until nothing is left. Every key of every database must be evicted
// once.
func TestRandomEviction(t *testing.T) {
	for name, choose := range searches {
		t.Run(name, func(t *testing.T) { testRandomEviction(t, choose) })
	}
}

func testRandomEviction(t *testing.T, choose func(*Machine)) {
	for _, policy := range []Policy{AllKeysRandom, VolatileRandom} {
		tm := limited(t, Limit{MaxMemory: 1, Policy: policy, Samples: 5})
		for i := range 200 {
			tm.do(func(tx *Txn) {
				tx.Use(i % 3 * 5)
				tx.Put(fmt.Append(nil, i), Row{Kind: String, ExpireAt: 1 << 40})
			})
		}
		choose(tm.m)
		seen := map[string]bool{}
		var cursor EvictionCursor
		for {
			some := tm.evict(&cursor, 1<<20, 20)
			if len(some) == 0 {
				break
			}
			for _, key := range some {
				if seen[key] {
					t.Fatalf("%s was evicted twice", key)
				}
				seen[key] = true
			}
		}
		if len(seen) != 200 || tm.m.Memory().DataBytes != 0 {
			t.Errorf("%v: %d keys evicted", policy, len(seen))
		}
	}
}

// TestEvictionOfRecentChanges searches while the engine lacks a few changes. The search must neither bring them there
// nor miss them.
func TestEvictionOfRecentChanges(t *testing.T) {
	for _, policy := range []Policy{AllKeysLRU, VolatileLRU} {
		tm := limited(t, Limit{MaxMemory: 1, Policy: policy, Samples: 1})
		for i := range 300 {
			tm.set(fmt.Sprint("key", i), 1<<40)
		}
		tm.reopen()
		tm.do(func(tx *Txn) {
			tx.Delete([]byte("key1"))
			tx.Put([]byte("key2"), Row{Kind: String, ExpireAt: 1 << 40})
			tx.SetExpire([]byte("key3"), 0)
		})
		unwritten := tm.m.BufferedBytes()
		picked, err := tm.m.EvictionCandidates(&EvictionCursor{}, 1, 1<<20, 1000)
		if err != nil || tm.m.BufferedBytes() != unwritten {
			t.Fatalf("%v; %d bytes were not written, now %d", err, unwritten, tm.m.BufferedBytes())
		}
		tm.do(func(tx *Txn) {
			for _, v := range picked {
				tx.Evict(v.Key, v.Version)
			}
		})
		if left := tm.m.Stats().DB[0].Keys; left > 10 || left != int64(299-len(picked)) {
			t.Errorf("%v: %d keys picked, %d are left", policy, len(picked), left)
		}
	}
}

// TestEvictionOfLongRows checks the size of a candidate whose value was not read as a whole.
func TestEvictionOfLongRows(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	if err := tm.m.Close(); err != nil {
		t.Fatal(err)
	}
	tm.o.FS, tm.o.Version = vfs.NewMem(), gate.RowsInParts
	tm.m = tm.open()
	tm.do(func(tx *Txn) {
		s := tx.Settings()
		s.Limit = Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5}
		tx.SetSettings(s)
		tx.Put([]byte("long"), Row{Kind: String, Value: make([]byte, 3*layout.LongRow)})
	})
	tm.reopen()
	picked, err := tm.m.EvictionCandidates(&EvictionCursor{}, 1, 1, 1)
	if err != nil || len(picked) != 1 || picked[0].Bytes != tm.m.Memory().DataBytes {
		t.Errorf("picked %+v of %d bytes, %v", picked, tm.m.Memory().DataBytes, err)
	}
}

// BenchmarkEvictionCandidates chooses 512 keys to evict.
func BenchmarkEvictionCandidates(b *testing.B) {
	for _, policy := range []Policy{AllKeysLRU, AllKeysRandom} {
		b.Run(policy.String(), func(b *testing.B) {
			m := openBench(b, 256<<20)
			fill(b, m, 100_000)
			m.env.exec = func(tx *Txn, _ [][]byte) resp.Reply {
				tx.SetSettings(Settings{Limit: Limit{Policy: policy, Samples: 5}, Packing: DefaultPacking})
				return resp.OK
			}
			apply(b, m, 1, call(0, "LIMIT"))
			var cursor EvictionCursor
			b.ReportAllocs()
			for b.Loop() {
				candidates, err := m.EvictionCandidates(&cursor, 1, 1<<40, 512)
				if err != nil || len(candidates) != 512 {
					b.Fatal(len(candidates), err)
				}
			}
		})
	}
}

// TestEvictionChecksItsPool: what an earlier search has left in the pool is not evicted if it was used since, or is
// gone.
func TestEvictionChecksItsPool(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5})
	for i := range 100 {
		tm.m.SetClock(int64(1+i) * usageTick)
		tm.set(fmt.Sprint("key", i), 0)
	}
	var cursor EvictionCursor
	got := tm.evict(&cursor, 1, 1)
	tm.m.SetClock(1000 * usageTick)
	tm.do(func(tx *Txn) {
		tx.Lookup([]byte("key1"))
		tx.Delete([]byte("key2"))
	})
	got = append(got, tm.evict(&cursor, 1, 1)...)
	if fmt.Sprint(got) != "[key0 key3]" {
		t.Errorf("evicted %v", got)
	}
}

// TestEvictionOfUnknownKeys: after a start, keys that nobody has used go first, and among them those that were written
// first. Of volatile-ttl, the order is exact.
func TestEvictionOfUnknownKeys(t *testing.T) {
	for _, policy := range []Policy{AllKeysLRU, VolatileLFU, VolatileTTL} {
		tm := limited(t, Limit{MaxMemory: 1, Policy: policy, Samples: 5})
		for i := range 100 {
			tm.set(fmt.Sprint("key", i), 1<<40+int64(i))
		}
		tm.reopen()
		tm.do(func(tx *Txn) { tx.Lookup([]byte("key1")) })
		want := map[bool]string{false: "[key0 key2 key3]", true: "[key0 key1 key2]"}[policy == VolatileTTL]
		if got := tm.evict(&EvictionCursor{}, 1<<20, 3); fmt.Sprint(got) != want {
			t.Errorf("%v has evicted %v", policy, got)
		}
	}
}

// TestUsageOfLongRows: a row that is too large for the cache, and is read in parts, is spared while it is in use.
func TestUsageOfLongRows(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5})
	tm.do(func(tx *Txn) {
		tx.SetVersion(gate.RowsInParts)
		tx.Put([]byte("long"), Row{Kind: String, Value: make([]byte, 2*layout.LongRow)})
	})
	tm.set("short", 0)
	tm.reopen()
	tm.read(func(tx *Txn) { tx.LookupLazy([]byte("long")) })
	if got := tm.evict(&EvictionCursor{}, 1, 1); fmt.Sprint(got) != "[short]" || tm.m.Stats().CacheKeys != 0 {
		t.Errorf("evicted %v, and %d rows are cached", got, tm.m.Stats().CacheKeys)
	}
}

// TestHistoryForgets: no record remains of keys that were deleted, or whose database was flushed.
func TestHistoryForgets(t *testing.T) {
	tm := limited(t, Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5})
	records := func() (n int) {
		c := tm.m.store.Cache()
		var all []cache.UsageRecord
		for from, visited := 0, 0; from < c.Strata(); from += visited {
			all, visited = c.AppendStrata(all, from, ^cache.Classes(0))
		}
		return len(all)
	}
	tm.do(func(tx *Txn) {
		for i := range 100 {
			tx.Use(i % 2)
			tx.Put(fmt.Append(nil, i), Row{Kind: String, Value: make([]byte, 10<<10)})
		}
	})
	all := records()
	tm.do(func(tx *Txn) {
		tx.Delete([]byte("0"))
		tx.FlushDB(1)
	})
	picked, err := tm.m.EvictionCandidates(&EvictionCursor{}, 1, 1, 1)
	if err != nil || len(picked) != 1 || picked[0].DB != 0 || all != 100 || records() != 49 {
		t.Errorf("picked %v, %v; %d of %d records are left", picked, err, records(), all)
	}
}

// TestEvictionOfLongNames: the names of one search fit into an entry of the log, and a key goes even if its name is
// more than a unit may change.
func TestEvictionOfLongNames(t *testing.T) {
	const size = 300 << 10
	tm := limited(t, Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5})
	tm.do(func(tx *Txn) {
		tx.SetVersion(gate.BoundedChores)
		for i := range 10 {
			tx.Put(append(make([]byte, size), byte(i)), Row{Kind: String})
		}
	})
	picked, err := tm.m.EvictionCandidates(&EvictionCursor{}, 1, 1<<40, 512)
	if err != nil || len(picked) != (1<<20)/size+1 {
		t.Fatalf("%d keys were picked, %v", len(picked), err)
	}
	tm.do(func(tx *Txn) {
		tx.unit.bytesMax = size / 2
		tx.Evict(picked[0].Key, picked[0].Version)
	})
	if left := tm.m.Stats().DB[0].Keys; left != 9 {
		t.Errorf("%d keys are left", left)
	}
}

// TestEvictionLeavesVictimsOnDisk evicts keys that are not cached. After a restart, the walk has to prove first that
// all keys are known, and must resume when one is not.
func TestEvictionLeavesVictimsOnDisk(t *testing.T) {
	const keys = 2000
	tm := newTxnMachine(t, 0)
	tm.do(func(tx *Txn) {
		tx.SetSettings(Settings{Version: gate.UnreadVictims, Limit: Limit{MaxMemory: 1, Policy: AllKeysLRU, Samples: 5}})
	})
	var cursor EvictionCursor
	blocksRead := func() int64 {
		tm.setNumbered(0, "key", keys, 0)
		if err := errors.Join(tm.m.Flush(), tm.m.Compact(t.Context())); err != nil {
			t.Fatal(err)
		}
		before := tm.m.EngineMetrics().BlockCache
		tm.evict(&cursor, 1<<20, keys/10)
		after := tm.m.EngineMetrics().BlockCache
		if left := tm.m.Stats().DB[0].Keys; left != keys-keys/10 {
			t.Fatalf("%d keys are left", left)
		}
		return after.Hits + after.Misses - before.Hits - before.Misses
	}
	if n := blocksRead(); n != 0 {
		t.Errorf("%d blocks were read", n)
	}
	tm.reopen()
	var rounds []int64
	for range 6 {
		rounds = append(rounds, blocksRead())
	}
	if rounds[0] == 0 || rounds[5] != 0 {
		t.Errorf("blocks read after a restart: %d", rounds)
	}
	tm.m.store.Cache().MarkIncomplete()
	if blocksRead() == 0 {
		t.Error("the walk has not resumed")
	}
}
