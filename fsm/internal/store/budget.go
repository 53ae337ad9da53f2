package store

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
)

const (
	// The block cache is reserved one byte per stateBytesPerBlockByte of state, plus blockBytesPerKey per key. That
	// covers the index and filter blocks of all sstables, including obsolete rows.
	stateBytesPerBlockByte, blockBytesPerKey = 32, 4
	// uncachedKeyBytes is about what the key index and the usage history take for a key.
	uncachedKeyBytes = 96
	// rebalanceSteps is the number of steps in which the block cache yields memory to the row cache. Each step locks
	// all block cache shards.
	rebalanceSteps = 64
)

// cacheBudget divides Options.CacheBytes between the row cache, Pebble's block cache and the metadata for uncached
// keys.
//
// A cached row is worth more than a cached block, which mostly holds cold neighbours and duplicates the page cache. But
// unless index and filter blocks are in memory, each cold read takes several I/Os. Up to half of the budget is
// therefore reserved for those blocks and then for key metadata. The block cache also gets whatever the row cache
// leaves unused.
type cacheBudget struct {
	rows   *cache.Cache
	blocks *pebble.Cache
	total  int64 // including Options.BlockCacheBytes, which only blocks may use

	mu       sync.Mutex   // for rebalance
	withheld atomic.Int64 // from the blocks, for rows and keys
	release  func()

	filtersFit atomic.Bool // the bloom filters of all keys take at most half of the block cache
	shrunk     atomic.Bool // see ShrinkBlockCache
}

// newCacheBudget creates the block cache. The caller must Unref it.
func newCacheBudget(rows *cache.Cache, o *pebble.Options) *cacheBudget {
	total := rows.Capacity() + o.CacheSize
	// Pebble takes two memtables out of the block cache: the active one, and one that is flushed or kept for reuse.
	blocks := pebble.NewCache(total + 2*int64(o.MemTableSize))
	return &cacheBudget{rows: rows, blocks: blocks, total: total, release: func() {}}
}

// rebalance resizes both caches for the given key count and state size. The engine must be open.
func (b *cacheBudget) rebalance(keys, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	capacity := b.rows.Capacity()
	cached := b.rows.Stats()
	forBlocks, forKeys := min(bytes/stateBytesPerBlockByte+keys*blockBytesPerKey, capacity/2), int64(0)
	if b.rows.Partial() {
		forKeys = min(max(keys-cached.Keys, 0)*uncachedKeyBytes, capacity/2-forBlocks)
	}
	b.rows.Reserve(forBlocks + forKeys)
	withheld := min(cached.Bytes+forKeys, capacity)
	if growth := withheld - b.withheld.Load(); max(growth, -growth) > capacity/rebalanceSteps {
		b.release()
		b.withheld.Store(withheld)
		b.release = b.blocks.Reserve(int(withheld))
	}
	b.filtersFit.Store(keys*bloomBitsPerKey/8 <= (b.total-withheld)/2) // otherwise they would evict each other
}

// filtersFit reports whether the bloom filters can stay cached. If not, every lookup would load one again.
func (s *Store) filtersFit() bool { return s.budget.filtersFit.Load() && !s.budget.shrunk.Load() }

// ShrinkBlockCache takes the memory for applying entries of the given size out of the block cache until restore is
// called. A node with little memory cannot afford both.
func (s *Store) ShrinkBlockCache(entryBytes int64) (restore func()) {
	const copies = 4 // of a large value, until it is in the engine
	b := s.budget
	if entryBytes < b.total/16 {
		return func() {}
	}
	b.shrunk.Store(true)
	release := b.blocks.Reserve(int(min(copies*entryBytes, (b.total-b.withheld.Load())/4*3)))
	return func() {
		release()
		b.shrunk.Store(false)
	}
}
