package index

import (
	"encoding/binary"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/vector"
)

// The origins tree stores the offsets that package vector subtracts from a field's vectors before quantising them.
// Codes refer to origins, so an origin never changes.
//
//	field 2             -> how often vectors were written, as a varint
//	field 2 | number 1  -> the elements of the origin, as float32
const (
	sampleVectors   = 16
	writesPerSample = 512
)

func (x *Index) coderOf(f *schema.Field) *vector.Coder {
	if x.coder != nil && x.coded == f {
		return x.coder
	}
	coder := &vector.Coder{Space: f.Space}
	x.coder = coder
	x.coded = f
	prefix := fieldPrefix(f.Number)
	var c btree.Cursor
	for x.added[originsTree].Seek(&c, append(prefix, 0)); hasPrefix(&c, prefix); c.Forward() {
		coder.Origins = append(coder.Origins, vector.Float32.Decode(c.Value()))
	}
	return coder
}

// learnOrigin runs after a document's vectors are written. It periodically checks whether the vectors up to that
// document need a new origin, for example because the application switched embedding models.
func (x *Index) learnOrigin(f *schema.Field, doc uint64) {
	tree := &x.added[originsTree]
	prefix := fieldPrefix(f.Number)
	var c btree.Cursor
	writes := uint64(0)
	if tree.Seek(&c, prefix) {
		writes, _ = binary.Uvarint(c.Value())
	}
	writes++
	tree.Put(prefix, binary.AppendUvarint(nil, writes))
	if writes%writesPerSample != sampleVectors {
		return
	}
	codes := x.sample(f, doc)
	if len(codes) < sampleVectors {
		return
	}
	coder := x.coderOf(f)
	x.db.AddCost(sampleVectors * int64(4+len(coder.Origins)) * passCost(f))
	if origin := coder.NewOrigin(codes); origin != nil {
		tree.Put(append(prefix, byte(len(coder.Origins))), vector.AppendFloat32s(nil, origin...))
		x.coder = nil
	}
}

// sample returns the last sampleVectors codes from documents up to and including doc.
func (x *Index) sample(f *schema.Field, doc uint64) (codes [][]byte) {
	var c btree.Cursor
	more := x.fieldTree(f.Number).Seek(&c, appendDoc(nil, blockOf(f, doc)))
	for ; more && len(codes) < sampleVectors; more = c.Back() {
		for _, row := range slices.Backward(slices.Collect(slices.Chunk(c.Value(), rowBytes(f)))) {
			if binary.BigEndian.Uint64(row) <= doc && len(codes) < sampleVectors {
				codes = append(codes, row[docBytes:])
			}
		}
	}
	return codes
}
