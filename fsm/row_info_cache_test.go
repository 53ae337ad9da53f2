package fsm

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestInfoCache compares the cache with a map. It must never return anything outdated, and must forget only
// for lack of room.
func TestInfoCache(t *testing.T) {
	const keys = 20_000 // 64 sets have room for nearly all keys, whatever the seeds are
	h, want := newInfoCache(infoSetBytes*64), make(map[string]rowInfo)
	random := uint64(1)
	for range 20 * keys {
		random = mix(random + golden)
		key := fmt.Sprint("key", random%keys)
		now := rowInfo{exists: random>>32%8 != 0, sum: random, bytes: int64(random >> 32 % 3 << (infoBytesBits - 1)),
			expireAt: int64(random >> 40 % 2 * 1893456000000)}
		if !now.exists {
			now = rowInfo{}
		}
		h.note(7, []byte(key), now)
		if want[key] = now; !now.exists {
			delete(want, key)
		}
	}
	known := 0
	for i := range keys {
		key := fmt.Sprint("key", i)
		got, ok := h.find(7, []byte(key))
		if ok && got != want[key] {
			t.Fatalf("%s: %+v instead of %+v", key, got, want[key])
		}
		if ok {
			known++
		}
		if _, ok := h.find(8, []byte(key)); ok {
			t.Fatalf("%s is known in another space", key)
		}
	}
	count, sets := 0, 0
	for _, s := range h.shards {
		count, sets = count+s.count, sets+len(s.sets)
	}
	if count != len(want) && !h.overfull {
		t.Fatalf("%d keys counted of %d", count, len(want))
	}
	for print := range h.long {
		if _, inSet := h.shard(print).get(print); !inSet {
			count++
		}
	}
	if known != count || known < len(want)*9/10 || sets > 64 {
		t.Fatalf("%d of %d headers known, %d counted, %d sets", known, len(want), count, sets)
	}
}

// TestInfoCacheForgetsLongRows: long rows of a database that was flushed leave room for others.
func TestInfoCacheForgetsLongRows(t *testing.T) {
	h, long := newInfoCache(infoSetBytes), rowInfo{exists: true, bytes: 1 << infoBytesBits}
	for space := range uint32(longInfosMax + 1) {
		h.note(space, nil, long)
	}
	if _, ok := h.find(longInfosMax, nil); !ok || len(h.long) != longInfosMax {
		t.Errorf("the last one is known: %v, with %d", ok, len(h.long))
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
	before := m.db.Metrics().BlockCache
	set(0)
	if after := m.db.Metrics().BlockCache; after.Hits+after.Misses > before.Hits+before.Misses+100 {
		t.Fatalf("blocks were read: %+v, then %+v", before, after)
	}
	wantRead(t, m, 0, 0, "COUNT", "*2 :100 :0 ")
	if _, err := m.Check(goOn); err != nil {
		t.Fatal(err)
	}
}

// TestInfoCacheGetsEvictedRows fills a cache that was complete. The rowInfo of every evicted row must be
// kept, however early the row was written.
func TestInfoCacheGetsEvictedRows(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = 64 * (entryOverhead + 32) * 8
	m := openMachine(t, o)
	left := 0
	for i := range 2000 {
		apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value%d 0", i, i)))
	}
	for i := range 2000 {
		key := fmt.Appendf(nil, "key%d", i)
		space := m.ks.dbs[0].space
		if m.cache.get(space, keyHash(key), key, true) != nil {
			continue
		}
		left++
		e := m.buffered(space, keyHash(key), key)
		if got, ok := m.infos.find(space, key); !ok || got != e.info() {
			t.Fatalf("of %s, %+v is remembered (%v) instead of %+v", key, got, ok, e.info())
		}
	}
	if left < 1000 {
		t.Fatalf("only %d rows have left the cache", left)
	}
}
