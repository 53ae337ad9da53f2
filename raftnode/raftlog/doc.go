// Package raftlog is the durable log of a Raft group: raft.Storage on Pebble.
//
// A write is durable when Append returns, and what was acknowledged stays there. A file beside the log
// records the acknowledged position, so that Open notices if the end of the log is missing: see ADR 10.
//
//   - log.go: Log: appending and truncating
//   - storage.go: the methods that raft reads with; entry.go: the rows of entries
//   - pieces.go: the data of entries, which stay in Pebble's write-ahead log; kept.go: keeping its files; walread.go: reading them
//   - open.go: opening a log and checking it; size.go: how large it is
//   - recover.go: installing snapshots, and agreement with the state machine after a start
//   - notes.go: facts beside the entries, such as the removal of this node
//   - acked.go: the record of what was acknowledged
//   - wal.go, walcheck.go: faster syncs of Pebble's write-ahead log, and a check for damage
//   - late.go: syncs that come later than the write, and what a power failure may then take
package raftlog
