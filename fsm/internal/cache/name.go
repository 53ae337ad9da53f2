package cache

import (
	"bytes"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// Name identifies a row or a page.
type Name struct {
	Key   []byte
	Hash  uint64 // of Key
	Space uint32
}

// ID identifies a row in the hash tables of the cache and of change sets. Two rows may have the same ID.
func ID(space uint32, hash uint64) uint64 {
	return hash ^ uint64(space)*layout.Golden
}

// ID returns the ID of the row.
func (n *Name) ID() uint64 { return ID(n.Space, n.Hash) }

// Is reports whether n is the name of a key.
func (n *Name) Is(space uint32, hash uint64, key []byte) bool {
	return n.Hash == hash && n.Space == space && bytes.Equal(n.Key, key)
}

// EntryOverhead is roughly the memory that a row takes outside the cache, besides its key and value. Calls are charged
// for it, so it can change only with a cluster version.
const EntryOverhead = 200

// EntryBytes returns roughly how much memory a row takes outside the cache.
func EntryBytes(key []byte, row *datatype.Row) int64 {
	return EntryOverhead + int64(len(key)+len(row.Value))
}
