// Package replication defines the command stream that lets a Redis or Valkey server replicate from a cluster.
//
// A Redis replica loads an RDB file and then applies a stream of commands. It tracks its position as a replication ID
// and byte offset, and presents both when it reconnects. The Raft log cannot serve as this stream: logged calls depend
// on their entry's timestamp and random seed, and many are unknown to Redis. The replica must also be able to resume
// from any node. Finally, as the copy of last resort, it must not be overwritten by a cluster that has lost data.
//
// # Invariants
//
//   - The stream is a pure function of the log. Every node produces the same bytes, and the position is part of the
//     replicated State, so leader changes are invisible to replicas. In exchange, any change to the bytes needs a
//     version gate, and even heartbeats go through the log.
//   - A replica holds the same rows as the cluster, including expired keys and fields that have not been deleted yet.
//     It never expires anything itself, so every deletion is sent, ahead of any command that found the key missing.
//   - No change to a key is omitted by mistake. If a command does not report its elements, the whole value is sent.
//   - The stream contains only commands that the Target supports, because a replica silently drops a transaction that
//     contains an unknown command.
//   - A position never identifies two different histories. Nodes send only bytes that a majority has synced, and a
//     cluster that may have lost writes starts a new lineage.
//   - A replica that may hold writes missing from the cluster is rejected, because a full sync would erase them.
//
// # Steps
//
//  1. While applying a call or transaction, the state machine passes its effects to an Encoder, using each command's
//     Style (fsm/replicate.go). A rollback truncates them.
//  2. Encoder.Commit wraps multiple commands in MULTI and EXEC and advances the offset. If the effects exceed a size
//     limit, it drops them and starts a new generation, which forces every replica into a full sync.
//  3. Once the changes are visible, the server appends the Segment to its backlog (server/internal/remote/replicas).
//  4. PSYNC runs State.Admit through the log, so the replica is checked against the latest state. The node then resumes
//     from a backlog or sends an RDB file first.
package replication
