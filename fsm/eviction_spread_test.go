package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/redis/slots"
)

var (
	everySlot    = slots.Range{Last: slots.Count - 1}.Set()
	spreadPrefix = &slots.Placement{Prefixes: [][]byte{[]byte("cache:")}}
)

func (tm *txnMachine) becomeHome(rule *slots.Placement, served, fenced slots.Set) {
	tm.do(func(tx *Txn) {
		home := keyspace.Rule{Placement: rule, IsHome: true}
		tx.SetOwnership(&Ownership{Served: served, Fenced: fenced, Rule: home})
	})
}

func (tm *txnMachine) setNumbered(db int, prefix string, count int, expireAt int64) {
	tm.do(func(tx *Txn) {
		tx.Use(db)
		for i := range count {
			tx.Put(fmt.Append(nil, prefix, i), Row{Kind: String, ExpireAt: expireAt})
		}
	})
}

// wantSpreadFirst evicts so many spread keys, and then a home key.
func (tm *txnMachine) wantSpreadFirst(cursor *EvictionCursor, spread int) {
	tm.t.Helper()
	for left := spread; left >= 0; left-- {
		if got := tm.evict(cursor, 1, 1); len(got) != 1 || strings.HasPrefix(got[0], "cache:") != (left > 0) {
			tm.t.Fatalf("evicted %q with %d spread keys left", got, left)
		}
	}
}

// TestSpreadKeysAreEvictedFirst has home keys that are older than the spread keys, and expire sooner.
func TestSpreadKeysAreEvictedFirst(t *testing.T) {
	for name, test := range map[string]struct {
		rule        *slots.Placement
		shared, own int64
	}{
		"prefix":               {rule: spreadPrefix, shared: 1},
		"prefix and own limit": {rule: spreadPrefix, own: 1},
		"database":             {rule: &slots.Placement{DB: 1}, shared: 1},
	} {
		for p := AllKeysLRU; p <= VolatileTTL; p++ {
			for _, cacheBytes := range []int64{0, 4 << 20} {
				t.Run(fmt.Sprint(name, "/", p, "/", cacheBytes), func(t *testing.T) {
					own := keyspace.DatabaseLimit{MaxMemory: test.own}
					tm := withLimits(t, cacheBytes, Limit{MaxMemory: test.shared, Policy: p}, own)
					if test.rule.DB != 0 {
						tm.do(func(tx *Txn) { tx.FlushDB(test.rule.DB) })
					}
					var cursor EvictionCursor
					for round := range 3 { // the first keys precede the rule, and the last ones a restart
						tm.setNumbered(test.rule.DB, "cache:", 5, 1<<51)
						tm.becomeHome(test.rule, everySlot, everySlot)
						if round == 2 {
							tm.reopen()
						}
						if got := tm.evict(&cursor, 1, 1); got != nil {
							t.Fatalf("evicted %q in place of frozen keys", got)
						}
						tm.becomeHome(test.rule, everySlot, slots.Set{})
						tm.wantSpreadFirst(&cursor, 5)
					}
				})
			}
		}
	}
}

func TestEvictionFindsFewSpreadKeysOnDisk(t *testing.T) {
	for _, p := range []Policy{AllKeysLRU, VolatileTTL} {
		tm := withLimits(t, 0, Limit{MaxMemory: 1, Policy: p})
		tm.o.RowInfoBytes = 64 << 10 // and as much for the history
		tm.reopen()
		tm.becomeHome(spreadPrefix, everySlot, slots.Set{})
		tm.setNumbered(0, "job:", 20_000, 1<<50)
		var cursor EvictionCursor
		for round := range 2 {
			tm.m.SetClock(int64(1+2*round) * 60_000)
			tm.setNumbered(0, "cache:", 3, 1<<51)
			tm.m.SetClock(int64(2+2*round) * 60_000)
			tm.setNumbered(0, "job:", 20_000, 1<<50) // they displace the spread keys from the history
			if tm.m.store.Cache().KnowsPrefixed.Load() {
				t.Fatalf("%v: no spread key is unknown", p)
			}
			tm.wantSpreadFirst(&cursor, 3)
			if !tm.m.store.Cache().KnowsPrefixed.Load() {
				t.Errorf("%v: each eviction of a home key walks the database", p)
			}
		}
	}
}

func TestEvictionWaitsOnlyForEvictableKeys(t *testing.T) {
	tm := withLimits(t, 4<<20, Limit{MaxMemory: 1, Policy: VolatileLRU})
	tm.setNumbered(0, "cache:lasting", 5, 0)
	tm.setNumbered(0, "cache:{hidden}", 5, 1<<51)
	tm.becomeHome(spreadPrefix, slots.Range{Last: 1}.Set(), slots.Set{})
	tm.wantSpreadFirst(new(EvictionCursor), 0)
	tm.becomeHome(spreadPrefix, everySlot, slots.Set{})
	tm.wantSpreadFirst(new(EvictionCursor), 5)
}

// TestSkippedStrataHideNoKey changes keys between searches, while the cache grows and overflows into the history.
func TestSkippedStrataHideNoKey(t *testing.T) {
	tm := newTxnMachine(t, 256<<10)
	tm.do(func(tx *Txn) {
		tx.SetSettings(Settings{Limit: Limit{Policy: VolatileLRU, Samples: 5}, Packing: DefaultPacking})
	})
	random, c := rand.New(rand.NewPCG(1, 2)), tm.m.store.Cache()
	for round := range 100 {
		tm.do(func(tx *Txn) {
			for range 50 {
				tx.Use(random.IntN(2))
				tx.Put(fmt.Append(nil, random.IntN(2000)), Row{Kind: String, ExpireAt: random.Int64N(2) << 50})
				tx.Delete(fmt.Append(nil, random.IntN(8000)))
			}
		})
		db := round % 2
		var found []cache.UsageRecord
		for from, passed := 0, 0; from < c.Strata(); from += passed {
			found, passed = c.AppendStrata(found, from, 1<<db)
		}
		if want := tm.m.Stats().DB[db].Expires; int64(len(found)) != want {
			t.Fatalf("round %d: the strata have %d of %d keys", round, len(found), want)
		}
	}
}

func TestReadsOfAnotherNodeCount(t *testing.T) {
	for _, p := range []Policy{AllKeysLRU, VolatileLFU} {
		for _, place := range []string{"cache", "history", "disk"} {
			limit := Limit{MaxMemory: 1, Policy: p}
			follower := withLimits(t, 4<<20, limit)
			leader := withLimits(t, map[string]int64{"cache": 4 << 20}[place], limit)
			if place == "disk" {
				leader.reopen()
			}
			follower.m.TakeReads(true)
			follower.do(func(tx *Txn) { tx.Lookup([]byte("k003")) }) // all nodes see that
			follower.read(func(tx *Txn) {
				tx.Peek([]byte("k006"))
				tx.Lookup([]byte("missing"))
			})
			if samples := follower.m.TakeReads(true); samples != nil {
				t.Errorf("samples without a read: %x", samples)
			}
			for range 256 {
				follower.read(func(tx *Txn) { tx.Lookup([]byte("k000")) })
			}
			leader.m.SetClock(1)
			leader.m.SetClock(1000)
			leader.m.CountReads(append(follower.m.TakeReads(true), "truncated"...))
			var cursor EvictionCursor
			var gone []string
			for range limitedKeys {
				gone = append(gone, leader.evict(&cursor, 1<<20, 10)...)
			}
			if at := slices.Index(gone, "k000"); at < 3*limitedKeys-1 { // a search that overlaps a flush may repeat keys
				t.Errorf("%v, %s: the hot key was evicted as number %d", p, place, at)
			}
		}
	}
}

func TestSamplesOfReadsAreBounded(t *testing.T) {
	const keys = 20_000
	tm := withLimits(t, 16<<20, Limit{Policy: AllKeysLRU})
	tm.setNumbered(0, "key", keys, 0)
	tm.m.TakeReads(true)
	for i := range keys {
		tm.read(func(tx *Txn) { tx.Lookup(fmt.Append(nil, "key", i)) })
	}
	if size := len(tm.m.TakeReads(false)); size != 120<<10 {
		t.Errorf("the samples have %d bytes", size)
	}
}
