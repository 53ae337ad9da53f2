package raftnode

import (
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/system/clock"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// Errors of a Group.
var (
	// ErrNoLeader means that no leader was found in the time that the request may wait. The request was not executed
	// and never will be.
	ErrNoLeader = errors.New("no leader: the request was not executed")
	// ErrBehind means that this node did not apply the entries that a read requires in time. It may or may not catch up
	// later.
	ErrBehind = errors.New("this node does not catch up with the leader")
	// ErrUncertain means that the proposal may have been applied, or may still be. This node cannot tell.
	ErrUncertain = errors.New("outcome unknown: the proposal may or may not be applied")
	// ErrTimeout means that the request has not taken effect in time. It still may.
	ErrTimeout = errors.New("timed out: the request may still take effect")
	// ErrClosed means that the group is stopping. The request had no effect.
	ErrClosed = errors.New("the raft group is closed")
)

// StateMachine is the replicated state that a Group applies entries to. One goroutine calls Apply, Restore
// and Close; the other methods may be called at any time.
type StateMachine interface {
	// State returns the position of the last applied entry, and the group's metadata stored with it.
	State() (pos Position, meta []byte)
	// Apply applies entries in order, in one or more batches. A batch's effects, its last position and the latest
	// Entry.Meta must become visible atomically, and later durable atomically. An error stops the node.
	Apply(entries []Entry) error
	// Executing returns the index of the entry that is being applied, or 0. It does not block.
	Executing() uint64
	// LocalReadTime returns the total time that Apply has spent on reads. Only the node that proposed a request
	// executes its reads, so they must not count when appliers are compared. It does not block.
	LocalReadTime() time.Duration
	// LastDiskWait returns how much of the last Apply was spent on disk reads. That time says nothing about a node's
	// health: the proposer of a write reads its rows beforehand, and its peers cannot.
	LastDiskWait() time.Duration
	// IsUpkeep reports whether a proposal is the cluster's own, such as a sweep, and so is no write that could be lost.
	IsUpkeep(payload []byte) bool
	// Time returns the latest time of the applied entries, and Ahead of the last entry with a time.
	Time() (now, ahead int64)
	// Hash returns a hash of the state right after the entry with this index. It is the same on every node.
	// ok is false if the entry is not applied yet or was applied too long ago. Hash does not block.
	Hash(index uint64) (hash uint64, ok bool)
	// Checkpoint writes the state into the new directory dir and returns the position that it holds. Entries
	// are applied meanwhile. Afterwards the machine itself is durable up to that position, too. With a full disk's
	// ENOSPC, it may return the position that is durable all the same.
	Checkpoint(dir string) (Position, error)
	// Verify checks a received checkpoint without installing it.
	Verify(dir string) error
	// Inspect returns what State would return for a checkpoint. It does not check the rest of it.
	Inspect(dir string) (pos Position, meta []byte, err error)
	// Restore replaces the state by the checkpoint in dir, durably and in one atomic step.
	Restore(dir string) error
}

// Position identifies a log entry by its index and term.
type Position = raftlog.Position

// Transport carries frames between the nodes of a group. transport.TCP is the implementation for real clusters.
type Transport interface {
	// Start begins to receive and to call handler.
	Start(handler transport.Handler) error
	// SetPeers sets the addresses of all other nodes.
	SetPeers(addrs map[uint64]string)
	// Send queues a frame, which may come in parts. It never blocks, and drops the frame if the peer cannot
	// take it. The caller must not change the parts afterwards, but may send them to other nodes as well.
	Send(to uint64, class transport.Class, frame ...[]byte)
	// SendSnapshot opens its own stream to a peer and calls write with a function that sends one chunk; the transport
	// does not retain chunks. It returns nil when the peer has received and verified the whole snapshot, and a
	// transport.SnapshotRefusal if the peer has said why it does not take it.
	SendSnapshot(to uint64, write func(emit func(chunk []byte) error) error) error
	// Close closes all streams.
	Close() error
}

// Config configures a Group.
type Config struct {
	NodeID, ClusterID, Incarnation uint64
	// RaftAddr and ClientAddr are announced to the other nodes.
	RaftAddr, ClientAddr string
	// Founder marks an initial member, which bootstraps the cluster if its log is empty: see bootstrap.go.
	Founder bool
	// Joined indicates that this data directory began without a state. The node then takes no part in elections until
	// it has applied a membership with its incarnation.
	Joined bool
	// Hints maps member IDs to fallback addresses, which are tried if the logged address does not work.
	Hints map[uint64]string
	// ClientTLSAddr is the address for clients that use TLS, "" if there is none. Other nodes learn it from
	// the handshake.
	ClientTLSAddr string
	// SentinelAddr and SentinelTLSAddr are the addresses for clients of Redis Sentinel, without and with TLS.
	SentinelAddr, SentinelTLSAddr string

	Log       *raftlog.Log
	Machine   StateMachine
	StateDir  string // the directory of Machine, for error messages
	Snapshots *snapshot.Store
	// IncomingDir receives snapshots. It must be on the file system of the state.
	IncomingDir string
	FS          vfs.FS
	TransferFS  vfs.FS // for sending and receiving snapshots; nil means FS
	Transport   Transport
	Logger      *zap.Logger

	// TickInterval is raft's unit of time; HeartbeatTicks and ElectionTicks count in it.
	TickInterval                  time.Duration
	HeartbeatTicks, ElectionTicks int
	// RequestTimeout is how long a request waits for a leader.
	RequestTimeout time.Duration
	// SnapshotLogBytes is how much the log grows between two snapshots.
	SnapshotLogBytes int64
	// SnapshotBurstBytes is a higher limit that applies within a second of the last snapshot. 0 means no higher limit.
	SnapshotBurstBytes int64
	// Lease lets the leader answer reads without a round of messages while its lease holds.
	Lease bool
	// Priority is this node's leadership priority: see transfer.go.
	Priority uint32
	// Space returns the level of free disk space on this node. It is called often and must not block. nil means
	// SpaceOK.
	Space func() Space
	// Room returns the free space on the disk of this node, in bytes. nil means no limit.
	Room func() int64
	// KeepLog retains entries for a local log reader, such as an archiver. It returns the last entry that the reader
	// has consumed. Later entries are not truncated while they take at most limit bytes and the disk has room for them.
	// It must not block, and may be nil.
	KeepLog func() (after uint64, limit int64)
	// Gossip receives what other members pass to Group.Gossip. It must not block or retain message, and may be nil.
	Gossip func(from uint64, message []byte)
	// Check validates a payload forwarded by another node. It must reject any that Machine cannot apply, since logging
	// one would stop every node. If Check is nil, all payloads are accepted.
	Check func(payload []byte) error
	// VersionLimit is the highest cluster version that this node agrees to rise to. It has no effect on a cluster that
	// is past it. Default: VersionMax.
	VersionLimit uint32
	// Program describes the program around the StateMachine to other nodes.
	Program Program
	// Begin receives the group before the group handles any message or entry, so that callbacks that run before Open
	// returns can use it. It may be nil.
	Begin func(*Group)
	// Changed is called after View or Members have changed, and when LeaderLease has ended early. It must not
	// block, and may be nil.
	Changed func()
	// Broadcasts receives what other members broadcast. If it is nil, this node ignores broadcasts and sends
	// no pulses.
	Broadcasts BroadcastHandler
	// Missed reports that this node may lack messages of a delivery that succeeds: see BeginDelivery. from is
	// their sender, or this node if it has become absent, or 0 as in BroadcastHandler.Lost. It must not block, and may
	// be nil.
	Missed func(from uint64)
	// Listens reports whether this node still needs the deliveries that Attend has asked for. Senders stop
	// waiting for a learner that does not. It must not block, and may be nil.
	Listens func() bool
	// Wall and Clock are the sources of time. Wall returns the time of day. Clock never goes back; it measures leases
	// and timeouts. By default they come from internal/system/clock.
	Wall  func() time.Time
	Clock func() time.Duration
	// Rand returns random identifiers and seeds. Default: math/rand/v2.
	Rand func() uint64
	// Timings receives durations, for metrics. Its functions may be nil.
	Timings Timings
}

func (c *Config) setDefaults() {
	if c.Listens == nil {
		c.Listens = func() bool { return true }
	}
	if c.Missed == nil {
		c.Missed = func(uint64) {}
	}
	if c.VersionLimit == 0 || c.VersionLimit > VersionMax {
		c.VersionLimit = VersionMax
	}
	if c.Clock == nil {
		c.Clock = clock.Steady()
	}
	if c.Wall == nil {
		c.Wall = clock.Wall
	}
	if c.Rand == nil {
		c.Rand = rand.Uint64
	}
	if c.Space == nil {
		c.Space = func() Space { return SpaceOK }
	}
	if c.Room == nil {
		c.Room = func() int64 { return math.MaxInt64 }
	}
	if c.Gossip == nil {
		c.Gossip = func(uint64, []byte) {}
	}
	if c.Changed == nil {
		c.Changed = func() {}
	}
	for _, f := range []*func(time.Duration){&c.Timings.LogSync, &c.Timings.Snapshot, &c.Timings.Leaderless} {
		if *f == nil {
			*f = func(time.Duration) {}
		}
	}
}

// Timings holds callbacks that receive the duration of each completed operation. They may be called concurrently and
// must not block.
type Timings struct {
	LogSync    func(took time.Duration) // one append to the log, with its sync
	Snapshot   func(took time.Duration) // one snapshot of the state
	Leaderless func(took time.Duration) // a time without a known leader that has ended
}

// Program describes the capabilities of a node's StateMachine. Incompatible state machines would diverge on the same
// log, so nodes compare their descriptions, which are opaque to this package.
type Program struct {
	// Description is sent with every handshake. It may be up to one or two kilobytes long.
	Description []byte
	// Admit returns an error if this node is incompatible with the described node. It is called on both sides of a
	// connection, and on the leader when a node asks to join, in which case from is 0 if the node has no ID yet. If
	// Admit is nil, every program is accepted.
	Admit func(from uint64, description []byte) error
	// Version is announced to all members, which find it in Member. It may differ from one start to the next.
	Version uint32
}
