// Package sizes lets tests shrink a node's caches, buffers and thresholds, so that a little data reaches code that
// otherwise needs gigabytes. Users cannot set them.
package sizes

import "time"

// Overrides replaces internal sizes, which are in bytes unless noted. A zero field keeps the default.
type Overrides struct {
	// Halvings is fsm.Options.Halvings. It is the only field that affects logged results, so all nodes and tools that
	// apply the same log must agree on it.
	Halvings uint8

	RowCache   int64
	CachedRow  int64 // the largest row that the row cache admits
	RowInfos   int64
	BlockCache int64
	WarmStep   int64 // how much is loaded into the row cache at a time after a start

	Publish       int64 // the changes that the applier collects before readers see them
	WriteBuffer   int64
	ReaderWrite   int64 // the largest write buffer that a reader flushes itself
	Ingest        int64 // the smallest write buffer that is ingested as sstables
	IngestedTable int
	StateMemTable uint64

	LogMemTable uint64
	LogTail     int64

	WholeReply int64 // the largest reply that a read outside the log builds without streaming
	ReplyPart  int64 // of a streamed reply
	Draft      int64 // the input from which a call runs outside the log
	Allowance  int64 // the most that a request may change before it has to claim disk space again

	BacklogBlock int64 // the unit in which the backlog for Redis replicas grows and shrinks

	Segment      int64         // of the archive
	MergeParts   int           // how many segments are merged into one
	BaseReplay   int64         // the least log between two base snapshots
	BaseInterval time.Duration // the least time between them
}
