package cache

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// TestCacheCollision stores two keys with the same ID.
func TestCacheCollision(t *testing.T) {
	c := New(1<<20, 0)
	c.coverage.Store(coversAll)
	a := rowEntry(1, 42, []byte("a"), datatype.Row{Kind: datatype.String})
	b := rowEntry(1, 42, []byte("b"), datatype.Row{Kind: datatype.String})
	c.Offer(a, false)
	c.remove(b)
	if c.Get(1, 42, []byte("a"), false) != a || !c.Complete() {
		t.Fatal("removing one key took out another")
	}
	c.Offer(b, false)
	if c.Get(1, 42, []byte("a"), false) != nil || c.Get(1, 42, []byte("b"), false) != b {
		t.Fatal("two keys in one place")
	}
	if c.Complete() {
		t.Fatal("a row left the cache, which still counts as complete")
	}
}

func TestCacheIsBounded(t *testing.T) {
	c := New(1<<20, 0)
	for i := range 20000 {
		key := fmt.Appendf(nil, "key%d", i)
		c.Offer(rowEntry(1, layout.KeyHash(key), key, datatype.Row{Kind: datatype.String, Value: make([]byte, i%512)}),
			false)
	}
	st := c.Stats()
	if st.Bytes > st.Capacity || st.Bytes < st.Capacity/2 || st.Keys == 0 {
		t.Fatalf("%+v", st)
	}
	for i := range c.shards {
		s := &c.shards[i]
		n, used := 0, int64(0)
		for at := s.queue.newer(0); at != 0; at = s.queue.newer(at) {
			n, used = n+1, used+s.entries.Get(s.queue.links[at].id).Cost()
		}
		if n != s.entries.count || used != s.used {
			t.Fatalf("shard %d: list of %d (%d bytes), map of %d (%d bytes)", i, n, used, s.entries.count, s.used)
		}
	}
}

func TestCacheKeepsHotKeys(t *testing.T) {
	c := New(1<<20, 0)
	key := func(i int) []byte { return fmt.Appendf(nil, "key%d", i) }
	insert := func(i int) {
		c.Offer(rowEntry(1, layout.KeyHash(key(i)), key(i), datatype.Row{Kind: datatype.String}), false)
	}
	for i := range 1000 {
		insert(i)
	}
	for i := 1000; i < 50000; i++ {
		insert(i)
		c.Get(1, layout.KeyHash(key(i%1000)), key(i%1000), false)
	}
	kept := 0
	for i := range 1000 {
		if c.Get(1, layout.KeyHash(key(i)), key(i), false) != nil {
			kept++
		}
	}
	if kept < 950 {
		t.Fatalf("%d of 1000 hot keys survived a stream of cold ones", kept)
	}
	if c.Get(2, layout.KeyHash(key(1)), key(1), false) != nil {
		t.Fatal("spaces are mixed up")
	}
	if st := c.Stats(); st.Hits == 0 || st.Misses == 0 {
		t.Fatal("hits are not counted")
	}
}

// TestEntryOverhead measures the memory of an entry besides its key and value. The cache needs it to limit
// its size.
func TestEntryOverhead(t *testing.T) {
	const n = 100_000
	var before, after runtime.MemStats
	for range 3 { // empties the pools of earlier tests
		runtime.GC()
	}
	runtime.ReadMemStats(&before)
	c := New(1<<40, 0)
	for i := range n {
		key := fmt.Appendf(nil, "key:%012d", i)
		c.Offer(rowEntry(0, layout.KeyHash(key), key, datatype.Row{Kind: datatype.String, Value: make([]byte, 64)}),
			false)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	payload := len(fmt.Appendf(nil, "key:%012d", 0)) + 64
	got := int(after.HeapAlloc-before.HeapAlloc)/n - payload
	t.Logf("%d bytes an entry beside key and value", got)
	if got > EntryOverhead || got < EntryOverhead/2 {
		t.Errorf("entryOverhead is %d", EntryOverhead)
	}
	runtime.KeepAlive(c)
}

// rowEntry returns an entry with a row, as it is read from the engine.
func rowEntry(space uint32, hash uint64, key []byte, row datatype.Row) *Entry {
	e := NewEntry(space, hash, key)
	e.Row = row
	return e
}

// TestPeekAll: it finds what peek finds, also with many ids of one shard, and leaves no shard locked.
func TestPeekAll(t *testing.T) {
	c := New(64<<20, 0)
	var ids []uint64
	var want []*Entry
	for i := range uint64(64) {
		id := i * shardCount / 4
		ids = append(ids, id)
		if i%3 != 0 {
			c.put(NewEntry(0, id, []byte{byte(i)}), &datatype.Row{Kind: datatype.String}, nil)
			want = append(want, c.Peek(id))
		}
	}
	ids = append(ids, 1) // of an empty shard
	for range 2 {
		if got := c.PeekAll(nil, ids); !slices.Equal(got, want) || slices.Contains(got, nil) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
	}
}

// TestBatchLocks: a batch holds exactly the shards that it has changed, until it is closed.
func TestBatchLocks(t *testing.T) {
	c := New(1<<20, 0)
	c.Start(true)
	locked := func() (shards []int) {
		for i := range c.shards {
			if c.shards[i].mu.TryLock() {
				c.shards[i].mu.Unlock()
			} else {
				shards = append(shards, i)
			}
		}
		return shards
	}
	b := c.Batch()
	b.Publish(NewEntry(0, 3, nil), &datatype.Row{Kind: datatype.String}, 0, nil)
	b.Publish(NewEntry(0, 3+shardCount, nil), &datatype.Row{Kind: datatype.String}, 0, nil)
	b.Publish(NewEntry(0, shardCount-1, nil), &datatype.Row{}, 0, nil)
	if got := locked(); !slices.Equal(got, []int{3, shardCount - 1}) {
		t.Errorf("the batch holds the shards %v", got)
	}
	b.Close()
	if got := locked(); got != nil {
		t.Errorf("the shards %v stay locked", got)
	}
}
