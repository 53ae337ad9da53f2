package node

import (
	"cmp"
	"math"

	"redoubt/fsm"
	"redoubt/internal/system/memory"
	"redoubt/raftnode/raftlog"
)

const (
	// cacheDivisor sizes the default hot-key cache as a fraction of memory. A node uses two to four times its cache
	// size in total, and three nodes must fit on one machine.
	cacheDivisor = 16
	// cacheFallback is the default if the amount of memory is unknown.
	cacheFallback = 256 << 20
)

// withMemoryDefaults fills in what depends on the memory of the machine, or on the container's limit.
func (c Config) withMemoryDefaults() Config {
	c.availableMemory = cmp.Or(c.availableMemory, memory.Available())
	if c.availableMemory == 0 {
		c.CacheBytes = cmp.Or(c.CacheBytes, cacheFallback)
	}
	c.CacheBytes = cmp.Or(c.CacheBytes, max(c.availableMemory/cacheDivisor, memory.MinCache))
	return c
}

// scaled shrinks a size if the node has little memory.
func (c Config) scaled(usual int64) int64 { return memory.Scale(usual, c.availableMemory) }

// MemoryBytes returns the maximum memory used by the node's caches and buffers. It excludes client requests, replies
// and uncollected garbage.
func (c Config) MemoryBytes() int64 {
	c = c.withMemoryDefaults()
	return c.CacheBytes + 2*c.headerBytes() + c.blockCacheBytes() + 2*c.bufferBytes() +
		c.scaled(fsm.MemTables*stateMemTableMax+raftlog.MemTables*logMemTableMax) + c.logTailBytes()
}

// stateMemory returns the state machine's memory-related options.
func (c Config) stateMemory() fsm.Options {
	return fsm.Options{
		CacheBytes:      c.CacheBytes,
		BlockCacheBytes: c.blockCacheBytes(),
		RowInfoBytes:    c.headerBytes(),
		BufferBytes:     c.bufferBytes(),
		MemTableBytes:   c.stateMemTable(),
		OpenTables:      openTables(openFilesMax()),
		Sizes:           c.Sizes,
	}
}

// blockCacheBytes returns the block cache size in addition to its share of CacheBytes. That share of a small cache
// cannot hold the index and filter blocks of a few hundred megabytes of rows, which doubles the cost of reads.
func (c Config) blockCacheBytes() int64 {
	return c.scaled(min(max(64<<20-c.CacheBytes, 8<<20), 32<<20))
}

// bufferBytes returns the write buffer size. A second buffer of the same size may be flushing concurrently.
//
// A large buffer absorbs repeated updates and reduces compactions, and it must exceed half a memtable. The upper limit
// bounds log replay after a crash: small rows trigger a snapshot long before 512 MB, but collection pages can fill it
// and take half a minute to replay. A small cache gets a smaller share, because buffers keep evicted rows alive.
//
// With little memory the buffer shrinks last, because a small one is copied into memtables instead of being ingested.
func (c Config) bufferBytes() int64 {
	return min(max(c.CacheBytes/2-32<<20, min(c.scaled(64<<20), 32<<20)), 512<<20)
}

// stagger reduces a threshold by up to a quarter, differently on each node. All nodes apply the same entries. With
// equal thresholds they would flush and make snapshots at the same time, and no node would be free for clients.
func stagger(node uint64, bytes int64) int64 {
	_, part := math.Modf(float64(node) * math.Phi) // spreads consecutive numbers
	return bytes - int64(part*float64(bytes)/4)
}

// headerBytes returns the budget for retaining the headers of rows evicted from the cache, which lets a write skip
// reading the old row. While all headers fit, lookups of missing keys also bypass Pebble. With maxmemory eviction,
// access statistics use the same amount again.
func (c Config) headerBytes() int64 {
	return max(c.CacheBytes/2, min(c.CacheBytes, 64<<20), c.scaled(16<<20)) * 4 / 3
}

// logTailBytes returns how much of the log is kept in memory for followers and for the applier. Until the tail has
// reached this size, each commit allocates memory. It holds at least two full entries, or the applier would read them
// back from disk.
func (c Config) logTailBytes() int64 {
	return min(max(c.CacheBytes/16, c.scaled(8<<20), 2<<20), 16<<20)
}

// unitMB returns how many megabytes one command or transaction may change: four times the cache size, up to 2 GB. With
// the default cache that is a quarter of memory.
func (c Config) unitMB() uint32 { return uint32(min(c.CacheBytes*4>>20, 2048)) }
