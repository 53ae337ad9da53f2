package metric

import (
	"strconv"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/replica"
)

// The row cache and the reads that miss it.
func init() {
	declare(state, "redoubt_cache_keys", "Rows in the cache.",
		func(s *fsm.Stats) int64 { return s.CacheKeys }).info("Stats", "cache_keys")
	declare(state, "redoubt_cache_bytes", "Memory used by the cache.",
		func(s *fsm.Stats) int64 { return s.CacheBytes }).info("Stats", "cache_bytes")
	declare(state, "redoubt_cache_max_bytes", "Cache capacity, which adapts to the working set.",
		func(s *fsm.Stats) int64 { return s.CacheCapacity }).info("Stats", "cache_capacity_bytes")
	declare(state, "redoubt_cache_hits_total", "Cache hits.",
		func(s *fsm.Stats) uint64 { return s.CacheHits }).info("Stats", "cache_hits")
	declare(state, "redoubt_cache_misses_total", "Cache misses.",
		func(s *fsm.Stats) uint64 { return s.CacheMisses }).info("Stats", "cache_misses")
	declare(state, "redoubt_state_lookups_total",
		"Lookups in the on-disk state, including those that the block cache or the page cache served.",
		func(s *fsm.Stats) uint64 { return s.Reads.Lookups }).info("Stats", "state_lookups")
	declare(state, "redoubt_state_disk_reads_total",
		"Lookups that took 50 µs or more, and so probably read from the disk.",
		func(s *fsm.Stats) uint64 { return s.Reads.Slow }).info("Stats", "state_disk_reads")
	declare(state, "redoubt_state_disk_read_seconds_total", "Total duration of redoubt_state_disk_reads_total.",
		func(s *fsm.Stats) time.Duration { return time.Duration(s.Reads.SlowNanos) })
	timed(nodeinfo.EventDiskRead, shortTimes, "redoubt_state_disk_wait_duration_seconds",
		"Time for which disk reads held up a request or the applier, including queueing.")
}

// engines finds the two Pebble databases, which store the state and the log.
var engines = source[*replica.EngineFigures]{
	labels: "engine",
	each: func(s *Sample, add adder[*replica.EngineFigures]) {
		add(&s.Node.State, "state")
		add(&s.Node.Log, "log")
	},
}

func init() {
	declare(engines, "redoubt_engine_disk_bytes", "Disk space used by the engine.",
		func(e *replica.EngineFigures) uint64 { return e.DiskBytes })
	declare(engines, "redoubt_engine_tables", "Tables on disk.",
		func(e *replica.EngineFigures) uint64 { return e.Tables })
	declare(engines, "redoubt_engine_memtables", "Number of memtables.",
		func(e *replica.EngineFigures) uint64 { return e.MemTables })
	declare(engines, "redoubt_engine_memtable_bytes", "Size of the memtables.",
		func(e *replica.EngineFigures) uint64 { return e.MemTableBytes })
	declare(engines, "redoubt_engine_l0_tables", "Tables in level 0.",
		func(e *replica.EngineFigures) uint64 { return e.L0Tables })
	declare(engines, "redoubt_engine_l0_sublevels", "L0 sublevels. Too many cause write stalls.",
		func(e *replica.EngineFigures) uint64 { return e.L0Sublevels })
	declare(engines, "redoubt_engine_read_amplification",
		"Tables that a lookup may have to read, not counting filters.",
		func(e *replica.EngineFigures) uint64 { return e.ReadAmplification })
	declare(engines, "redoubt_engine_flushes_total", "Memtables written to disk.",
		func(e *replica.EngineFigures) uint64 { return e.Flushes })
	declare(engines, "redoubt_engine_flushed_bytes_total", "Bytes written from memory to tables.",
		func(e *replica.EngineFigures) uint64 { return e.FlushedBytes })
	declare(engines, "redoubt_engine_compactions_total", "Finished compactions.",
		func(e *replica.EngineFigures) uint64 { return e.Compactions })
	declare(engines, "redoubt_engine_compactions_running", "Compactions in progress.",
		func(e *replica.EngineFigures) uint64 { return e.CompactionsRunning })
	declare(engines, "redoubt_engine_compaction_debt_bytes", "Estimated compaction debt.",
		func(e *replica.EngineFigures) uint64 { return e.CompactionDebtBytes })
	declare(engines, "redoubt_engine_compaction_read_bytes_total", "Bytes read by compactions.",
		func(e *replica.EngineFigures) uint64 { return e.CompactedIn })
	declare(engines, "redoubt_engine_compaction_written_bytes_total", "Bytes written by compactions.",
		func(e *replica.EngineFigures) uint64 { return e.CompactedOut })
	declare(engines, "redoubt_engine_block_cache_bytes", "Memory used by the block cache.",
		func(e *replica.EngineFigures) uint64 { return e.BlockCacheBytes })
	declare(engines, "redoubt_engine_block_cache_hits_total", "Blocks found in the cache.",
		func(e *replica.EngineFigures) uint64 { return e.BlockCacheHits })
	declare(engines, "redoubt_engine_block_cache_misses_total", "Blocks read from disk.",
		func(e *replica.EngineFigures) uint64 { return e.BlockCacheMisses })
	declare(engines, "redoubt_engine_filter_hits_total", "Table lookups that a Bloom filter avoided.",
		func(e *replica.EngineFigures) uint64 { return e.FilterHits })
	declare(engines, "redoubt_engine_filter_misses_total", "Table lookups that a Bloom filter did not avoid.",
		func(e *replica.EngineFigures) uint64 { return e.FilterMisses })
	declare(engines, "redoubt_engine_iterators", "Open table iterators.",
		func(e *replica.EngineFigures) uint64 { return e.TableIterators })
	declare(engines, "redoubt_engine_wal_files", "WAL files. The state engine has none.",
		func(e *replica.EngineFigures) uint64 { return e.WALFiles })
	declare(engines, "redoubt_engine_wal_bytes", "Size of the write-ahead log.",
		func(e *replica.EngineFigures) uint64 { return e.WALBytes })
	declare(engines, "redoubt_engine_wal_written_bytes_total", "Bytes written to the write-ahead log.",
		func(e *replica.EngineFigures) uint64 { return e.WALWritten })
	declare(engines, "redoubt_engine_stall_duration_seconds", "Duration of write stalls.",
		func(e *replica.EngineFigures) *Histogram { return longTimes.of(e.Stalls) })
	series("redoubt_engine_level_bytes", "engine level", "Size of the tables in a level.",
		func(s *Sample, add adder[uint64]) {
			engines.each(s, func(e *replica.EngineFigures, engine ...string) {
				for level, bytes := range e.LevelBytes {
					add(bytes, engine[0], strconv.Itoa(level))
				}
			})
		})
	timed(nodeinfo.EventFlush, longTimes, "redoubt_flush_duration_seconds", "Time to flush a state memtable.")
}
