package index

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// A record holds everything needed to remove a document from the other trees, score it and test it against a clause, so
// an update never has to read the document's previous version.
//
//	key | due | flags | length | frequency | score | if converted: size of the copies, copies |
//	per field: 0 if absent, or 1 + list size, followed by the list
//
// For tag, numeric and geo fields, the list holds the encoded values. For text and vector fields it holds a checksum of
// the source, which lets updates skip unchanged fields. Records written before an FT.ALTER lack the added fields.
type record struct {
	key       []byte
	due       int64 // when the key or the first of its fields expires; 0: never
	whole     bool  // the key expires at that time
	converted bool  // the document has its entries in the trees of the second format: see convert.go
	length    uint64
	frequency uint64 // of the most frequent term. This and the length count each term by the weight of its field
	score     float64
	copies    []byte // a fieldCopy for each field
	fields    []byte
}

// The flags of a record.
const wholeFlag, convertedFlag = 1, 2

func (r *record) encode() []byte {
	b := appendBytes(make([]byte, 0, len(r.key)+len(r.copies)+len(r.fields)+24), r.key)
	b = binary.AppendUvarint(b, uint64(r.due))
	b = binary.AppendUvarint(b, bitIf(r.whole, wholeFlag)|bitIf(r.converted, convertedFlag))
	// The low bytes of common scores are zero, which makes a short varint in the reverse order.
	for _, n := range [...]uint64{r.length, r.frequency, bits.ReverseBytes64(math.Float64bits(r.score))} {
		b = binary.AppendUvarint(b, n)
	}
	if r.converted {
		b = appendBytes(b, r.copies)
	}
	return append(b, r.fields...)
}

func decodeRecord(stored []byte) (r record) {
	r.decode(stored)
	return r
}

func (r *record) decode(d decoder) {
	r.key = d.bytes()
	r.due = int64(d.number())
	flags := d.number()
	r.whole = flags&wholeFlag != 0
	r.converted = flags&convertedFlag != 0
	r.length = d.number()
	r.frequency = d.number()
	r.score = math.Float64frombits(bits.ReverseBytes64(d.number()))
	r.copies = nil
	if r.converted {
		r.copies = d.bytes()
	}
	r.fields = d
}

// slot is one field's part of a record.
type slot struct {
	values  list
	missing bool
}

func appendSlot(dst []byte, s slot) []byte {
	if s.missing {
		return append(dst, 0)
	}
	return append(binary.AppendUvarint(dst, uint64(len(s.values))+1), s.values...)
}

// slot takes the next slot. Beyond the end of a record, a field has no values and is not missing either.
func (d *decoder) slot() slot {
	if len(*d) == 0 {
		return slot{}
	}
	n := d.number()
	if n == 0 {
		return slot{missing: true}
	}
	return slot{values: d.take(n - 1)}
}

// values returns the values of a field.
func (r *record) values(field int) list {
	d := decoder(r.fields)
	for range field {
		d.slot()
	}
	return d.slot().values
}

func dueKey(at int64, doc uint64) []byte { return appendDoc(appendDoc(nil, uint64(at)), doc) }

func fieldPrefix(field int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(field)) }
