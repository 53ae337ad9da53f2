package layout

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/redis/slots"
)

// The tables of the engine and the layout of their keys, with sizes in bytes:
//
//	meta    'm' | name
//	row     'r' | space 4 | slot 2 | hash 6 | user key                -> datatype.Row
//	page    'p' | space 4 | collection 8 | page 8                     -> datatype.Row with a btree.Node
//	expiry  'x' | space 4 | expire-at 8 | slot 2 | hash 6 | user key  -> nothing
//	part    'l' | key of a long row or page | number 4                -> parts.go
//
// Numbers are big-endian. A space is the physical keyspace that a logical database currently has: see
// keyspace.Database. slot is the hash slot of Redis Cluster, so that a slot is one range. hash is the upper 48
// bits of the key's xxHash64. It spreads the keys of a slot evenly. slot and hash together are the position
// of a key. Positions are SCAN cursors: they need no memory on the server and are the same on every node.
const (
	TableMeta   = 'm'
	TableRow    = 'r'
	TablePage   = 'p'
	TableExpiry = 'x'

	SpacePrefix  = 1 + 4
	RowPrefix    = SpacePrefix + 8
	ExpiryPrefix = SpacePrefix + 8 + 8

	SlotMask    = Slots - 1
	SlotBits    = 14
	HashBits    = 48
	HashMask    = 1<<HashBits - 1
	PositionEnd = uint64(SlotMask+1) << HashBits // greater than every position
)

// KeyBytesMax limits the name of a new key. Longer ones may be stored, and must be copied as rarely as possible.
const KeyBytesMax = 1 << 20

var errKey = errors.New("damaged key")

// AppendSpace appends the prefix of the keys that a table has for one space.
func AppendSpace(dst []byte, table byte, space uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, table), space)
}

// AppendRowKey appends the engine key of a row. With a nil key it is a lower bound for a position.
func AppendRowKey(dst []byte, space uint32, position uint64, key []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendSpace(dst, TableRow, space), position)
	return append(dst, key...)
}

// RowsAt returns the range of the rows that have a position. There is rarely more than one.
func RowsAt(space uint32, position uint64) KeyRange {
	return KeyRange{AppendRowKey(nil, space, position, nil), AppendRowKey(nil, space, position+1, nil)}
}

// AppendEntryKey appends the key of a row or, if space has PageBit, of a page.
func AppendEntryKey(dst []byte, space uint32, hash uint64, key []byte) []byte {
	if space&PageBit != 0 {
		return append(AppendSpace(dst, TablePage, space&^PageBit), key...)
	}
	return AppendRowKey(dst, space, KeyPosition(key, hash), key)
}

// SplitEntryKey is the reverse of AppendEntryKey. key shares the memory of k.
func SplitEntryKey(k []byte) (space uint32, hash uint64, key []byte, err error) {
	if len(k) == SpacePrefix+PageKeySize && k[0] == TablePage {
		key = k[SpacePrefix:]
		hash = PageHash(binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:]))
		return binary.BigEndian.Uint32(k[1:]) | PageBit, hash, key, nil
	}
	if _, key, err = SplitRowKey(k); err != nil {
		return 0, 0, nil, err
	}
	return binary.BigEndian.Uint32(k[1:]), KeyHash(key), key, nil
}

// AppendCollection appends the prefix of the keys of all pages of a collection.
func AppendCollection(dst []byte, space uint32, id uint64) []byte {
	return binary.BigEndian.AppendUint64(AppendSpace(dst, TablePage, space), id)
}

// AppendExpiryKey appends the key of a row in the expiry table.
func AppendExpiryKey(dst []byte, space uint32, at int64, position uint64, key []byte) []byte {
	dst = AppendExpiryBound(dst, space, at)
	dst = binary.BigEndian.AppendUint64(dst, position)
	return append(dst, key...)
}

// AppendExpiryBound appends an inclusive lower bound for the space's expiry keys at or after the given time.
func AppendExpiryBound(dst []byte, space uint32, at int64) []byte {
	return binary.BigEndian.AppendUint64(AppendSpace(dst, TableExpiry, space), uint64(at))
}

// SplitRowKey returns the position and the user key, which shares the memory of k.
func SplitRowKey(k []byte) (position uint64, key []byte, err error) {
	if len(k) < RowPrefix || k[0] != TableRow {
		return 0, nil, errKey
	}
	return binary.BigEndian.Uint64(k[SpacePrefix:]), k[RowPrefix:], nil
}

// SplitExpiryRow is the reverse of AppendExpiryKey. The row's key shares the memory of k.
func SplitExpiryRow(k []byte) (ExpiryRow, error) {
	if len(k) < ExpiryPrefix || k[0] != TableExpiry {
		return ExpiryRow{}, errKey
	}
	at := binary.BigEndian.Uint64(k[SpacePrefix:])
	position := binary.BigEndian.Uint64(k[SpacePrefix+8:])
	return ExpiryRow{binary.BigEndian.Uint32(k[1:]), int64(at), position, k[ExpiryPrefix:]}, nil
}

// KeyHash returns the 64-bit hash of a user key.
func KeyHash(key []byte) uint64 { return xxhash.Sum64(key) }

// KeyPosition returns the place of a key in the order of its space: slot, then hash.
func KeyPosition(key []byte, hash uint64) uint64 { return PositionIn(slots.Of(key), hash) }

// PositionIn is KeyPosition for a key whose slot is known.
func PositionIn(slot uint16, hash uint64) uint64 { return uint64(slot)<<HashBits | hash>>(64-HashBits) }

// Slots is the number of hash slots of Redis Cluster.
const Slots = slots.Count

// PageBit is set in the space of a page. Pages pass through the cache, the write buffers and the engine like rows,
// but belong to no key that a client can name.
const PageBit = 1 << 31

// PageKeySize is the size of the key of a page: the ID of its collection and its number.
const PageKeySize = 8 + 8

// PageHash is the equivalent of KeyHash for pages.
func PageHash(collection, number uint64) uint64 { return Mix(collection + number*Golden) }

// ExpiryRow is a row of the expiry table.
type ExpiryRow struct {
	Space    uint32
	At       int64
	Position uint64
	Key      []byte
}

// Compare orders rows as the engine does.
func (r ExpiryRow) Compare(o ExpiryRow) int {
	switch { // cmp.Or would always read the keys, which are rarely in the CPU's cache
	case r.Space != o.Space:
		return cmp.Compare(r.Space, o.Space)
	case r.At != o.At:
		return cmp.Compare(r.At, o.At)
	case r.Position != o.Position:
		return cmp.Compare(r.Position, o.Position)
	}
	return bytes.Compare(r.Key, o.Key)
}

// Bound returns a place in the table that is not after r. It keeps no key, which may be long.
func (r ExpiryRow) Bound() ExpiryRow {
	r.Key = nil
	return r
}

// IterOptions returns the options of an iterator that begins at r and ends with its space.
func (r ExpiryRow) IterOptions() *pebble.IterOptions {
	return &pebble.IterOptions{
		LowerBound: AppendExpiryKey(nil, r.Space, r.At, r.Position, r.Key),
		UpperBound: AppendSpace(nil, TableExpiry, r.Space+1),
	}
}

// SpaceOptions returns the options of an iterator over the rows that a table has for one space.
func SpaceOptions(table byte, space uint32) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: AppendSpace(nil, table, space), UpperBound: AppendSpace(nil, table, space+1)}
}
