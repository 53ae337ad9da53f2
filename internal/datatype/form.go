package datatype

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// Every value other than a String starts with a flags byte called its form. The state machine interprets FormTree,
// FormTimes and FormGarbage itself, which lets it account for pages, delete them and schedule sweeps without knowing
// the data type.
const (
	// FormPacked is the absence of FormTree: the whole value is in the row.
	FormPacked = 0
	// FormTree means that the elements are in pages. The value begins with the header of Trees.
	FormTree = 1
	// FormLarge means that the value has outgrown Redis's compact encoding, which OBJECT ENCODING shows.
	FormLarge = 2
	// FormInts means that a set has integers only, in ascending order.
	FormInts = 4
	// FormTimes means that elements of the value expire: see Row.FieldsDue.
	FormTimes = 8
	// FormGarbage means that trims have left pages that are not deleted yet: see Trees.Trim.
	FormGarbage = 16
	// FormOffset means that timestamps in the pages use another shard's log time. See Trees.Offset.
	FormOffset = 32
)

// FormOf returns the form of a packed value. large means that the value has outgrown Redis's compact encoding.
func FormOf(large bool) byte {
	if large {
		return FormLarge
	}
	return FormPacked
}

// The value of a row with FormTree, with sizes in bytes:
//
//	form 1 | id 8 | sum over the pages 8 | bytes of the pages 8 | next page 8 |
//	for each of two trees: root page 8, entries 8 | with FormGarbage: root page of the garbage 8 |
//	with FormOffset: Trees.Offset 8 | Trees.Extra
const (
	treeCount = 2
	// PagesEnd is the offset after the form, the id, and the sum and size of the pages.
	PagesEnd = 1 + 8 + 8 + 8
	// TreesHead is the size of the header, without its optional fields.
	TreesHead = PagesEnd + 8 + treeCount*(8+8)
)

// TimeBytes is the size of a stored expiry time.
const TimeBytes = 8

// headSize returns the offset of Trees.Extra in a value with a form.
func headSize(form byte) int { return TreesHead + 8*bits.OnesCount8(form&(FormGarbage|FormOffset)) }

// HasValidForm reports whether the row contains the fields that its form implies. It validates rows that arrive from
// outside the log.
func (r *Row) HasValidForm() bool {
	switch {
	case r.Kind == String:
		return true
	case len(r.Value) == 0:
		return false
	case r.Value[0]&FormTree == 0:
		return r.Kind != LongString && r.Value[0]&(FormGarbage|FormOffset) == 0
	}
	return len(r.Value) >= headSize(r.Value[0])
}

// WithPages returns a copy of a value with FormTree that refers to other pages, which have this id, sum and size.
func WithPages(value []byte, id, sum uint64, size int64) []byte {
	value = bytes.Clone(value)
	for i, n := range [...]uint64{id, sum, uint64(size)} {
		binary.BigEndian.PutUint64(value[1+8*i:], n)
	}
	return value
}

// ErrCollection is the error for a value that cannot be decoded.
var ErrCollection = errors.New("damaged collection")

// Damaged returns an ErrCollection that names the key.
func Damaged(key []byte) error {
	return fmt.Errorf("key %q: %w", key[:min(len(key), 64)], ErrCollection)
}

// CollectionID returns the id under which the pages of a collection are stored, or 0 if it has no pages.
func (r *Row) CollectionID() uint64 {
	if r.Kind == String || r.Kind == Page || len(r.Value) < TreesHead || r.Value[0]&FormTree == 0 {
		return 0
	}
	return binary.BigEndian.Uint64(r.Value[1:])
}

// InPages reports whether the elements of a collection are in pages. The row may be nil.
func (r *Row) InPages() bool { return r != nil && r.CollectionID() != 0 }

// PagesSum returns the sum over the hashes of the collection's pages, or 0 if it has no pages.
func (r *Row) PagesSum() uint64 {
	if r.CollectionID() == 0 {
		return 0
	}
	return binary.BigEndian.Uint64(r.Value[9:])
}

// AddPagesSum adds to the sum over the pages, in place. The value must not be shared yet.
func AddPagesSum(r *Row, sum uint64) { binary.BigEndian.PutUint64(r.Value[9:], r.PagesSum()+sum) }

// PageBytes returns how much the pages contribute to the size of the data set.
func (r *Row) PageBytes() int64 {
	if r.CollectionID() == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(r.Value[17:]))
}

// HasGarbage reports whether the row is that of a collection with garbage. The row may be nil.
func (r *Row) HasGarbage() bool { return r.InPages() && r.Value[0]&FormGarbage != 0 }

// HasTimes reports whether the value has FormTimes.
func (r *Row) HasTimes() bool {
	return r.Kind != String && r.Kind != Page && r.Kind != System && len(r.Value) > 0 && r.Value[0]&FormTimes != 0
}

// FieldsDue returns when the first element of a value with FormTimes expires, or 0. A paged value stores that time at
// the start of Trees.Extra, and a packed value as the first of its PackedTimes.
func (r *Row) FieldsDue() int64 {
	if !r.HasTimes() {
		return 0
	}
	times, _ := PackedTimes(r.Value)
	if r.InPages() {
		times = r.Value[min(headSize(r.Value[0]), len(r.Value)):]
	}
	if len(times) < TimeBytes {
		return 0
	}
	return int64(binary.BigEndian.Uint64(times))
}

// PackedTimes returns the expiry times in a packed value. With FormTimes, the form is followed by their number as a
// varint and by the times in ascending order. size is the length of both.
func PackedTimes(value []byte) (times []byte, size int) {
	if len(value) == 0 || value[0]&FormTimes == 0 {
		return nil, 0
	}
	n, head := binary.Uvarint(value[1:])
	if head <= 0 || n > uint64(len(value)-1-head)/TimeBytes {
		return nil, len(value) - 1
	}
	size = head + int(n)*TimeBytes
	return value[1+head : 1+size], size
}
