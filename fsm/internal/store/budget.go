package store

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
)

const (
	// Rows leave blocks a byte for every stateBytesPerBlockByte of the state, and blockBytesPerKey for each key. That is
	// enough for the indexes and filters of all tables, including their obsolete rows.
	stateBytesPerBlockByte, blockBytesPerKey = 32, 4
	// rebalanceSteps is the number of steps in which the block cache gives way to rows. Each step locks all its shards.
	rebalanceSteps = 64
)

// cacheBudget divides Options.CacheBytes between the cache of rows and Pebble's cache of blocks.
//
// A cached row is worth more than a cached block, which mostly holds cold neighbours and which the kernel caches too.
// But without indexes and filters in memory, each cold read costs several. So rows leave room for those, up to half of
// the budget, and blocks get whatever rows do not take.
type cacheBudget struct {
	rows   *cache.Cache
	blocks *pebble.Cache
	total  int64 // including Options.BlockCacheBytes, which only blocks may use

	mu       sync.Mutex   // for rebalance
	withheld atomic.Int64 // from the blocks, for rows
	release  func()

	filtersFit atomic.Bool // the bloom filters of all keys take at most half of the block cache
}

// newCacheBudget creates the block cache. The caller must Unref it.
func newCacheBudget(rows *cache.Cache, o *pebble.Options) *cacheBudget {
	total := rows.Capacity() + o.CacheSize
	// Pebble takes two memtables out of the block cache: the active one, and one that is flushed or kept for reuse.
	blocks := pebble.NewCache(total + 2*int64(o.MemTableSize))
	return &cacheBudget{rows: rows, blocks: blocks, total: total, release: func() {}}
}

// rebalance adapts both caches to a state with so many keys and bytes. The engine must be open.
func (b *cacheBudget) rebalance(keys, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	capacity := b.rows.Capacity()
	b.rows.Reserve(min(bytes/stateBytesPerBlockByte+keys*blockBytesPerKey, capacity/2))
	forRows := b.rows.Stats().Bytes
	if growth := forRows - b.withheld.Load(); max(growth, -growth) > capacity/rebalanceSteps {
		b.release()
		b.withheld.Store(forRows)
		b.release = b.blocks.Reserve(int(forRows))
	}
	b.filtersFit.Store(keys*bloomBitsPerKey/8 <= (b.total-forRows)/2) // otherwise they would evict each other
}

// ShrinkBlockCache takes the memory for applying entries of the given size out of the block cache until restore is
// called. A node with little memory cannot afford both.
func (s *Store) ShrinkBlockCache(entryBytes int64) (restore func()) {
	const copies = 4 // of a large value, until it is in the engine
	b := s.budget
	if entryBytes < b.total/16 {
		return func() {}
	}
	return b.blocks.Reserve(int(min(copies*entryBytes, (b.total-b.withheld.Load())/4*3)))
}
