package nodeinfo

import "time"

// ArchiveState is a node's current role in archiving.
type ArchiveState string

// The values of ArchiveState. The zero value means that the node has no archive.
const (
	ArchiveStandby  ArchiveState = "standby"  // another node is responsible for shipping the log
	ArchiveShipping ArchiveState = "shipping" // this node ships the log, or would if there were writes
	ArchiveFailing  ArchiveState = "failing"  // the last request to the store failed, and will be repeated
	ArchiveRefused  ArchiveState = "refused"  // the location holds the archive of an unrelated cluster
	ArchiveWaiting  ArchiveState = "waiting"  // the cluster was restored, and ships only when it is told to

	// ArchiveIncomplete means that this node is shipping the log, but recent writes cannot be restored until the next
	// base snapshot.
	ArchiveIncomplete ArchiveState = "incomplete"
)

// Archive is a node's view of its cluster's archive.
type Archive struct {
	State    ArchiveState
	Location string // a directory or an s3:// address, without credentials

	Index        uint64        // last archived log entry
	Lag          time.Duration // age of the oldest committed write that the archive lacks; 0 if it lacks none
	PendingBytes int64         // size of the committed log entries that the archive lacks

	BaseAt    time.Time // when the newest base snapshot was taken; zero if there is none
	BaseIndex uint64    // last log entry in that base snapshot

	Bytes, Objects int64     // totals for this cluster's timeline
	MaxBytes       int64     // the limit of Bytes; 0 if there is none
	OldestAt       time.Time // the earliest restorable point in time; zero if there is none
	Shortened      bool      // history within the retention period was pruned for lack of space
	Encrypted      bool      // this node encrypts what it writes
	Shipper        uint64    // the node that ships the log; 0 if none is known

	Gaps  int    // ranges of the log that were dropped before they were archived, since this node started
	Error string // why the last log or base snapshot upload failed, or why the archive is incomplete

	Superseded string // describes a timeline that has replaced this cluster, or is ""
}
