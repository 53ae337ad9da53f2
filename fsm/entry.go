package fsm

import (
	"bytes"

	"redoubt/fsm/internal/btree"
)

// entry is a row in memory with its key. Its identity never changes. Publishing replaces the row under the
// machine's lock, so that a hot key keeps its place in the tables and queues. The value of a row never
// changes. The fields from visited on belong to the shard of the cache.
type entry struct {
	hash   uint64 // of key
	space  uint32
	buffer uint32 // number of the last write buffer that has the entry, 0: none
	key    []byte
	row    Row    // Kind 0: there is none
	sum    uint64 // rowSum, 0: unknown; only the writer uses it

	visited   bool
	infoKnown bool   // infoCache has the rowInfo; only the writer uses it
	frequency uint8  // LFU counter: see usage
	lastUse   uint32 // by the clock of usage; 0: not used since it is in memory
	place     int32  // in the shard's queue, 0: not cached
}

// entryWith is an entry with room for its key. A lookup then reads no other memory, and the collector has one object less.
type entryWith[Room any] struct {
	entry
	room Room
}

// newEntry copies the key.
func newEntry(space uint32, hash uint64, key []byte) (e *entry) {
	var room []byte
	switch { // each makes exactly one of Go's allocation sizes
	case len(key) <= 16:
		with := new(entryWith[[16]byte])
		e, room = &with.entry, with.room[:0]
	case len(key) <= 32:
		with := new(entryWith[[32]byte])
		e, room = &with.entry, with.room[:0]
	case len(key) <= 64:
		with := new(entryWith[[64]byte])
		e, room = &with.entry, with.room[:0]
	default:
		e = new(entry)
	}
	e.hash, e.space, e.key = hash, space, append(room, key...)
	return e
}

// storedEntry returns an entry for a row of the engine, whose value it keeps. It returns an error for a damaged
// page, because nobody checks pages in the cache.
func storedEntry(space uint32, hash uint64, key []byte, row Row) (*entry, error) {
	e := newEntry(space, hash, key)
	e.row = row
	if row.Kind == Page && !btree.Node(e.row.Value).Valid() {
		return e, btree.ErrDamaged
	}
	return e, nil
}

// entryAt returns the row or page that the engine has at a key.
func entryAt(engineKey, value []byte) (*entry, error) {
	row, err := decodeRow(value)
	if err != nil {
		return nil, err
	}
	space, hash, key, err := splitEntryKey(engineKey)
	if err != nil {
		return nil, err
	}
	row.Value = bytes.Clone(row.Value)
	return storedEntry(space, hash, key, row)
}

func (e *entry) is(space uint32, hash uint64, key []byte) bool {
	return e.hash == hash && e.space == space && bytes.Equal(e.key, key)
}

// found returns the row, or nil if there is none. e may be nil.
func (e *entry) found() *Row {
	if e == nil {
		return nil
	}
	return e.row.orNil()
}

func (e *entry) cost() int64 { return entryCost(e, &e.row) }

// entryCost returns the memory that an entry takes with this row.
func entryCost(e *entry, row *Row) int64 {
	return entryOverhead + int64(len(e.key)+len(row.Value))
}

// cacheID identifies a row in the tables of the cache and of change sets. Two rows may have the same one.
func cacheID(space uint32, hash uint64) uint64 {
	return hash ^ uint64(space)*golden
}
