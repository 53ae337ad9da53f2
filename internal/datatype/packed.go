package datatype

import (
	"bytes"
	"encoding/binary"
)

// Packing holds the thresholds up to which Redis keeps values in their compact encodings. OBJECT ENCODING and the order
// of elements depend on them. After a change of these settings, a value keeps its encoding until it is written.
type Packing struct {
	HashEntries, HashValue int64 // fields of a hash; bytes of a field or value
	IntsetEntries          int64 // members of a set of integers
	SetEntries, SetValue   int64 // members of a set; bytes of a member
	ZSetEntries, ZSetValue int64
	ListSize               int64 // elements of a list or, if negative, a size class
	StreamBytes            int64 // of a stream block; 0: no limit
	StreamEntries          int64 // of a stream block; 0: no limit
	SparseBytes            int64 // of a HyperLogLog
}

// DefaultPacking has Redis's defaults.
var DefaultPacking = Packing{
	HashEntries:   512,
	HashValue:     64,
	IntsetEntries: 512,
	SetEntries:    128,
	SetValue:      64,
	ZSetEntries:   128,
	ZSetValue:     64,
	ListSize:      -2,
	StreamBytes:   4096,
	StreamEntries: 100,
	SparseBytes:   3000,
}

// PackedMax is the size up to which a collection that Redis would keep in a listpack is packed into its row.
// Its entries keep the order in which they were added, as in Redis. With the default settings, no listpack
// reaches this size.
const PackedMax = 80 << 10

// PackedLargeMax is the size up to which a collection that has outgrown Redis's listpack is still packed into its row.
const PackedLargeMax = 2 << 10

// PackedEntries iterates over a packed collection. It yields the offsets at which each entry begins and ends, and the
// entry's name and value.
func PackedEntries(b []byte) func(yield func(place [2]int, kv [2][]byte) bool) {
	return func(yield func(place [2]int, kv [2][]byte) bool) {
		for at := 0; at < len(b); {
			name, value, end := PackedEntryAt(b, at)
			if end == 0 || !yield([2]int{at, end}, [2][]byte{name, value}) {
				return
			}
			at = end
		}
	}
}

// PackedEntryAt returns the entry at an offset below len(b), and the offset of its end, which is 0 if it is damaged.
func PackedEntryAt(b []byte, at int) (name, value []byte, end int) {
	if middle, end, ok := shortEntryAt(b, at); ok {
		return b[at+1 : middle : middle], b[middle+1 : end : end], end
	}
	name, n := PackedBytesAt(b[at:])
	value, m := PackedBytesAt(b[at+n:])
	if n == 0 || m == 0 {
		return nil, nil, 0
	}
	return name, value, at + n + m
}

// shortEntryAt returns where the name and the value of an entry end, if each of their lengths takes one byte. Nearly
// all entries are like that, and a command may pass hundreds, so this function is small enough to be inlined.
func shortEntryAt(b []byte, at int) (middle, end int, ok bool) {
	middle = at + 1 + int(b[at])
	if middle >= len(b) {
		return 0, 0, false
	}
	end = middle + 1 + int(b[middle])
	return middle, end, b[at]|b[middle] < 0x80 && end <= len(b)
}

// CountPacked returns the number of PackedEntries.
func CountPacked(b []byte) int {
	count, _ := SkipPacked(b, len(b))
	return count
}

// SkipPacked skips up to limit packed entries. It returns the number skipped and the offset after them.
func SkipPacked(b []byte, limit int) (count, at int) {
	for ; at < len(b) && count < limit; count++ {
		_, end, ok := shortEntryAt(b, at)
		if !ok {
			_, _, end = PackedEntryAt(b, at)
		}
		if end == 0 {
			break
		}
		at = end
	}
	return count, at
}

// FindPacked searches the packed entries for name, starting at the given offset. It also returns the number of entries
// skipped.
func FindPacked(b []byte, at int, name []byte) (place [2]int, passed int, found bool) {
	for ; at < len(b); passed++ {
		// Most names differ in their length or in their last byte.
		middle, end, ok := shortEntryAt(b, at)
		if ok && (int(b[at]) != len(name) || len(name) > 0 && b[middle-1] != name[len(name)-1]) {
			at = end
			continue
		}
		other, _, end := PackedEntryAt(b, at)
		if end == 0 {
			break
		}
		if bytes.Equal(other, name) {
			return [2]int{at, end}, passed, true
		}
		at = end
	}
	return place, passed, false
}

// PackedBytesAt reads a byte string that is prefixed with its length. It returns the string and its encoded size, which
// is 0 if the bytes are damaged.
func PackedBytesAt(b []byte) ([]byte, int) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, 0
	}
	end := n + int(size)
	return b[n:end:end], end
}

// AppendPacked appends an entry for PackedEntries.
func AppendPacked(dst, name, value []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(len(name))), name...)
	return append(binary.AppendUvarint(dst, uint64(len(value))), value...)
}
