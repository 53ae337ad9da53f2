// Package replication defines the stream of commands by which a Redis or Valkey server replicates from a cluster.
//
// # The problem
//
// A Redis replica loads an RDB file, and then executes a stream of commands. It knows its position as an id and a byte
// offset, and presents both when it reconnects. The Raft log cannot serve as that stream: its calls depend on the time
// and the random seed of their entries, and many are unknown to Redis. The replica must also be able to continue at
// any node, and must survive the mistakes of the cluster, since it is the copy of last resort.
//
// # Invariants
//
//   - The stream is a pure function of the log. Every node produces the same bytes, and the position is part of the
//     replicated State. A change of leader is therefore no event. In return, any change of the bytes needs a version
//     gate, and even heartbeats go through the log.
//   - A replica mirrors the stored rows, including keys and fields that have expired but are not deleted yet. It never
//     expires anything itself, so every deletion is sent, ahead of any command that has found the key missing.
//   - The stream has only commands that the Target executes. A replica drops a transaction with an unknown command, and
//     carries on as if nothing had happened.
//   - A position never stands for two different histories. A node sends only bytes that a majority has synced, and a
//     cluster that may have lost writes begins a new lineage.
//   - A replica that may have writes which the cluster lacks is refused, because a full sync would erase them.
//
// # Steps
//
//  1. While a call or transaction is applied, the state machine gives its effects to an Encoder, in the Style of each
//     command (fsm/replicate.go). A rollback truncates them.
//  2. Encoder.Commit wraps several commands in MULTI and EXEC, and advances the offset. Effects beyond a size limit are
//     dropped instead, and a new generation makes all replicas sync in full.
//  3. When the changes become visible, the server appends the Segment to its backlog (server/internal/remote/replicas).
//  4. PSYNC logs a call of State.Admit, which thus judges the replica by the latest state. The node then continues from
//     a backlog, or sends an RDB file first.
package replication
