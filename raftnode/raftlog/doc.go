// Package raftlog implements a durable raft.Storage on Pebble.
//
// Unless syncs are deferred, entries are durable when Append returns. A write-ahead log (WAL) cannot tell a torn final
// write from the loss of acknowledged entries, so a separate file records the acknowledged position, and Open checks
// the log against it: see docs/internals/design/healing.md#detecting-disk-damage.
//
//	log.go       appending and truncating
//	storage.go   the raft.Storage read methods
//	open.go      opening and validating a log
//	recover.go   reconciling the log with the state machine after a restart or a snapshot
//	store.go     the Pebble database; entry.go defines its row format
//	tail.go      the cache of recent entries
//	size.go      size accounting
//	acked.go     the acknowledged position
//	history.go   the last index that a majority is known to have synced
//	notes.go     node metadata, such as the record of this node's removal
//	pieces.go    leaving entry data in Pebble's WAL so that it is written only once; walread.go reads it back
//	wal.go       preallocating WAL files for cheaper syncs; walcheck.go checks them for damage
//	late.go      deferred syncs, and detecting that a power failure may have truncated the log
package raftlog
