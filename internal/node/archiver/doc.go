// Package archiver ships the committed log of a node to the archive, makes bases, and prunes. ADR 28 gives the reasons
// for the design.
//
// The committed log is the same on all nodes, so any node may ship any part of it. The nodes tell each other how far
// the archive has come, which only avoids duplicate work: no report is needed for safety.
//
//	Archiver    archiver.go   the goroutines, the reports to other nodes, and the status
//	tracker       tracker.go      what this node knows of the archive and of the other nodes
//	backlog     backlog.go    the writes that the archive lacks, and the state hashes for them
//	opener      opener.go     decides whether the cluster may write to the archive, and reads how far it has come
//	            fork.go       checks that the line and the cluster have the same history
//	shipper     shipper.go    writes segments, and declares gaps
//	baseMaker   bases.go      writes bases
//	pruner      pruner.go     measures the line, and keeps it within its retention and its room
//	merger      merger.go     writes many small segments again as one
package archiver
