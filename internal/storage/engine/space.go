package engine

import (
	"errors"
	"fmt"
	"syscall"
)

// ErrNoRoom cancels work that can be repeated later, such as a compaction, because disk space is short. Unlike other
// write errors, it leaves the engine usable. A flush never returns it, so a checkpoint that does has made the state
// durable.
var ErrNoRoom = fmt.Errorf("postponed: %w", syscall.ENOSPC)

// IsFull reports whether an error is due to a full disk or an exhausted quota.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// TableOverhead is what a table takes on disk besides its rows: the metadata, and the unused part of its last block.
const TableOverhead = 4 << 10

// Work is the disk space, in bytes, that an engine's background work uses or will need.
type Work struct {
	Unflushed  int64 // rows that exist only in memory
	Temporary  int64 // the output of running compactions, and tables that are about to be removed
	Compaction int64 // the most that a compaction of level 0 may write
	// Backlogged means that running work has fallen behind the writes, and will free space when it catches up.
	Backlogged bool
	// Starved means that a compaction has lacked disk space since level 0 was last compacted.
	Starved bool
}
