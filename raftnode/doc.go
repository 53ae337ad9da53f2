// Package raftnode runs one Raft group on one node: bytes are proposed on any node, and the same bytes are
// applied in the same order on all of them. The package does not know what the bytes mean.
//
// A Group drives a RawNode of etcd-io/raft with three goroutines. The loop is the only one that touches the
// RawNode. The appender makes log entries and votes durable. The applier hands committed entries to the
// StateMachine. The appender and the applier are the two storage threads of raft's AsyncStorageWrites:
// messages to each are handled in order, and none is lost.
//
// # Durable before sent
//
// Raft is safe only if a node never says more than its disk remembers. Every message that speaks for durable
// state (an acknowledgement of entries, a vote) is attached to the write that it depends on. The appender
// sends it after the sync of that write: see handleReady and appendAll. Messages that promise nothing, such as
// new entries on their way from the leader to its followers, leave at once, so that the leader and its
// followers write at the same time. After a failed write or sync nothing is sent any more, and the node stops.
//
// If the log is synced late, entries are acknowledged when the operating system has them: see losttail.go.
//
// # The outcome of a proposal
//
// The leader of a term T writes a proposal into the log together with the identity (origin, sequence) that the
// proposing node gave it. The proposing node applies the log like every node, so it meets its own proposal
// there and answers the client from its own apply. Terms never decrease along the log. So once the proposing
// node has applied an entry of a term later than T without having met the proposal, the proposal is not in the
// log, never will be, and can be proposed again. Until then its outcome is unknown. A new leader begins with an
// entry of its own term, which resolves all proposals of earlier terms.
//
// # Linearizable reads
//
// See Group.ReadBarrier.
//
// # Files, in reading order
//
//   - config.go: what a Group needs: StateMachine, Transport, Config
//   - group.go, loop.go, mailbox.go: start, stop, and the loop
//   - ready.go, long_message.go, appender.go, applier.go: the way of an entry from raft to the disk and to the state machine
//   - entry.go, propose.go, pace.go, batching.go, forward.go: proposals, entries made of them, the way to the leader
//   - read.go: read barriers and the leader's lease
//   - member.go, change.go, replace.go, version.go: members, changes of them, the version of the cluster
//   - latesync.go, losttail.go: logs that are synced late, and nodes that have lost the end of theirs
//   - copies.go: two processes that are the same member; unreached.go: peers that are away
//   - logtime.go: the time of the log, which no single clock moves
//   - request.go, transfer.go, status.go: what the leader is asked for; transfer of leadership; status
//   - snapshot.go, install.go: snapshots made and sent, received and installed
//   - frame.go, message.go, receive.go, validate.go, address.go: the messages between nodes, and what is
//     checked before raft sees them
//   - broadcast.go, detour.go: messages between members that are not in the log
//   - corruption.go, space.go, slowdisk.go: nodes with a wrong state, a full disk or a slow one
//   - stats.go, logger.go: counters for metrics, and what raft itself logs
//   - stepper.go: a Group without goroutines, for simulations and for the stories below testdata
//   - replay.go: the log of a group that lost its majority
//
// Package raftlog is raft's log on Pebble, package transport carries frames between nodes by TCP.
package raftnode
