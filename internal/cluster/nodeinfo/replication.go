package nodeinfo

import (
	"time"

	"redoubt/internal/redis/replication"
)

// Replication is a node's view of its cluster's Redis replicas.
type Replication struct {
	replication.State
	// Missing is how long an expected replica has been absent from all nodes, or 0.
	Missing time.Duration

	// The other fields concern this node alone.
	Replicas                []Replica
	BacklogBytes            int64
	FullSyncs, PartialSyncs int64
	Refusal                 string // why the last replica was refused; empty if it was accepted
}

// Replica is a Redis replica that is connected to a node.
type Replica struct {
	Host   string
	Port   int64
	Offset int64         // the last that it has acknowledged; 0 until it is online
	Lag    time.Duration // the age of the oldest byte that it has not acknowledged
}

// Lag returns the largest lag of a replica, which includes the time for which all have been missing.
func (r *Replication) Lag() time.Duration {
	lag := r.Missing
	for _, replica := range r.Replicas {
		lag = max(lag, replica.Lag)
	}
	return lag
}
