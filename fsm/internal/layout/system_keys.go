package layout

import (
	"bytes"
	"encoding/binary"
	"math"
)

// A database has rows of Kind System among the keys of its clients, so that snapshots, the state hash, maxmemory,
// FLUSHDB, expiry and the undoing of a unit apply to them as to any key. Their keys are part of the stored format:
//
//	piecesPrefix | name   the pieces of a draft that have arrived
//	indexPrefix | id 8    a search index, or the catalog of indexes
//	timesPrefix | key     the companion of a value whose elements expire; it expires with the first of them
//
// Nothing keeps a client from creating a key with such a name, so only the Kind proves that a row is a system row.
const (
	piecesPrefix = "\x00redoubt: unfinished "
	indexPrefix  = piecesPrefix + "index "
	timesPrefix  = "\x00redoubt: fields of "
)

// MaxExpiry is later than the expiry time of any key.
const MaxExpiry = math.MaxInt64 - 1

// IsSystemKey reports whether a key has the name of a system row.
func IsSystemKey(key []byte) bool {
	return bytes.HasPrefix(key, []byte(piecesPrefix)) || bytes.HasPrefix(key, []byte(timesPrefix))
}

// PiecesKey returns the key under which the named draft's pieces are stored.
func PiecesKey(name []byte) []byte { return append([]byte(piecesPrefix), name...) }

// IndexKey returns the key of the search index with an ID.
func IndexKey(id uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, len(indexPrefix)+8), indexPrefix...), id)
}

// IsIndexKey reports whether key has the search index prefix.
func IsIndexKey(key []byte) bool { return bytes.HasPrefix(key, []byte(indexPrefix)) }

// TimesKey returns the key of the companion row of a key.
func TimesKey(key []byte) []byte { return append([]byte(timesPrefix), key...) }

// IsTimesKey reports whether a key begins like a TimesKey.
func IsTimesKey(key []byte) bool { return bytes.HasPrefix(key, []byte(timesPrefix)) }

// TimedKey is the reverse of TimesKey.
func TimedKey(timesKey []byte) []byte { return timesKey[len(timesPrefix):] }
