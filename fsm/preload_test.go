package fsm

import (
	"slices"
	"testing"
)

// TestNoPreloadWithoutLock: a read that was detached must not touch the cached rows, which the writer may change. This one
// would meet a nil machine.
func TestNoPreloadWithoutLock(t *testing.T) {
	tx := &Txn{snapshot: &sharedSnapshot{}}
	tx.preloadRows(calls(0, "GET a", "GET b", "GET c", "GET d"))
}

// TestPeekAll: it finds what peek finds, also with many ids of one shard, and leaves no shard locked.
func TestPeekAll(t *testing.T) {
	c := newCache(64 << 20)
	var ids []uint64
	var want []*entry
	for i := range uint64(callBatch) {
		id := i * cacheShards / 4
		if ids = append(ids, id); i%3 != 0 {
			c.put(newEntry(0, id, []byte{byte(i)}), &Row{Kind: String}, nil)
			want = append(want, c.peek(id))
		}
	}
	ids = append(ids, 1) // of an empty shard
	for range 2 {
		if got := c.peekAll(nil, ids); !slices.Equal(got, want) || slices.Contains(got, nil) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
	}
}
