// Package slotcopy copies the spread keys in a slot range from one shard to another.
//
// The source compares two snapshots of its state (walk.go) and exports the difference in pieces (export.go, piece.go).
// The target imports each piece through its log (import.go). Sessions, scripts and libraries are copied along with the
// keys (catalog.go). Afterwards, whichever shard does not serve the slots purges their rows (purge.go).
//
// A migration can be abandoned at any point, so each piece leaves the target consistent: every page belongs to a row,
// and every imported row is counted as hidden. Slot ownership is decided by internal/shard.
package slotcopy

import (
	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
	"redoubt/internal/storage/engine"
)

// Source is an immutable view of a shard's state.
type Source interface {
	// Store is the spread database, as data types see it.
	datatype.Store
	// Err returns the first error that Fail has recorded.
	Err() error
	// Keyspace returns the state besides the rows.
	Keyspace() *keyspace.State
	// Engine returns the rows. They may be read only between Enter and Leave.
	Engine() engine.Reader
	// Enter keeps the engine open until Leave. It fails if the engine or the state is closed already.
	Enter() error
	Leave()
	// Interrupted reports whether the engine is waiting for Leave so that it can close.
	Interrupted() bool
	// Usage returns what the node knows about the use of a key now. That is not part of the state.
	Usage(key []byte) cache.Usage
}

// Target is a shard's spread database, as seen by a call that is being applied.
type Target interface {
	datatype.Store
	// Find returns the row of a key, whether or not clients see it, or nil.
	Find(key []byte) *datatype.Row
	// FindPage returns the row of a page, or nil. Unlike Page, it costs nothing, and the page may be missing.
	FindPage(collection, number uint64) *datatype.Row
	// StoreHidden stores the row of a key whose slot is not served, or deletes it if its Kind is 0. The row keeps its
	// version, and clients notice nothing.
	StoreHidden(key []byte, row datatype.Row)
	// InheritUsage sets a newly stored key's usage to the value that Source.Usage returned.
	InheritUsage(key []byte, u cache.Usage)
	// Iterate returns an iterator over all rows from a position on, or nil after an error.
	Iterate(from uint64) Iterator
	// Served returns the slots that the shard serves.
	Served() slots.Set
	// Spreads reports whether a key is sharded by slot. All others are home keys, which a slot move must not touch.
	Spreads(key []byte) bool

	// Catalog returns the rows of sessions, scripts and libraries.
	Catalog() catalog.Rows
	// PutSession stores the row of a session, within the limit on their number.
	PutSession(name []byte, row datatype.Row)
	// PutPop stores the record of a routed pop, within the limit on their size.
	PutPop(name []byte, p catalog.Pop)
	// EachSession calls fn with the name of each session, which is valid until fn returns.
	EachSession(fn func(name []byte))
}

// Iterator iterates over rows in the order of their positions. It finds no row after an error.
type Iterator interface {
	// SeekPosition moves to the first row from a position on, and reports whether there is one.
	SeekPosition(position uint64) bool
	// Next moves to the next row, and reports whether there is one.
	Next() bool
	// Key returns the position and the key of the row.
	Key() (position uint64, key []byte)
	// Row decodes the row, but may leave a long string on disk.
	Row() datatype.Row
	Close()
}

// Snapshot is a Source that tracks what has been exported from it. It is not safe for concurrent use.
type Snapshot struct {
	Source
	sentSessions bool
}

// NewSnapshot returns a Snapshot from which nothing has been exported.
func NewSnapshot(source Source) *Snapshot { return &Snapshot{Source: source} }
