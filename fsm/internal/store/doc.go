// Package store holds a replica's published state: the rows in Pebble (the engine), the write buffers in front of it,
// and the caches. It is independent of commands and log entries.
//
// A single goroutine, the writer, collects changes in a changeset.Set and makes them visible with Store.Publish. Any
// number of goroutines can read concurrently, each through its own Reader. A lookup tries the row cache, the active
// write buffer, the full write buffer and finally Pebble.
//
// # Locking
//
// Locks are acquired in this order:
//
//   - Store.writerMu is held by the writer while it applies entries, which lets it read the state without Store.mu.
//   - Store.mu is shared by readers, and held exclusively to publish changes or rotate a buffer.
//   - engineWriter.mu is held while a buffer is written to Pebble.
//
// Nobody holds Store.mu while reading from the disk. A goroutine that uses Pebble without that lock must call
// Store.Enter first, so that Close waits for it.
//
// # Files
//
//	store.go       Open, Publish and Close
//	buffer.go      the write buffer protocol and write stalls
//	reader.go      readers and snapshots; lookup.go implements point lookups
//	park.go        releasing the read lock during a lookup; disk.go queues and times such lookups
//	engine.go      Pebble options
//	compaction.go  compaction pacing, and compacting ranges that slow down scans
//	budget.go      dividing memory between the caches; warm.go fills them at startup
//	files.go       flushes, checkpoints and consistency checks
//	offline.go     inspecting a state directory that is not open
//	journal.go     tracking the pages written during a slot migration
package store
