// Package keyspace holds the replicated state other than rows: the logical databases with their counters and checksums
// (keyspace.go), cluster settings (settings.go), slot ownership (ownership.go) and the applied log position. It is
// stored in Pebble's meta table (meta.go).
//
// A database's checksum is the sum of its row hashes. A sum is independent of order, so a write can update it
// incrementally by subtracting the old row's hash and adding the new one. Replicas that have applied the same entries
// have the same sums. State.Hash combines them for comparison, and State.Check verifies the stored rows against them.
package keyspace
