// Package lineage tells an empty node whether its archive or its home shard knows an earlier cluster, and restores that
// cluster when a person has chosen a moment. It also decides whether a restored cluster may succeed its parent in the
// archive. ADR 28 explains the rules.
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

// Moment says whether Config.RestoreTo can be restored.
type Moment int

// The values of Moment.
const (
	Unset      Moment = iota
	Restorable        // Watch.Restore may be called
	Spent             // a cluster has served with the moment in its settings
	Pending           // the archive is being watched for writes, which takes QuietPeriod
	Blocked           // something has to change first, usually by the hand of a person
)

// Facts are the result of Watch.Look.
type Facts struct {
	State  State
	Moment Moment
	// At is the moment in effect: Config.RestoreTo or Config.Fallback.
	At time.Time
	// Refused says that the moment is spent because it was in the future.
	Refused bool
	// Why explains the facts to a person. It is empty if nothing speaks against founding a cluster.
	Why string
	// LastWrite is a moment that includes the last write of the archive.
	LastWrite time.Time
	// Clusters are the ids of all lines.
	Clusters []uint64
	// Replaced are the ids of the lines that were in service before a restore of the moment.
	Replaced []uint64
	// Holding has the fields that concern the archive.
	Holding start.Holding
	// Members are the Raft addresses of the last members of all shards.
	Members []string
}

// formatMoment returns a time in a form that Config.RestoreTo accepts, with the precision of the log.
func formatMoment(t time.Time) string { return history.FormatTime(t.UnixMilli()) }
