package cache

import "redoubt/fsm/internal/prefetch"

// Preload prefetches the rows with the given IDs and, if withValues is set, the start of long values.
// The caller must be the writer, or hold the store's read lock.
//
// Each pass follows one level of indirection for all rows, so that their CPU cache misses overlap. A complete cache
// needs no shard locks: only publishing adds, moves or removes its rows, and the caller excludes that. Otherwise the
// writer holds the shard locks across passes; readers do not, to avoid contention.
func (c *Cache) Preload(ids []uint64, isWriter, withValues bool) {
	b := c.Batch()
	defer b.Close()
	complete := c.Complete()
	table := func(id uint64) *rowTable {
		if complete {
			return &c.shard(id).rows
		}
		if !isWriter {
			b.Close()
		}
		return &b.lock(id).rows
	}
	for _, id := range ids {
		table(id).index.Prefetch(id)
	}
	long := make([]uint64, 0, 64)
	for _, id := range ids {
		if table(id).prefetch(id).shared != nil && withValues {
			long = append(long, id)
		}
	}
	for _, id := range long {
		if v := table(id).get(id).shared; v != nil {
			prefetch.Start(v.bytes)
		}
	}
}

func (t *rowTable) prefetch(id uint64) cell {
	ref := t.index.Get(id)
	c := t.at(ref)
	if c.exists() {
		prefetch.Bytes(c.header, uintptr(min(t.classes[ref.class()].cellBytes, steppedMax)))
	}
	if c.shared != nil {
		prefetch.Value(c.shared)
	}
	return c
}
