package node

import (
	"cmp"
	"math"

	"redoubt/fsm"
	"redoubt/internal/system/memory"
	"redoubt/raftnode/raftlog"
)

const (
	// cacheDivisor gives the cache of hot keys a sixteenth of the memory by default. A whole node takes two to four
	// times as much as its cache, and three nodes must fit on one machine.
	cacheDivisor = 16
	// cacheFallback is the default where the system does not say how much memory it has.
	cacheFallback = 256 << 20
	// cacheMin is the smallest default.
	cacheMin = 16 << 20
)

// defaultCacheBytes returns a fraction of the memory of the machine, or of the container's limit.
func defaultCacheBytes() int64 {
	available := memory.Available()
	if available == 0 {
		return cacheFallback
	}
	return max(available/cacheDivisor, cacheMin)
}

// MemoryBytes returns how much memory the caches and buffers of a node take at most. That does not include the
// requests and replies of clients, and garbage that Go has yet to collect.
func (c Config) MemoryBytes() int64 {
	c.CacheBytes = cmp.Or(c.CacheBytes, defaultCacheBytes())
	return c.CacheBytes + 2*c.headerBytes() + c.blockCacheBytes() + 2*c.bufferBytes() + fsm.MemTables*stateMemTable +
		raftlog.MemTables*logMemTable + c.logTailBytes()
}

// stateMemory returns the options of the state that determine its memory.
func (c Config) stateMemory() fsm.Options {
	return fsm.Options{
		CacheBytes:      c.CacheBytes,
		BlockCacheBytes: c.blockCacheBytes(),
		RowInfoBytes:    c.headerBytes(),
		BufferBytes:     c.bufferBytes(),
		MemTableBytes:   stateMemTable,
		OpenTables:      openTables(openFilesMax()),
	}
}

// blockCacheBytes returns what the block cache of the state gets besides its part of CacheBytes. A small cache cannot
// spare enough for the indexes and filters of a few hundred megabytes of rows, without which reads cost twice as much.
func (c Config) blockCacheBytes() int64 { return min(max(64<<20-c.CacheBytes, 8<<20), 32<<20) }

// bufferBytes returns the size of the write buffer. A second buffer of this size may be in the process of being
// written. A row that changes again while it is buffered is written only once, and larger batches need fewer
// compactions. The buffer must be larger than half a memtable. After a kill the log replays what was buffered, hence
// the upper limit: small rows trigger a snapshot before they fill 512 MB, but pages of collections do fill it, and
// take half a minute to replay. A small cache gets a smaller share, because the buffers keep its evicted rows alive.
func (c Config) bufferBytes() int64 { return min(max(c.CacheBytes/2-32<<20, 32<<20), 512<<20) }

// stagger reduces a threshold by up to a quarter, differently on each node. All nodes apply the same entries. With
// equal thresholds they would flush and make snapshots at the same time, and no node would be free for clients.
func stagger(node uint64, bytes int64) int64 {
	_, part := math.Modf(float64(node) * math.Phi) // spreads consecutive numbers
	return bytes - int64(part*float64(bytes)/4)
}

// headerBytes returns the budget for the headers of rows that are no longer cached. A write to such a row then need
// not read it. While the headers of all keys fit, a lookup of a missing key does not reach Pebble either. If keys are
// evicted, their access statistics take the same amount again.
func (c Config) headerBytes() int64 {
	return max(c.CacheBytes/2, min(c.CacheBytes, 64<<20), cacheMin) * 4 / 3
}

// logTailBytes returns how much of the log is kept in memory for followers and for the applier. Until the tail has
// reached this size, each commit allocates memory.
func (c Config) logTailBytes() int64 { return min(max(c.CacheBytes/16, 8<<20), 16<<20) }

// unitMB returns how many megabytes one call or transaction may change: four times the cache, but at most 2 GB. With
// the default cache that is a quarter of the memory.
func (c Config) unitMB() uint32 { return uint32(min(c.CacheBytes*4>>20, 2048)) }
