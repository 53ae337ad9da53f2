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
// The rest of a Group is split into small components. The first block of fields in each lists its dependencies, and its
// comment says which goroutine owns it. assemble.go wires them together.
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
// Start with config.go, group.go and loop.go. Each protocol is explained in the file that implements it.
//
// Writes and reads:
//
//	propose.go     commit rounds: from Propose to the client's reply
//	forward.go     forwarding a follower's proposals to the leader
//	appender.go    log writes, deferred syncs and the durable index
//	applier.go     applying committed entries
//	read.go        linearizable reads
//	lease.go       the leader lease and the vote promises behind it
//	index.go       waiting for the applied index
//	logtime.go     log time, which drives key expiry
//
// Leadership:
//
//	elections.go   additional restrictions on voting and campaigning
//	losttail.go    elections after a power failure
//	transfer.go    leadership transfer and priorities
//	health.go      measuring the disk and the applier, and exchanging health reports
//	stepdown.go    replacing a leader whose disk hangs or that is too slow
//	shutdown.go    deciding when a node is safe to stop
//
// Membership:
//
//	membership.go  the replicated member list
//	change.go      membership changes and learner promotion
//	healing.go     readmitting a member that has lost its data
//	bootstrap.go   the wait before a new cluster's first election
//	announce.go    recording addresses and versions in the log
//	version.go     the cluster version; version1.go holds the special cases for version 1
//	request.go     administrative requests to the leader
//
// Networking:
//
//	admission.go   handshake checks: identity, incarnation, copied data directories
//	peers.go       sending frames; address.go and links.go track addresses and connections
//	receive.go     dispatching incoming frames to the loop's mailbox (mailbox.go)
//	validate.go    checking raft messages before raft sees them
//	outbox.go      suppressing redundant raft messages
//	broadcast.go   messages that bypass the log; delivery.go adds acknowledgements
//	frame.go       the wire format; entry.go defines the log entry format
//
// Storage and integrity:
//
//	snapshot.go    creating, sending and receiving snapshots
//	retention.go   log truncation
//	space.go       low disk space
//	corruption.go  comparing state hashes between replicas
//	halt.go        halting when acknowledged writes were lost, based on timeline.go
//	replay.go      offline log replay
//
// status.go reports status and metrics, and stepper.go runs a Group without goroutines for simulations. Package raftlog
// stores the log in Pebble, and package transport carries frames over TCP.
package raftnode
