package metrics

import (
	"strconv"
	"time"

	"redoubt"
)

// engineFamilies describe the two Pebble databases, which store the state and the log.
var engineFamilies = []family{
	perEngine(gauge, "redoubt_engine_disk_bytes", "Disk space used by the engine.",
		func(e *redoubt.EngineFigures) uint64 { return e.DiskBytes }),
	perEngine(gauge, "redoubt_engine_tables", "Tables on disk.", func(e *redoubt.EngineFigures) uint64 {
		return e.Tables
	}),
	perEngine(gauge, "redoubt_engine_memtables", "Number of memtables.", func(e *redoubt.EngineFigures) uint64 {
		return e.MemTables
	}),
	perEngine(gauge, "redoubt_engine_memtable_bytes", "Size of the memtables.", func(e *redoubt.EngineFigures) uint64 {
		return e.MemTableBytes
	}),
	perEngine(gauge, "redoubt_engine_l0_tables", "Tables in level 0.", func(e *redoubt.EngineFigures) uint64 {
		return e.L0Tables
	}),
	perEngine(gauge, "redoubt_engine_l0_sublevels", "L0 sublevels. Too many cause write stalls.",
		func(e *redoubt.EngineFigures) uint64 { return e.L0Sublevels }),
	labelled(gauge, "redoubt_engine_level_bytes", "engine level", "Size of the tables in a level.",
		func(s *sample, to *out) {
			s.eachEngine(func(name string, e *redoubt.EngineFigures) {
				for level, bytes := range e.LevelBytes {
					to.add(float64(bytes), name, strconv.Itoa(level))
				}
			})
		}),
	perEngine(gauge, "redoubt_engine_read_amplification",
		"Tables that a lookup may have to read, not counting filters.", func(e *redoubt.EngineFigures) uint64 {
			return e.ReadAmplification
		}),
	perEngine(counter, "redoubt_engine_flushes_total", "Memtables written to disk.",
		func(e *redoubt.EngineFigures) uint64 { return e.Flushes }),
	perEngine(counter, "redoubt_engine_flushed_bytes_total", "Bytes written from memory to tables.",
		func(e *redoubt.EngineFigures) uint64 { return e.FlushedBytes }),
	perEngine(counter, "redoubt_engine_compactions_total", "Finished compactions.",
		func(e *redoubt.EngineFigures) uint64 { return e.Compactions }),
	perEngine(gauge, "redoubt_engine_compactions_running", "Compactions in progress.",
		func(e *redoubt.EngineFigures) uint64 { return e.CompactionsRunning }),
	perEngine(gauge, "redoubt_engine_compaction_debt_bytes", "Estimated compaction debt.",
		func(e *redoubt.EngineFigures) uint64 { return e.CompactionDebtBytes }),
	perEngine(counter, "redoubt_engine_compaction_read_bytes_total", "Bytes read by compactions.",
		func(e *redoubt.EngineFigures) uint64 { return e.CompactedIn }),
	perEngine(counter, "redoubt_engine_compaction_written_bytes_total", "Bytes written by compactions.",
		func(e *redoubt.EngineFigures) uint64 { return e.CompactedOut }),
	perEngine(gauge, "redoubt_engine_block_cache_bytes", "Memory used by the block cache.",
		func(e *redoubt.EngineFigures) uint64 { return e.BlockCacheBytes }),
	perEngine(counter, "redoubt_engine_block_cache_hits_total", "Blocks found in the cache.",
		func(e *redoubt.EngineFigures) uint64 { return e.BlockCacheHits }),
	perEngine(counter, "redoubt_engine_block_cache_misses_total", "Blocks read from disk.",
		func(e *redoubt.EngineFigures) uint64 { return e.BlockCacheMisses }),
	single(counter, "redoubt_state_disk_read_seconds_total", "Total duration of redoubt_state_disk_reads_total.",
		func(s *sample) float64 { return time.Duration(s.node.Status.FSM.Internal.Reads.SlowNanos).Seconds() }),
	histogramOf("redoubt_state_disk_wait_duration_seconds",
		"Time for which disk reads held up a request or the applier, including queueing.",
		shortTimes, durations("disk-read")),
	perEngine(counter, "redoubt_engine_filter_hits_total", "Table lookups that a Bloom filter avoided.",
		func(e *redoubt.EngineFigures) uint64 { return e.FilterHits }),
	perEngine(counter, "redoubt_engine_filter_misses_total", "Table lookups that a Bloom filter did not avoid.",
		func(e *redoubt.EngineFigures) uint64 { return e.FilterMisses }),
	perEngine(gauge, "redoubt_engine_iterators", "Open table iterators.", func(e *redoubt.EngineFigures) uint64 {
		return e.TableIterators
	}),
	perEngine(gauge, "redoubt_engine_wal_files", "WAL files. The state engine has none.",
		func(e *redoubt.EngineFigures) uint64 { return e.WALFiles }),
	perEngine(gauge, "redoubt_engine_wal_bytes", "Size of the write-ahead log.", func(e *redoubt.EngineFigures) uint64 {
		return e.WALBytes
	}),
	perEngine(counter, "redoubt_engine_wal_written_bytes_total", "Bytes written to the write-ahead log.",
		func(e *redoubt.EngineFigures) uint64 { return e.WALWritten }),
	labelled(buckets, "redoubt_engine_stall_duration_seconds", "engine",
		"Duration of write stalls.", func(s *sample, to *out) {
			s.eachEngine(func(name string, e *redoubt.EngineFigures) { to.histogram(e.Stalls, longTimes, name) })
		}),
}

func perEngine(k kind, name, help string, read func(e *redoubt.EngineFigures) uint64) family {
	return labelled(k, name, "engine", help, func(s *sample, to *out) {
		s.eachEngine(func(name string, e *redoubt.EngineFigures) { to.add(float64(read(e)), name) })
	})
}

func (s *sample) eachEngine(do func(name string, e *redoubt.EngineFigures)) {
	do("state", &s.node.State)
	do("log", &s.node.Log)
}

// workFamilies describe background work.
var workFamilies = []family{
	histogramOf("redoubt_flush_duration_seconds", "Time to flush a state memtable.", longTimes,
		durations("flush")),
	histogramOf("redoubt_expire_cycle_duration_seconds", "Duration of the leader's active expiry cycles.",
		shortTimes, durations("expire-cycle")),
	histogramOf("redoubt_eviction_cycle_duration_seconds", "Duration of the leader's eviction cycles.",
		shortTimes, durations("eviction-cycle")),
}
