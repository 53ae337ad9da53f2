package cache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"runtime/metrics"
	"slices"
	"testing"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

func numbered(i int) *Name {
	key := fmt.Appendf(nil, "key:%012d", i)
	return &Name{Hash: layout.KeyHash(key), Key: key}
}

func stringOf(size int) *datatype.Row {
	return &datatype.Row{Kind: datatype.String, Value: make([]byte, size)}
}

func (c *Cache) has(n *Name) bool {
	return c.Get(n.Space, n.Hash, n.Key, Lookup{NoCopy: true}, new(datatype.Row), nil)
}

func (c *Cache) publish(n *Name, row *datatype.Row) {
	b := c.Batch()
	defer b.Close()
	b.Publish(n, row, 0, &Infos{})
}

// TestCacheCollision stores two keys with the same ID.
func TestCacheCollision(t *testing.T) {
	c := New(1<<20, 0)
	c.Start(true)
	a, b := &Name{Hash: 42, Key: []byte("a")}, &Name{Hash: 42, Key: []byte("b")}
	c.Offer(a, stringOf(0), false, false)
	c.publish(b, &datatype.Row{})
	if !c.has(a) || !c.Complete() {
		t.Fatal("removing one key took out another")
	}
	c.Offer(b, stringOf(0), false, false)
	if c.has(a) || !c.has(b) {
		t.Fatal("two keys in one place")
	}
	if c.Complete() {
		t.Fatal("a row left the cache, which still counts as complete")
	}
}

// TestCacheModel compares a cache with a map, for keys and values of all classes. It keeps every row that it has read,
// and compares them only at the end, when their cells have been reused many times.
func TestCacheModel(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	text := func(limit int) []byte {
		b := make([]byte, random.IntN(limit)>>random.IntN(12))
		_, _ = source.Read(b)
		return b
	}
	for _, capacity := range []int64{1 << 20, 1 << 30} {
		c := New(capacity, 0)
		c.Start(true)
		names, model := make([]Name, 500), make([]datatype.Row, 500)
		for i := range names {
			names[i] = Name{Hash: random.Uint64() * shardCount, Key: text(keyMax >> (i % 12))}
		}
		var got, want []datatype.Row
		lookup := Lookup{Copies: new(Arena)}
		for step := range 50_000 {
			i := random.IntN(len(names))
			n := &names[i]
			var row datatype.Row
			var info layout.RowInfo
			c.Preload([]uint64{n.ID(), 1}, step%2 == 0, true)
			if c.Get(0, n.Hash, n.Key, lookup, &row, &info) || c.Complete() {
				got = append(got, row)
				want = append(want, model[i])
				if info != layout.InfoOf(0, n.Hash, len(n.Key), &model[i]) {
					t.Fatalf("step %d: wrong info %+v", step, info)
				}
			}
			model[i] = datatype.Row{}
			if random.IntN(4) > 0 {
				model[i] = datatype.Row{
					Kind: datatype.String, ExpireAt: random.Int64(), Version: uint64(step), Value: text(4 * inlineMax),
				}
			}
			c.publish(n, &model[i])
			if used := c.shards[0].rows.bytes; used > capacity/shardCount {
				t.Fatalf("step %d: the shard has %d bytes", step, used)
			}
		}
		if len(got) < 1000 || !reflect.DeepEqual(got, want) {
			t.Errorf("capacity %d: the %d rows that were read differ from those written", capacity, len(got))
		}
		for i := range names {
			c.publish(&names[i], &datatype.Row{})
		}
		if slots := len(c.shards[0].rows.index.slots); slots > idTableMin {
			t.Errorf("an empty index has %d slots", slots)
		}
		if st := c.Stats(); st.Bytes != 0 || st.Keys != 0 || c.Complete() != (capacity == 1<<30) {
			t.Errorf("an empty cache has %+v, and is complete: %v", st, c.Complete())
		}
	}
}

func TestCacheKeepsHotKeys(t *testing.T) {
	const hot = 1000
	c := New(512<<10, 0)
	for i := range 50 * hot {
		c.Offer(numbered(i), stringOf(0), false, false)
		c.has(numbered(i % hot))
	}
	kept := 0
	for i := range hot {
		if c.has(numbered(i)) {
			kept++
		}
	}
	if kept < hot*95/100 {
		t.Fatalf("%d of %d hot keys survived a stream of cold ones", kept, hot)
	}
}

// TestCacheHitRate compares with the best that a cache can do for independent requests: to keep the most popular keys.
func TestCacheHitRate(t *testing.T) {
	const room, requests = 10_000, 300_000
	c := New(room*footprint(numbered(0).Key, stringOf(0)), 0)
	zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, 10*room)
	hits, best := 0, 0
	for i := -requests; i < requests; i++ {
		rank := int(zipf.Uint64())
		if !c.has(numbered(rank)) {
			c.Offer(numbered(rank), stringOf(0), false, false)
		} else if i >= 0 {
			hits++
		}
		if rank < room && i >= 0 {
			best++
		}
	}
	if hits < best*92/100 {
		t.Errorf("%d hits, of %d that are possible", hits, best)
	}
}

// TestCacheMemory measures the heap while the size of the values shifts. The cache must count what it takes, and give
// the garbage collector next to nothing to mark.
func TestCacheMemory(t *testing.T) {
	const rows = 100_000
	heap := func() (bytes, objects, scanned int64) {
		runtime.GC()
		s := []metrics.Sample{
			{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/objects:objects"}, {Name: "/gc/scan/heap:bytes"},
		}
		metrics.Read(s)
		return int64(s[0].Value.Uint64()), int64(s[1].Value.Uint64()), int64(s[2].Value.Uint64())
	}
	bytesBefore, objectsBefore, scannedBefore := heap()
	c := New(128<<20, 0)
	for _, size := range []int{inlineMax, 200, 64} {
		for i := range rows {
			c.publish(numbered(i), stringOf(size))
		}
		bytes, objects, scanned := heap()
		if taken, counted := bytes-bytesBefore, c.Stats().Bytes; taken > counted*5/4 || taken < counted*3/4 {
			t.Errorf("values of %d bytes: the cache takes %d bytes, and counts %d", size, taken, counted)
		}
		if objects-objectsBefore > rows/10 || scanned-scannedBefore > 12*rows {
			t.Errorf("values of %d bytes: %d objects, %d bytes to scan", size, objects, scanned)
		}
	}
}

// TestBucketDropsNamesFirst: names must never cost the history a record.
func TestBucketDropsNamesFirst(t *testing.T) {
	const room = bucketLength / recordBytes
	h, u := usageHistory{buckets: make([]bucket, 1)}, &New(0, 0).usage
	for i := range room + 1 {
		_, full := h.buckets[0].add(UsageRecord{ID: uint64(i), lastUse: uint32(1 + i)}, numbered(i).Key, u)
		if full != (i == room) {
			t.Fatalf("record %d: the bucket is full: %v", i, full)
		}
		for s := range h.buckets[0].all {
			if (i < room/2 || len(s.name()) > 0) && !bytes.Equal(s.name(), numbered(int(s.id())).Key) {
				t.Fatalf("among %d records, number %d has the name %q", i+1, s.id(), s.name())
			}
		}
	}
	for i := range uint64(room + 1) {
		if r := h.take(i); (r.lastUse == uint32(1+i)) != (i > 0) {
			t.Errorf("record %d is %+v, but only the oldest should be gone", i, r)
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
	b.Publish(&Name{Hash: 3}, &datatype.Row{Kind: datatype.String}, 0, nil)
	b.Publish(&Name{Hash: 3 + shardCount}, &datatype.Row{Kind: datatype.String}, 0, nil)
	b.Publish(&Name{Hash: shardCount - 1}, &datatype.Row{}, 0, nil)
	if got := locked(); !slices.Equal(got, []int{3, shardCount - 1}) {
		t.Errorf("the batch holds the shards %v", got)
	}
	b.Close()
	if got := locked(); got != nil {
		t.Errorf("the shards %v stay locked", got)
	}
}
