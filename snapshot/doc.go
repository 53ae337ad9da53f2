// Package snapshot stores a replica's snapshots and transfers them between nodes.
//
// A snapshot is a directory of opaque files; in Redoubt, it is a Pebble checkpoint. The package is independent of Raft.
//
// Store (store.go) only renames a snapshot into place once it is complete and synced. Send and Receive (stream.go)
// transfer it in chunks over any stream, with a CRC-32C for each chunk and each file, and Receive leaves either a
// complete, synced directory or nothing. WriteArchive (archive.go) writes the same chunks to a single backup file.
package snapshot
