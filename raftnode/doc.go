// Package raftnode runs one replica of a Raft group on top of etcd-io/raft. A payload can be proposed on any node, and
// every node applies the same payloads in the same order. Payloads are opaque to this package.
//
// # Goroutines
//
// A Group runs three main goroutines. The loop owns the raft.RawNode; other goroutines reach it through a mailbox. The
// appender persists log entries and votes, and the applier passes committed entries to the StateMachine. These two are
// the storage threads of raft's AsyncStorageWrites mode, so each processes its messages reliably and in order, and a
// slow sync or a long command does not delay heartbeats.
//
// The rest of a Group is split into small components, which assemble.go lists.
//
// # Durability
//
// Raft is only safe if a node never claims more than its disk holds. Every message that depends on durable state (an
// append response, a vote, a vote request) is therefore attached to the corresponding write, and the appender sends it
// after the sync. Other messages are sent immediately, which lets the leader and its followers write new entries in
// parallel. If a write or a sync fails, the node stops without sending the attached messages.
//
// With appendfsync everysec, syncs are deferred (the log is "synced late") and client entries are acknowledged as soon
// as the operating system accepts them. Control entries, which carry no client proposals, are always synced.
//
// # Files
//
// Start with config.go, group.go and loop.go. Then assemble.go leads to each component, whose file explains its
// protocol. The remaining files are:
//
//	frame.go       the frames between nodes, and how to add one; receive.go accepts them from the transport
//	entry.go       the format of log entries
//	state.go       raft's state, and which component may make which call to raft
//	index.go       waiting for the applied index
//	membership.go  the replicated member list
//	version.go     the cluster version; version1.go holds the special cases for version 1
//	replay.go      offline log replay
//	stepper.go     running a Group without goroutines, for simulations
//
// Package raftlog stores the log in Pebble, and package transport carries frames over TCP.
package raftnode
