package fsm

import (
	"fmt"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// coldMachine returns a machine that was closed and opened again. It has the keys key0, key1... with the
// value 1.
func coldMachine(t *testing.T, o Options, rows int) *Machine {
	t.Helper()
	m := openMachine(t, o)
	var list []Call
	for i := range rows {
		list = append(list, call(0, fmt.Sprintf("SET key%d 1 0", i)))
	}
	apply(t, m, 1, list...)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	return openMachine(t, o)
}

// TestWarmCache fills the cache after a start. From the next entry on, the cache counts as complete.
func TestWarmCache(t *testing.T) {
	const n = 5000 // read in several steps
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes, o.RowInfoBytes = 1<<20, 1<<20
	m := coldMachine(t, o, n)
	apply(t, m, 2, call(0, "DEL key1"), call(0, "INCR key2"), call(0, "SET new 1 0"))
	m.WarmCache(unpaced)
	if m.store.Cache().Complete() {
		t.Fatal("the headers of rows are not up to date yet")
	}
	apply(t, m, 3, call(0, "DEL key3"), call(0, "INCR key4"))
	if !m.store.Cache().Complete() {
		t.Fatal("a row is missing")
	}
	if cached := m.Stats().CacheKeys; cached != n-1 {
		t.Fatalf("%d rows in the cache", cached)
	}
	for line, want := range map[string]string{"GET key1": "$-1 ", "GET key2": "$1 2 ", "GET key3": "$-1 ",
		"GET key4": "$1 2 ", "GET new": "$1 1 ", "GET key4999": "$1 1 ", "GET other": "$-1 ",
		"COUNT": fmt.Sprintf("*2 :%d :0 ", n-1)} {
		wantRead(t, m, 0, 0, line, want)
	}
	checkRows(t, m)

	// When the cache evicts rows again, infoCache must not have anything from before.
	apply(t, m, 4, call(0, "DEL key2"))
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	var more []Call
	for i := range 3 * n {
		more = append(more, call(0, fmt.Sprintf("SET more%d 1 0", i)))
	}
	apply(t, m, 5, more...)
	if m.store.Cache().Complete() {
		t.Fatal("no row had to go")
	}
	apply(t, m, 6, call(0, "SET key2 1 0"))
	checkRows(t, m)
}

// TestWarmCacheWithoutRoom has a cache that is too small for all rows. Filling it must not evict any.
func TestWarmCacheWithoutRoom(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = 2 * smallCacheBytes // blocks get half
	m := coldMachine(t, o, 5000)
	wantRead(t, m, 0, 0, "GET key4999", "$1 1 ")
	m.WarmCache(unpaced)
	apply(t, m, 2, call(0, "INCR key0"))
	if st := m.Stats(); m.store.Cache().Complete() || st.CacheBytes > st.CacheCapacity || st.CacheKeys < 64 {
		t.Fatalf("complete: %v, %+v", m.store.Cache().Complete(), st)
	}
	hits := m.Stats().CacheHits
	wantRead(t, m, 0, 0, "GET key4999", "$1 1 ")
	if m.Stats().CacheHits == hits {
		t.Error("a row that was asked for had to go")
	}
}

// TestWarmCacheWhileApplying changes rows while the cache is filled. No old row may come back, whether its
// change is in the cache, in a buffer or in the engine.
func TestWarmCacheWhileApplying(t *testing.T) {
	const n, rounds = 3000, 20
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes, o.BufferBytes = 64<<20, 100<<10
	m := coldMachine(t, o, n)
	var others sync.WaitGroup
	others.Go(func() { m.WarmCache(unpaced) })
	for round := range rounds {
		var list []Call
		for i := range n {
			if i%rounds >= round {
				list = append(list, call(0, fmt.Sprintf("INCR key%d", i)))
			}
		}
		apply(t, m, int64(2+round), list...)
		others.Go(func() { read(t, m, 0, 0, "COUNT") })
		if round%4 == 0 {
			if err := m.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	others.Wait()
	for i := range n {
		value := fmt.Sprint(2 + i%rounds)
		wantRead(t, m, 0, 0, fmt.Sprintf("GET key%d", i), fmt.Sprintf("$%d %s ", len(value), value))
	}
	checkRows(t, m)
}

// TestWarmCacheAfterFlush makes the cache complete while the engine still has the flushed rows. Warming must not add
// them, because reads preload a complete cache without locks.
func TestWarmCacheAfterFlush(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = 64 << 20
	m := coldMachine(t, o, 3000)
	apply(t, m, 2, call(0, "FLUSHDB"))
	if !m.store.Cache().Complete() {
		t.Fatal("the cache of an empty state is incomplete")
	}
	var lines []string
	for i := range preloadBatch {
		lines = append(lines, fmt.Sprintf("GET key%d", i))
	}
	var warming sync.WaitGroup
	warming.Go(func() { m.WarmCache(unpaced) })
	if _, err := m.Read(&Request{Calls: calls(0, lines...)}, 0); err != nil {
		t.Error(err)
	}
	warming.Wait()
	if cached := m.Stats().CacheKeys; cached != 0 {
		t.Errorf("%d flushed rows are in the cache", cached)
	}
}

func unpaced(int64) {}
