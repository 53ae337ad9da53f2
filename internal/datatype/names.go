package datatype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// Trees that find elements by name are in hash order: the key of an entry is the hash of the name, followed by the
// name. The hash spreads the entries evenly, and serves as the cursor of HSCAN, SSCAN and ZSCAN.

// HashBytes is the size of the hash at the beginning of such a key.
const HashBytes = 8

// NameHash returns the hash of a name.
func NameHash(name []byte) uint64 { return xxhash.Sum64(name) }

// NameKey returns the key of a name in a tree that is in hash order. It is simple enough to be inlined, which keeps
// short keys on the stack of the caller.
func NameKey(name []byte) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, HashBytes+len(name)), xxhash.Sum64(name))
	return append(key, name...)
}

// AppendNameKey appends the NameKey of a name.
func AppendNameKey(dst, name []byte) []byte {
	return HashedName{Key: NameHash(name)}.AppendKey(dst, name)
}

// HashedName stands for an entry while entries are sorted into hash order. Key is the hash, and At increases in the
// order in which entries were added.
type HashedName = Keyed[int]

// Hashed returns the HashedName of an entry.
func Hashed(name []byte, at int) HashedName { return HashedName{NameHash(name), at} }

// AppendKey is AppendNameKey for the name of this entry, whose hash is known.
func (h Keyed[T]) AppendKey(dst, name []byte) []byte {
	return append(binary.BigEndian.AppendUint64(dst, h.Key), name...)
}

// SortByHash sorts entries into hash order, and keeps only the first entry of each name.
func SortByHash(all []HashedName, name func(HashedName) []byte) []HashedName {
	SortKeyed(all, func(a, b HashedName) int {
		return cmp.Or(bytes.Compare(name(a), name(b)), cmp.Compare(a.At, b.At))
	})
	return slices.CompactFunc(all, func(a, b HashedName) bool {
		return a.Key == b.Key && bytes.Equal(name(a), name(b))
	})
}

// bulkRemovalMin is the number of entries from which RemoveNames is used. It merges pages in another order than single
// removals do, so the threshold affects the stored bytes.
const bulkRemovalMin = 64

// RemovesInBulk reports whether this number of entries is removed by RemoveNames rather than one at a time.
func RemovesInBulk(s Store, entries int) bool {
	return entries >= bulkRemovalMin && s.Version() >= gate.PagesOnce
}

// RemoveNames removes entries from a tree in hash order, and writes each page once. All entries must exist.
func RemoveNames(from *btree.Tree, all []HashedName, name func(HashedName) []byte) {
	count := len(all)
	all = SortByHash(all, name)
	var key []byte
	removed := from.RemoveKeys(len(all), func(i int) []byte {
		key = all[i].AppendKey(key[:0], name(all[i]))
		return key
	})
	if removed != count {
		from.Fail(ErrCollection)
	}
}

// Clients store scan cursors as numbers, and JavaScript and Lua preserve only 53 bits. A cursor therefore consists of a
// marker bit and the top cursorBits bits of the resume position. Entries whose positions share those bits are always
// returned together.
//
// In cluster version 1, the cursor is the full position. Such cursors stay valid across an upgrade, except for about
// one in a thousand that happens to look marked.
const (
	cursorBits = 52
	cursorMark = 1 << cursorBits
)

// CursorPosition returns the position, of the given width in bits, that a cursor stands for. hidden is the number of
// low bits of a position that cursors omit.
func CursorPosition(version uint32, cursor uint64, bits int) (from uint64, hidden int) {
	if version < gate.ShortCursors {
		return cursor, 0
	}
	hidden = bits - cursorBits
	if cursor>>cursorBits == 1 {
		cursor = cursor % cursorMark << hidden
	}
	return cursor, hidden
}

// CursorOf returns the cursor for a position. Position 0, the end of a scan, has cursor 0.
func CursorOf(position uint64, hidden int) uint64 {
	if position == 0 || hidden == 0 {
		return position
	}
	return cursorMark | position>>hidden
}

// ScanTree calls fn with the entries of a tree in hash order, from a cursor on, until fn returns false. It returns the
// next cursor.
func ScanTree(s Store, t *btree.Tree, cursor uint64, fn func(name, value []byte) bool) (next uint64) {
	from, hidden := CursorPosition(s.Version(), cursor, 8*HashBytes)
	return CursorOf(t.Scan(from, hidden, fn), hidden)
}
