// Package raftlog is the durable log of a Raft group: raft.Storage on Pebble.
//
// A write is durable when Append returns, and an acknowledged entry is never lost silently. A file beside the log
// records the acknowledged position, so that Open notices if the end of the log is missing: see ADR 10.
//
// Log appends and truncates (log.go), serves raft's reads (storage.go), and reconciles itself with the state machine
// after a start or a snapshot (open.go, recover.go). It is made of these parts:
//
//   - store (store.go) is the Pebble engine; entry.go has the format of its rows.
//   - tailCache (tail.go) holds the newest entries in memory, and logSize (size.go) counts the bytes of all entries.
//   - ackFile (acked.go) records what was acknowledged.
//   - notes (notes.go) stores facts beside the entries, such as the removal of this node.
//   - pieceWriter and pieceReader (pieces.go, walread.go) keep the data of entries in Pebble's write-ahead log, and
//     keptWALs (pieces.go) keeps Pebble from removing those files.
//   - walFS and walSyncs (wal.go) make syncs of the write-ahead log cheaper; walcheck.go checks it for damage.
//   - unsyncedMarker (late.go) lets Open detect that a power failure may have cut off the end of a log whose syncs were
//     deferred.
package raftlog
