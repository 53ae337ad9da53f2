package node

import (
	"cmp"
	"math"

	"redoubt/fsm"
	"redoubt/internal/memory"
	"redoubt/raftnode/raftlog"
)

const (
	// cacheShare is the part of the memory that the cache of hot keys gets by default. A whole node takes two
	// to four times as much, and three nodes must fit on one machine.
	cacheShare = 16
	// cacheUnknown is the default where the system does not say how much memory it has.
	cacheUnknown = 256 << 20
	// cacheLeast is the smallest default.
	cacheLeast = 16 << 20
)

// defaultCacheBytes is a part of the memory of the machine, or of the container's limit.
func defaultCacheBytes() int64 {
	available := memory.Available()
	if available == 0 {
		return cacheUnknown
	}
	return max(available/cacheShare, cacheLeast)
}

// MemoryBytes returns how much memory the caches and buffers of a node take at most. That does not include the
// requests and replies of clients, and garbage that Go has yet to collect.
func (c Config) MemoryBytes() int64 {
	c.CacheBytes = cmp.Or(c.CacheBytes, defaultCacheBytes())
	return c.CacheBytes + c.headerBytes() + c.blockCacheBytes() + 2*c.bufferBytes() + fsm.MemTables*stateMemTable +
		raftlog.MemTables*logMemTable + c.logTailBytes()
}

// blockCacheBytes is for the blocks of the state. With less than 64 MB, the indexes and filters of a few
// hundred megabytes of rows evict each other. Reads, and writes that need the old value, then cost twice as
// much. A machine of 512 MB needs the rest for values of 64 MB, which a node holds up to three times.
func (c Config) blockCacheBytes() int64 { return max(c.CacheBytes, 32<<20) }

// bufferBytes is how much of the applied state waits in memory while as much is being written. A row that
// changes again meanwhile is written once, and larger batches need fewer compactions. The buffer is larger
// than half a memtable: see fsm/write_buffer.go. After a kill the log replays what was in it. Rows of 64 bytes never
// fill 512 MB before the log is due for a snapshot; pages of collections do, and take half a minute.
func (c Config) bufferBytes() int64 { return min(max(c.CacheBytes/2, 32<<20), 512<<20) }

// stagger makes a bound smaller by up to a fourth, differently on each node. All nodes apply the same entries:
// with equal bounds they would flush and make snapshots at the same time, and none would be free for clients.
func stagger(node uint64, bytes int64) int64 {
	_, part := math.Modf(float64(node) * math.Phi) // spreads consecutive numbers
	return bytes - int64(part*float64(bytes)/4)
}

// headerBytes is for what is remembered of rows that are no longer cached. A write to one of them then need not read it.
// While there is room for all keys, nor is the engine searched for a key that is missing.
func (c Config) headerBytes() int64 { return max(c.CacheBytes/2, min(c.CacheBytes, 64<<20)) }

// logTailBytes is how much of the log is kept in memory, for followers and for the applier. While it grows,
// each commit allocates memory.
func (c Config) logTailBytes() int64 { return min(max(c.CacheBytes/16, 8<<20), 16<<20) }
