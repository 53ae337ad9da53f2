// Package archiver continuously ships a node's committed log to an object store, uploads base snapshots, and enforces
// retention. See Archiver for the protocol, package archive for the format, and docs/internals/design/archive.md for
// the rationale.
//
//	archiver.go  the goroutines, status and operator commands
//	tracker.go   progress reports, and the division of work among nodes
//	backlog.go   unarchived writes and their confirmed state hashes
//	opener.go    checks that the cluster may write to the archive, and detects forks
//	shipper.go   uploads log segments and declares gaps
//	bases.go     uploads base snapshots
//	audit.go     detects and replaces lost objects
//	pruner.go    enforces retention and size limits
//	merger.go    merges small segments
//	space.go     disk reserves and quota estimation
package archiver
