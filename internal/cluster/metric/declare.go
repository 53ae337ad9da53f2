package metric

import "redoubt/internal/cluster/nodeinfo"

// Metrics that the server updates.
var (
	Connections = counter("Stats", "total_connections_received", "redoubt_connections_total",
		"Incoming connections, including rejected ones.")
	RejectedConnections = counter("Stats", "rejected_connections", "redoubt_connections_rejected_total",
		"Connections or TLS handshakes rejected at a limit.")
	Commands = counter("Stats", "total_commands_processed", "redoubt_commands_processed_total",
		"Executed commands of all kinds.")
	BytesIn = counter("Stats", "total_net_input_bytes", "redoubt_net_input_bytes_total",
		"Bytes received from clients.")
	BytesOut = counter("Stats", "total_net_output_bytes", "redoubt_net_output_bytes_total",
		"Bytes sent to clients.")
	SocketReads    = counter("Stats", "total_reads_processed", "", "")
	SocketWrites   = counter("Stats", "total_writes_processed", "", "")
	RelayedClients = gauge("Clients", "relayed_clients", "redoubt_clients_relayed",
		"Clients relayed to another node because this one was behind.")
	BlockedClients = gauge("Clients", "blocked_clients", "redoubt_clients_blocked",
		"Clients blocked by a command or by CLIENT PAUSE.")
	// EvictedClients is a counter that survives CONFIG RESETSTAT.
	EvictedClients = declare(Metric{
		Section: "Stats", Field: "evicted_clients", Name: "redoubt_clients_stalled_total",
		Help: "Clients disconnected to enforce --maxmemory-clients.",
	})
)

// Metrics that are read from the node's status.
var (
	Term = fromStatus("Raft", "raft_term", "redoubt_raft_term", "Current Raft term.",
		func(s *nodeinfo.Status) uint64 { return s.Term })
	LeaderID = fromStatus("Raft", "raft_leader_id", "redoubt_raft_leader_id", "ID of the known leader, or 0.",
		func(s *nodeinfo.Status) uint64 { return s.Leader })
	Corrupt = condition("Raft", "raft_corrupt", "redoubt_corrupt",
		"1 if this node's state is corrupt. It then serves no keys.",
		func(s *nodeinfo.Status) bool { return s.Corrupt != "" })
	SnapshotInProgress = condition("Raft", "raft_snapshot_in_progress", "redoubt_snapshot_in_progress",
		"1 while a snapshot is in progress.", func(s *nodeinfo.Status) bool { return s.SnapshotInProgress })
	CommitIndex = fromStatus("Raft", "raft_commit_index", "redoubt_raft_commit_index",
		"Last log index known to be committed.", func(s *nodeinfo.Status) uint64 { return s.Commit })
	AppliedIndex = fromStatus("Raft", "raft_applied_index", "redoubt_raft_applied_index", "Last applied log index.",
		func(s *nodeinfo.Status) uint64 { return s.Applied })
	FirstIndex = fromStatus("Raft", "raft_first_index", "redoubt_raft_first_index", "First index still in the log.",
		func(s *nodeinfo.Status) uint64 { return s.FirstIndex })
	LastIndex = fromStatus("Raft", "raft_last_index", "redoubt_raft_last_index", "Last index in the log.",
		func(s *nodeinfo.Status) uint64 { return s.LastIndex })
	SnapshotIndex = fromStatus("Raft", "raft_snapshot_index", "redoubt_snapshot_index",
		"Log index of the newest snapshot.", func(s *nodeinfo.Status) uint64 { return s.SnapshotIndex })
	DurableIndex = fromStatus("Raft", "raft_durable_index", "redoubt_raft_durable_index",
		"Last log index flushed to the on-disk state.", func(s *nodeinfo.Status) uint64 { return s.DurableIndex })
	CheckedIndex = fromStatus("Raft", "raft_checked_index", "redoubt_checked_index",
		"Last log index at which the state hash matched a majority's.",
		func(s *nodeinfo.Status) uint64 { return s.CheckedIndex })
	ClusterVersion = fromStatus("Raft", "raft_version", "redoubt_cluster_version", "Cluster version in effect.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.Version) })
	NodeVersion = fromStatus("Raft", "raft_version_max", "redoubt_node_version",
		"Newest cluster version that this build supports.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.VersionMax) })
	LogBytes = fromStatus("Raft", "raft_log_bytes", "redoubt_raft_log_bytes", "Size of the entries in the log.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.LogBytes) })
	FreeDisk = fromStatus("Raft", "raft_free_disk_bytes", "redoubt_disk_free_bytes",
		"Free space on the data directory's file system.", func(s *nodeinfo.Status) uint64 { return s.FreeDisk })
	MinFreeDisk = fromStatus("Raft", "raft_min_free_disk_bytes", "redoubt_disk_reserve_bytes",
		"Reserved disk space (--min-free-disk).", func(s *nodeinfo.Status) uint64 { return s.MinFreeDisk })
	Members = fromStatus("Raft", "raft_members", "redoubt_raft_members", "Cluster members, including learners.",
		func(s *nodeinfo.Status) uint64 { return uint64(len(s.Members)) })
	QueuedRequests = fromStatus("Stats", "queued_requests", "redoubt_requests_queued",
		"Costly requests that are waiting for their turn.",
		func(s *nodeinfo.Status) uint64 { return s.Internal.Queued })
	DroppedRequests = fromStatus("Stats", "dropped_requests", "redoubt_requests_dropped_total",
		"Costly requests that were not executed because their clients had stopped waiting.",
		func(s *nodeinfo.Status) uint64 { return s.Internal.Dropped })
	CacheKeys = fromStatus("Stats", "cache_keys", "redoubt_cache_keys", "Rows in the cache.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.FSM.CacheKeys) })
	CacheBytes = fromStatus("Stats", "cache_bytes", "redoubt_cache_bytes", "Memory used by the cache.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.FSM.CacheBytes) })
	CacheCapacity = fromStatus("Stats", "cache_capacity_bytes", "redoubt_cache_max_bytes",
		"Cache capacity, which adapts to the working set.",
		func(s *nodeinfo.Status) uint64 { return uint64(s.FSM.CacheCapacity) })
	CacheHits = fromStatus("Stats", "cache_hits", "redoubt_cache_hits_total", "Cache hits.",
		func(s *nodeinfo.Status) uint64 { return s.FSM.CacheHits })
	CacheMisses = fromStatus("Stats", "cache_misses", "redoubt_cache_misses_total",
		"Cache misses.", func(s *nodeinfo.Status) uint64 { return s.FSM.CacheMisses })
	StateLookups = fromStatus("Stats", "state_lookups", "redoubt_state_lookups_total",
		"Lookups in the on-disk state, including those that the block cache or the page cache served.",
		func(s *nodeinfo.Status) uint64 { return s.FSM.Internal.Reads.Lookups })
	StateDiskReads = fromStatus("Stats", "state_disk_reads", "redoubt_state_disk_reads_total",
		"Lookups that took 50 µs or more, and so probably read from the disk.",
		func(s *nodeinfo.Status) uint64 { return s.FSM.Internal.Reads.Slow })
)
