package metrics

import "redoubt/internal/cluster/nodeinfo"

// replicaFamilies describe the Redis replicas. They are absent unless replicate-for is set.
var replicaFamilies = []family{
	ofReplicas(gauge, "redoubt_replicas", "Redis replicas connected to this node.",
		func(r *nodeinfo.Replication) float64 { return float64(len(r.Replicas)) }),
	ofReplicas(gauge, "redoubt_replica_lag_seconds",
		"Age of the oldest write unacknowledged by a Redis replica. During replica-missing, time since any was online.",
		func(r *nodeinfo.Replication) float64 { return r.Lag().Seconds() }),
	ofReplicas(gauge, "redoubt_replica_backlog_bytes", "Size of the in-memory replication backlog.",
		func(r *nodeinfo.Replication) float64 { return float64(r.BacklogBytes) }),
	ofReplicas(counter, "redoubt_replica_full_syncs_total", "Full syncs started for Redis replicas.",
		func(r *nodeinfo.Replication) float64 { return float64(r.FullSyncs) }),
	ofReplicas(counter, "redoubt_replica_partial_syncs_total", "Partial resyncs by Redis replicas.",
		func(r *nodeinfo.Replication) float64 { return float64(r.PartialSyncs) }),
}

func ofReplicas(k kind, name, help string, read func(r *nodeinfo.Replication) float64) family {
	return family{name: name, help: help, kind: k, read: func(s *sample, to *out) {
		if r := s.server.Internal.Replication; r != nil {
			to.add(read(r))
		}
	}}
}
