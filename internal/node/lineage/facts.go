// Package lineage relates a node to the earlier clusters recorded in its archive. It tells a starting node whether such
// a cluster existed, restores it once the operator has chosen a restore time, and decides whether a restored cluster
// may succeed its parent in the archive. See docs/internals/design/archive.md for the rules.
//
//	facts.go       what a starting node learns
//	watch.go       reads the archive and derives those facts
//	restore.go     checks and performs a restore
//	shards.go      identifies the node's shard, and aligns the restore points of all shards
//	succession.go  distinguishes a cluster's successor from a copy
//	plan.go        checks a restore in advance, while the cluster is still running
//	copies.go      describes the archive for a recovery plan, and restores what the operator has chosen from one
package lineage

import (
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/start"
)

// State is what the archive and the home shard show of an earlier cluster.
type State int

// The values of State.
const (
	None    State = iota // the node has neither an archive nor a home shard
	Unknown              // the archive cannot be listed, or the home shard does not answer
	Clean                // there was no earlier cluster
	History              // there was an earlier cluster
)

// RestoreStatus is the status of the restore time, Config.RestoreTo.
type RestoreStatus int

// The values of RestoreStatus.
const (
	Unset      RestoreStatus = iota
	Restorable               // Watch.Restore may be called
	Spent                    // a cluster has already served with this restore time
	Pending                  // the archive is being watched for writes, which takes QuietPeriod
	Blocked                  // something has to change first, usually by operator action
)

// Facts are the result of Watch.Look.
type Facts struct {
	State         State
	RestoreStatus RestoreStatus
	// At is the effective restore time: Config.RestoreTo or Config.Fallback.
	At time.Time
	// Refused is set if the restore time is spent because it was in the future when it was set.
	Refused bool
	// Why explains the facts to the operator. It is empty if nothing prevents bootstrapping.
	Why string
	// LastWrite is a restore time that includes the archive's last write.
	LastWrite time.Time
	// Clusters are the IDs of all timelines.
	Clusters []uint64
	// Replaced are the IDs of the timelines that an earlier restore to this time replaced.
	Replaced []uint64
	// Holding has only its archive-related fields set.
	Holding start.Holding
	// Members are the Raft addresses of the last members of all shards.
	Members []string
}

// formatRestoreTime returns a time in a form that Config.RestoreTo accepts, with the precision of the log.
func formatRestoreTime(t time.Time) string { return history.FormatTime(t.UnixMilli()) }
