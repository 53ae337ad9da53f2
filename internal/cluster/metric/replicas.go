package metric

import (
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// replicas describes the Redis replicas. It is absent unless replicate-for is set.
var replicas = optional(func(s *Sample) *nodeinfo.Replication { return s.Server.Replication })

func init() {
	declare(replicas, "redoubt_replicas", "Redis replicas connected to this node.",
		func(r *nodeinfo.Replication) int { return len(r.Replicas) }).info("Replicas", "attached_replicas")
	declare(replicas, "redoubt_replica_lag_seconds",
		"Age of the oldest write unacknowledged by a Redis replica. During replica-missing, time since any was online.",
		func(r *nodeinfo.Replication) time.Duration { return r.Lag() })
	declare(replicas, "redoubt_replica_backlog_bytes", "Size of the in-memory replication backlog.",
		func(r *nodeinfo.Replication) int64 { return r.BacklogBytes }).info("Replicas", "stream_backlog_bytes")
	declare(replicas, "redoubt_replica_full_syncs_total", "Full syncs started for Redis replicas.",
		func(r *nodeinfo.Replication) int64 { return r.FullSyncs }).info("Replicas", "replica_full_syncs")
	declare(replicas, "redoubt_replica_partial_syncs_total", "Partial resyncs by Redis replicas.",
		func(r *nodeinfo.Replication) int64 { return r.PartialSyncs }).info("Replicas", "replica_partial_syncs")
}
