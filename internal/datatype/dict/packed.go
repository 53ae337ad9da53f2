package dict

import (
	"bytes"
	"slices"

	"redoubt/internal/datatype"
)

// One call may change hundreds of entries in a packed collection, and copying it each time would be quadratic. The
// first change therefore copies the entries into Dict.buffer, and later changes are made in place. Methods that expose
// the underlying bytes, such as Get and Save, relinquish the buffer.

// mark is the beginning of a packed entry, or the end of the last one.
type mark struct{ offset, rank int }

// Find searches a packed collection for a name. It returns the offsets at which the entry begins and ends, and its
// rank.
func (d *Dict) Find(name []byte) (place [2]int, rank int, found bool) {
	place, rank, found = datatype.FindPacked(d.Packed, d.last.offset, name)
	rank += d.last.rank
	if !found {
		place, rank, found = datatype.FindPacked(d.Packed[:d.last.offset], 0, name)
	}
	if found {
		d.last = mark{offset: place[0], rank: rank}
	}
	return place, rank, found
}

// offsetOf returns where the packed entry of a rank begins.
func (d *Dict) offsetOf(rank int) int {
	_, offset := datatype.SkipPacked(d.Packed, rank)
	return offset
}

// Move moves the packed entry in the byte range place to the given rank.
func (d *Dict) Move(place [2]int, rank int) {
	entry := append(make([]byte, 0, usualEntryBytes), d.Packed[place[0]:place[1]]...)
	d.splice(place, nil)
	to := d.offsetOf(rank)
	d.splice([2]int{to, to}, entry)
	d.Dirty = true
}

// DeleteFirst deletes the first n entries of a packed collection.
func (d *Dict) DeleteFirst(n int) {
	d.splice([2]int{0, d.offsetOf(n)}, nil)
	d.Count -= uint64(n)
	d.Dirty = true
}

// Reserve makes room in an empty collection for entries whose names and values have this many bytes together.
func (d *Dict) Reserve(entries, text int) {
	d.buffer = make([]byte, 1+min(2*entries+text, datatype.PackedMax))
	d.Packed = d.buffer[1:1]
}

// inBuffer reports whether Packed may be changed in place.
func (d *Dict) inBuffer() bool {
	return len(d.buffer) > 1 && cap(d.Packed) > 0 && &d.buffer[1] == &d.Packed[:1][0]
}

// usualEntryBytes is enough for a packed entry with the default limits of a listpack.
const usualEntryBytes = 2 * (1 + 64)

// headroom is appended to a buffer that a call has outgrown.
var headroom [1 << 10]byte

// splice replaces whole entries of Packed.
func (d *Dict) splice(place [2]int, entry []byte) {
	if place[0] < d.last.offset {
		d.last = mark{}
	}
	size := len(d.Packed) - (place[1] - place[0]) + len(entry)
	var spare []byte
	if d.inBuffer() {
		if size <= cap(d.Packed) {
			d.Packed = slices.Replace(d.Packed, place[0], place[1], entry...)
			return
		}
		spare = headroom[:min(len(headroom), 4*size)]
	}
	// Unlike make and slices.Concat, Join does not clear the memory first.
	d.buffer = bytes.Join([][]byte{{0}, d.Packed[:place[0]], entry, d.Packed[place[1]:], spare}, nil)
	d.Packed = d.buffer[1 : 1+size : len(d.buffer)]
}

// packedValue returns the value for the row of a packed collection that is not empty.
func (d *Dict) packedValue(form byte) []byte {
	size := 1 + len(d.Packed)
	if len(d.Head) > 0 || !d.inBuffer() || len(d.buffer) > size+size/8 { // no budget counts the spare bytes of a row
		return bytes.Join([][]byte{{form}, d.Head, d.Packed}, nil)
	}
	value := d.buffer[:size:size]
	value[0] = form
	d.buffer = nil
	return value
}
