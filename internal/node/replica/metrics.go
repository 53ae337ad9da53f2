package replica

import (
	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/numeric/histogram"
)

// EngineFigures holds the metrics of a Pebble database.
type EngineFigures struct {
	DiskBytes, Tables    uint64 // gauges from here on
	MemTables            uint64
	MemTableBytes        uint64
	L0Tables             uint64
	L0Sublevels          uint64
	ReadAmplification    uint64 // tables that a lookup may have to read
	CompactionDebtBytes  uint64
	CompactionsRunning   uint64
	BlockCacheBytes      uint64
	TableIterators       uint64
	WALFiles, WALBytes   uint64
	LevelBytes           []uint64
	Stalls               histogram.Counts // durations of write stalls, in ns
	Flushes, Compactions uint64           // counters from here on

	FlushedBytes     uint64
	CompactedIn      uint64 // bytes read by compactions
	CompactedOut     uint64 // bytes written by them
	BlockCacheHits   uint64
	BlockCacheMisses uint64
	FilterHits       uint64 // lookups that did not have to read a table
	FilterMisses     uint64
	WALWritten       uint64 // bytes
}

// MetricsOf converts the Pebble metrics, which are nil after the database was closed.
func MetricsOf(m *pebble.Metrics) (f EngineFigures) {
	if m == nil {
		return f
	}
	total := m.Total()
	f = EngineFigures{
		DiskBytes:           m.DiskSpaceUsage(),
		Tables:              uint64(max(0, total.TablesCount)),
		MemTables:           uint64(max(0, m.MemTable.Count)),
		MemTableBytes:       m.MemTable.Size,
		L0Tables:            uint64(max(0, m.Levels[0].TablesCount)),
		L0Sublevels:         uint64(max(0, m.Levels[0].Sublevels)),
		ReadAmplification:   uint64(max(0, m.ReadAmp())),
		CompactionDebtBytes: m.Compact.EstimatedDebt,
		CompactionsRunning:  uint64(max(0, m.Compact.NumInProgress)),
		BlockCacheBytes:     uint64(max(0, m.BlockCache.Size)),
		TableIterators:      uint64(max(0, m.TableIters)),
		WALFiles:            uint64(max(0, m.WAL.Files)),
		WALBytes:            m.WAL.PhysicalSize,
		Flushes:             uint64(m.Flush.Count),
		Compactions:         uint64(m.Compact.Count),
		FlushedBytes:        m.Levels[0].TableBytesFlushed,
		BlockCacheHits:      uint64(m.BlockCache.Hits),
		BlockCacheMisses:    uint64(m.BlockCache.Misses),
		FilterHits:          uint64(m.Filter.Hits),
		FilterMisses:        uint64(m.Filter.Misses),
		WALWritten:          m.WAL.BytesWritten,
	}
	for i := range m.Levels {
		f.LevelBytes = append(f.LevelBytes, uint64(max(0, m.Levels[i].TablesSize)))
		f.FlushedBytes += m.Levels[i].TableBytesIngested
		f.CompactedIn += m.Levels[i].TableBytesRead
		f.CompactedOut += m.Levels[i].TableBytesCompacted
	}
	return f
}

// add adds the counters of the database that this one has replaced.
func (f *EngineFigures) add(before *EngineFigures) {
	f.Flushes += before.Flushes
	f.Compactions += before.Compactions
	f.FlushedBytes += before.FlushedBytes
	f.CompactedIn += before.CompactedIn
	f.CompactedOut += before.CompactedOut
	f.BlockCacheHits += before.BlockCacheHits
	f.BlockCacheMisses += before.BlockCacheMisses
	f.FilterHits += before.FilterHits
	f.FilterMisses += before.FilterMisses
	f.WALWritten += before.WALWritten
}
