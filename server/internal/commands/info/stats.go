package info

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/redis/acl"
	"redoubt/server/internal/monitoring/recorder"
)

func infoStats(t *infoText) {
	s := t.Recorder.Stats
	total := int64(0)
	for _, n := range s.Errors() {
		total += n
	}
	t.metrics("total_connections_received", "total_commands_processed")
	t.line("instantaneous_ops_per_sec", s.CommandRate.Load())
	t.metrics("total_net_input_bytes", "total_net_output_bytes")
	t.line("instantaneous_input_kbps", kib(s.InRate.Load()))
	t.line("instantaneous_output_kbps", kib(s.OutRate.Load()))
	t.metrics("rejected_connections")
	replication := t.Replication()
	t.line("sync_full", int64(t.sample.Status.SnapshotsSent)+replication.FullSyncs)
	t.line("sync_partial_ok", replication.PartialSyncs)
	t.line("sync_partial_err", 0)
	infoStoreStats(t)
	t.metrics("pubsub_channels", "pubsub_patterns", "pubsubshard_channels", "tracking_total_keys",
		"tracking_total_items")
	_, _, prefixes := t.Tracking.Counts()
	t.line("tracking_total_prefixes", prefixes)
	t.lines(0, "latest_fork_usec", "total_forks", "migrate_cached_sockets", "slave_expires_tracked_keys",
		"active_defrag_hits", "active_defrag_misses", "active_defrag_key_hits", "active_defrag_key_misses",
		"total_active_defrag_time", "current_active_defrag_time", "unexpected_error_replies")
	t.line("acl_access_denied_auth", t.Denials.Count(acl.DeniedAuth))
	t.line("acl_access_denied_cmd", t.Denials.Count(acl.DeniedCommand))
	t.line("acl_access_denied_key", t.Denials.Count(acl.DeniedKey))
	t.line("acl_access_denied_channel", t.Denials.Count(acl.DeniedChannel))
	t.line("acl_access_denied_tls_cert", t.Denials.Count(acl.DeniedCertificate))
	t.line("acl_access_denied_db", t.Denials.Count(acl.DeniedDatabase))
	t.line("total_error_replies", total)
	t.lines(0, "dump_payload_sanitizations")
	t.metrics("total_reads_processed", "total_writes_processed")
	t.lines(0, "io_threaded_reads_processed", "io_threaded_writes_processed")
}

func kib(bytes int64) string { return fmt.Sprintf("%.2f", float64(bytes)/1024) }

// infoStoreStats writes the lines of Stats that the store counts.
func infoStoreStats(t *infoText) {
	t.metrics("expired_keys", "expired_subkeys")
	t.line("expired_stale_perc", "0.00")
	t.lines(0, "expired_time_cap_reached_count", "expire_cycle_cpu_milliseconds")
	t.metrics("evicted_keys", "evicted_clients")
	t.lines(0, "total_eviction_exceeded_time", "current_eviction_exceeded_time")
	t.metrics("keyspace_hits", "keyspace_misses", "cache_keys", "cache_bytes", "cache_capacity_bytes", "cache_hits",
		"cache_misses", "state_lookups", "state_disk_reads")
	// These describe the current Pebble database. The redoubt_engine metrics also count those that it has replaced.
	st := &t.sample.Status.FSM
	t.line("disk_bytes", st.DiskBytes)
	t.line("memtable_bytes", st.MemTableBytes)
	t.line("block_cache_bytes", st.BlockCacheBytes)
	t.line("flushes", st.Flushes)
	t.line("compactions", st.Compactions)
	t.line("compaction_debt_bytes", st.CompactionDebtBytes)
	t.line("read_amplification", st.ReadAmp)
}

// infoKeyspace sums all shards for a standalone client when a placement rule is set, because tools use this section to
// discover databases.
func infoKeyspace(t *infoText) {
	counts := t.sample.Status.FSM.DB
	if v := t.Shards.View(); v != nil && v.Map.Placement != nil && !t.client.SpeaksCluster() {
		v.AddDatabases(&counts)
	}
	for db, count := range counts {
		if count.Keys > 0 {
			t.line("db"+strconv.Itoa(db),
				fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d,subexpiry=%d",
					count.Keys, count.Expires, count.AverageTTL, count.FieldsExpire))
		}
	}
}

// infoDatabases avoids field names that start with "db": tools parse all such lines as Keyspace entries, and some count
// their fields.
func infoDatabases(t *infoText) {
	for db, use := range t.sample.Status.FSM.Use {
		if before := t.sample.Baseline.Use[db]; use.InUse {
			t.line("database_"+strconv.Itoa(db), fmt.Sprintf(
				"used_memory=%d,maxmemory=%d,maxmemory_policy=%s,hits=%d,misses=%d,evicted_keys=%d",
				use.Bytes, use.MaxMemory, use.Policy,
				use.Hits-before.Hits, use.Misses-before.Misses, use.Evicted-before.Evicted))
		}
	}
}

func infoErrorStats(t *infoText) {
	counts := t.Recorder.Stats.Errors()
	for _, code := range slices.Sorted(maps.Keys(counts)) {
		t.line("errorstat_"+code, fmt.Sprintf("count=%d", counts[code]))
	}
}

func infoCommandStats(t *infoText) {
	for _, r := range t.called() {
		c := r.Stats.Totals()
		calls, micros := c.Calls, float64(c.Busy)/1e3
		t.line("cmdstat_"+r.Spec.FullName(), fmt.Sprintf(
			"calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, int64(micros), micros/float64(max(calls, 1)), c.Rejected, c.Failed))
	}
}

func infoLatencyStats(t *infoText) {
	if !t.Recorder.LatencyTracking.Load() {
		return
	}
	wanted := t.Recorder.Percentiles()
	for _, r := range t.called() {
		took := r.Stats.Percentiles(wanted)
		if took == nil {
			continue
		}
		parts := make([]string, len(wanted))
		for i, p := range wanted {
			parts[i] = fmt.Sprintf("p%s=%.3f", recorder.FormatPercentile(p), float64(took[i])/1e3)
		}
		t.line("latency_percentiles_usec_"+r.Spec.FullName(), strings.Join(parts, ","))
	}
}
