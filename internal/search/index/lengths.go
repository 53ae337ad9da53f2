package index

import (
	"encoding/binary"
	"math"

	"redoubt/internal/datatype/btree"
)

// The lengths tree duplicates record.length in two bytes, so that one page read suffices to score hundreds of
// documents. Each entry covers lengthsPerEntry consecutive documents. Lengths of lengthMax or more must be read from
// the record.
const lengthsPerEntry, lengthMax = 64, math.MaxUint16

type lengthEntry [2 * lengthsPerEntry]byte

func (x *Index) setLength(doc, length uint64) {
	var c btree.Cursor
	var before lengthEntry
	key := appendDoc(nil, doc/lengthsPerEntry)
	found := x.added[lengthsTree].Seek(&c, key)
	if found {
		copy(before[:], c.Value())
	}
	after := before
	binary.BigEndian.PutUint16(after[doc%lengthsPerEntry*2:], uint16(min(length, lengthMax)))
	switch {
	case after == before:
	case after == lengthEntry{}:
		c.Remove()
	case found:
		c.Set(after[:])
	default:
		c.Insert(key, after[:])
	}
}

// A lengthReader reads the lengths of documents, and is fastest in their order. It is valid until a length changes.
type lengthReader struct {
	cursor  btree.Cursor
	lengths lengthEntry
	next    uint64 // the number of the entry after lengths; 0: none was read
}

func (r *lengthReader) of(x *Index, doc uint64) uint64 {
	var key [docBytes]byte
	if entry := doc / lengthsPerEntry; entry+1 != r.next {
		binary.BigEndian.PutUint64(key[:], entry)
		r.lengths = lengthEntry{}
		if entry >= r.next && r.cursor.Advance(key[:]) || x.added[lengthsTree].Seek(&r.cursor, key[:]) {
			copy(r.lengths[:], r.cursor.Value())
		}
		r.next = entry + 1
	}
	length := uint64(binary.BigEndian.Uint16(r.lengths[doc%lengthsPerEntry*2:]))
	if length == lengthMax || length == 0 && doc <= x.unconverted {
		var c btree.Cursor
		if x.documents().Seek(&c, appendDoc(key[:0], doc)) {
			return decodeRecord(c.Value()).length
		}
	}
	return length
}
