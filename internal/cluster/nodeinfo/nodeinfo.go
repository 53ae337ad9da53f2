// Package nodeinfo defines what a node reports about itself and its cluster, the errors of its requests, and its
// broadcasts. These types are the contract between package server, which presents them to clients, and package node,
// which fills them in.
package nodeinfo

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/health"
)

// Member is one member of the cluster as a node knows it.
type Member struct {
	ID          uint64
	RaftAddr    string
	ClientAddr  string
	TLSAddr     string // for clients that use TLS; empty if there is none or it is not known yet
	Voter       bool   // learners have no vote
	Leader      bool
	Self        bool
	Match       uint64 // last log index known to be stored there; known only to the leader
	Lag         uint64 // number of log entries that it lacks; known only to the leader
	Active      bool   // it has sent a message recently
	Incarnation uint64 // of its data directory
	Corrupt     bool   // its state was found to be wrong; known only to the leader and the member
	Version     uint32 // newest cluster version that it agrees to; 0 until it has announced it
	Space       string // disk space: ok, low or none; empty if the leader does not know
	// SentinelAddr and SentinelTLSAddr are where it answers as a Redis Sentinel; empty if it does not or if that is not
	// known.
	SentinelAddr, SentinelTLSAddr string
}

// Healings is a member's recorded self-healing history.
type Healings struct {
	healing.History
	Underway     bool // the member has not regained its vote yet
	LimitReached bool // the next healing would be refused
}

// View is what a node knows about the leader. It is cheap to get.
type View struct {
	Role         string // as in Status
	Term, Leader uint64 // Leader is 0 while none is known
	LeaderAddr   string // for clients; empty if it is not known or there is none
	// LeaderTLSAddr is the address for clients that use TLS.
	LeaderTLSAddr string
	// Live is set if the leader has answered this node within the last few heartbeats. Otherwise the leader may have
	// died unnoticed.
	Live bool
}

// Progress is the result of a non-blocking request.
type Progress uint8

// The values of Progress.
const (
	MustWait Progress = iota // not started: it can't be made without blocking
	Later                    // started: the caller will be notified
	Done                     // executed
	MustLog                  // not started: it is a write, and must go through the log
)

// Event is a kind of work whose duration a node reports, by its name in LATENCY.
type Event string

// Events that a node reports; see Engine in package server.
const (
	EventLogSync    Event = "log-sync"       // an append to the log and its sync
	EventApply      Event = "apply"          // execution of log entries that were committed together
	EventFlush      Event = "flush"          // writing a memtable of the state to disk, in the background
	EventWriteStall Event = "write-stall"    // Pebble delayed the writes of the state machine
	EventSnapshot   Event = "snapshot"       // taking a snapshot, in the background
	EventEvict      Event = "eviction-cycle" // evicting keys, by the leader
	EventExpire     Event = "expire-cycle"   // deleting expired keys, by the leader
	EventDiskRead   Event = "disk-read"      // a request or the applier waited for rows that were not in memory
	EventElection   Event = "election"       // time without a known leader

	// Events that the server reports.
	EventCommand     Event = "command"      // execution of a part of a pipeline that has a slow command
	EventFastCommand Event = "fast-command" // execution of a part of a pipeline that has only fast commands
)

// Snapshot is an attempt of a node to take a snapshot of its state. Index and Bytes are set only if it is OK.
type Snapshot struct {
	Index  uint64 // the last log entry in the snapshot
	AtMS   int64  // Unix time of the end, in milliseconds
	TookMS int64
	Bytes  int64 // size of the files; 0: not known
	OK     bool
}

// Status is what INFO, ROLE and RAFT STATUS report about a node.
type Status struct {
	ClusterID, NodeID, Incarnation uint64

	Version, VersionMax uint32 // version of the cluster, and the newest one that this build knows
	VersionLimit        uint32 // newest version that this node agrees to rise to
	VersionHeldBy       string // ids of the members that keep the cluster below VersionMax, separated by commas

	Role             string // leader, follower, candidate or learner
	Term, Leader     uint64
	LeaderClientAddr string
	LeaderPriority   uint32 // of this node
	Machine          string // the name of this node's machine, or ""
	ReadOnly         bool   // this node is a learner that refuses writes

	Commit, Applied, AppliedTerm         uint64
	FirstIndex, LastIndex, SnapshotIndex uint64
	DurableIndex                         uint64

	CheckedIndex uint64 // last index at which this node's state matched a majority
	Corrupt      string // why this node's state is wrong, or ""

	StalenessMS    int64 // upper bound of the age of this node's state; negative: not known
	MaxStalenessMS int64 // local reads of an older state are refused; 0: never

	ClockSkewMS int64 // this node's clock minus the cluster's time of day

	LogBytes           int64
	SnapshotInProgress bool
	LastSave           int64 // Unix time in seconds
	LastSnapshotOK     bool
	Snapshots          []Snapshot // latest attempts since the start of the node, newest last

	Members   []Member
	Unreached []uint64 // members to which the last attempt of this node to connect has failed

	Health     health.Summary
	StuckEntry uint64 // the log entry whose execution does not finish, or 0
	Halt       string // see history.Halt.Describe
	Conflict   string // why this node refuses its leader without being halted, or ""
	LeaderWait string // why a bootstrap or a power failure leaves this node without a leader, or ""
	Unverified bool   // this node was away for too long to check the history of its leader
	Outdated   bool   // the state did not answer in time, so FSM has the last known statistics
	Recent     Recent
	// Queued and Dropped count the costly requests that are waiting, and those whose clients have given up.
	Queued, Dropped uint64

	Healings map[uint64]Healings // by id, of the members that have healed

	Elections  uint64 // won by this node
	LeaseReads uint64 // reads answered under the leader's lease
	RoundReads uint64 // reads that needed a round of heartbeats

	SnapshotsSent uint64 // to nodes that lacked more than the log had

	Space       string // disk space of the cluster: ok, low (writes that need space are refused) or none
	NodeSpace   string // disk space of this node: ok, low or none
	FreeDisk    uint64 // bytes
	MinFreeDisk uint64 // bytes to keep free

	Archive Archive
	// RestoreAwaits is what a restored cluster waits for before it serves keys, or "".
	RestoreAwaits string
	// StopAwaits is what the node waits for before it stops, or "".
	StopAwaits string

	FSM fsm.Stats
}

// RoleLeader is the Role of the leader in Status and View.
const RoleLeader = "leader"

// RecentWindow is the period that Recent covers.
const RecentWindow = 5 * time.Minute

// Recent counts faults that end too quickly for a lasting alarm of their own.
type Recent struct {
	LeaderChanges int
	Outages       []Outages // ordered by node and peer
}

// Outages says how often a node, or its link to a peer, has failed.
type Outages struct {
	Node, Peer uint64 // as in health.Fault
	Count      int
}
