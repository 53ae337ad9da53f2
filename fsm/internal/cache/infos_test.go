package cache

import (
	"fmt"
	"testing"

	"redoubt/fsm/internal/layout"
)

// TestInfoCache compares the cache with a map. It must never return anything outdated, and must forget only
// for lack of room.
func TestInfoCache(t *testing.T) {
	const keys = 15_000 // 64 sets have room for nearly all keys, whatever the seeds are
	h, want := NewInfos(infoSetBytes*64), make(map[string]layout.RowInfo)
	random := uint64(1)
	for range 20 * keys {
		random = layout.Mix(random + layout.Golden)
		key := fmt.Sprint("key", random%keys)
		now := layout.RowInfo{
			Exists:   random>>32%8 != 0,
			Version:  random >> 8,
			Sum:      random,
			Bytes:    int64(random >> 32 % 3 << (infoBytesBits - 1)),
			ExpireAt: int64(random >> 40 % 2 * 1893456000000),
		}
		if !now.Exists {
			now = layout.RowInfo{}
		}
		h.note(7, []byte(key), now)
		want[key] = now
		if !now.Exists {
			delete(want, key)
		}
	}
	known := 0
	for i := range keys {
		key := fmt.Sprint("key", i)
		got, ok := h.Find(7, []byte(key))
		if ok && got != want[key] {
			t.Fatalf("%s: %+v instead of %+v", key, got, want[key])
		}
		if ok {
			known++
		}
		if _, ok := h.Find(8, []byte(key)); ok {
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
	h, long := NewInfos(infoSetBytes), layout.RowInfo{Exists: true, Bytes: 1 << infoBytesBits}
	for space := range uint32(longInfosMax + 1) {
		h.note(space, nil, long)
	}
	if _, ok := h.Find(longInfosMax, nil); !ok || len(h.long) != longInfosMax {
		t.Errorf("the last one is known: %v, with %d", ok, len(h.long))
	}
}
