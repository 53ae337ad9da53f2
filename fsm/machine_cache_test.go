package fsm

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
)

// smallCacheBytes is enough for about eight small rows in each shard.
const smallCacheBytes = 64 * 100 * 8

// TestCompleteCache follows a machine whose cache first has every row and later has not. No row may count as
// missing because it has left the cache.
func TestCompleteCache(t *testing.T) {
	fs := vfs.NewMem()
	o := testOptions(t, fs)
	o.CacheBytes = smallCacheBytes
	m := openMachine(t, o)
	if !m.store.Cache().Complete() {
		t.Fatal("the cache of an empty machine does not count as complete")
	}
	const n = 2000
	set := func(from, to int) {
		var list []Call
		for i := from; i < to; i++ {
			list = append(list, call(0, fmt.Sprintf("SET key%d value%d 0", i, i)))
		}
		apply(t, m, 1, list...)
	}
	check := func(m *Machine, to int) {
		t.Helper()
		for i := range to {
			wantRead(t, m, 0, 0, fmt.Sprintf("GET key%d", i),
				fmt.Sprintf("$%d value%d ", len(fmt.Sprint("value", i)), i))
		}
		wantRead(t, m, 0, 0, fmt.Sprintf("GET key%d", n), "$-1 ")
		wantRead(t, m, 0, 0, "COUNT", fmt.Sprintf("*2 :%d :0 ", to))
	}
	set(0, 20)
	if !m.store.Cache().Complete() {
		t.Fatal("the cache lost a row")
	}
	check(m, 20)
	set(20, n)
	if m.store.Cache().Complete() {
		t.Fatal("a cache that let rows go counts as complete")
	}
	set(0, n) // rows that have left the cache must not be counted twice
	check(m, n)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, o)
	if m.store.Cache().Complete() {
		t.Fatal("an empty cache counts as complete though there are rows")
	}
	check(m, n)
	apply(t, m, 2, call(0, "FLUSHDB"))
	if !m.store.Cache().Complete() {
		t.Fatal("an empty machine's cache does not count as complete")
	}
	wantRead(t, m, 0, 0, "GET key1", "$-1 ")
	set(0, 20)
	check(m, 20)
}

func TestCachedReadDoesNotAllocate(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector drops pooled objects at random")
	}
	m := openMem(t)
	apply(t, m, 1, calls(0, "SET key value 90000")...)
	req := &Request{Calls: calls(0, "GET key", "GET key")}
	n := testing.AllocsPerRun(1000, func() {
		if _, err := m.Read(req, 5); err != nil {
			t.Fatal(err)
		}
	})
	if n >= 1 { // the garbage collector may empty the pool of transactions
		t.Errorf("%v allocations a request", n)
	}
}

// TestInfoCacheSavesReads replaces rows that have left the cache. The engine must not read them.
func TestInfoCacheSavesReads(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes, o.BufferBytes = 0, 1
	m := openMachine(t, o)
	set := func(expireAt int) {
		for i := range 100 {
			apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value%d %d", i, i, expireAt)))
		}
	}
	set(1000)
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	before := m.store.DB().Metrics().BlockCache
	set(0)
	if after := m.store.DB().Metrics().BlockCache; after.Hits+after.Misses > before.Hits+before.Misses+100 {
		t.Fatalf("blocks were read: %+v, then %+v", before, after)
	}
	wantRead(t, m, 0, 0, "COUNT", "*2 :100 :0 ")
	if _, err := m.Check(goOn); err != nil {
		t.Fatal(err)
	}
}

// TestInfoCacheGetsEvictedRows fills a cache that was complete. The info of every evicted row must be
// kept, however early the row was written.
func TestInfoCacheGetsEvictedRows(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = smallCacheBytes
	m := openMachine(t, o)
	left := 0
	for i := range 2000 {
		apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value%d 0", i, i)))
	}
	for i := range 2000 {
		key := fmt.Appendf(nil, "key%d", i)
		space := m.store.State().Keyspace.DBs[0].Space
		if m.store.Cache().Get(space, layout.KeyHash(key), key, cache.Lookup{NoCopy: true, NoTouch: true}, new(Row), nil) {
			continue
		}
		left++
		e := m.store.Buffered(space, layout.KeyHash(key), key)
		if got, ok := m.store.Infos().Find(space, key); !ok || got != e.Info() {
			t.Fatalf("of %s, %+v is remembered (%v) instead of %+v", key, got, ok, e.Info())
		}
	}
	if left < 1000 {
		t.Fatalf("only %d rows have left the cache", left)
	}
}
