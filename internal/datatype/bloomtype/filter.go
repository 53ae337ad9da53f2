// Package bloomtype implements scalable Bloom filters (Almeida et al., 2007). It uses RedisBloom's hash functions and
// sizing, so filters can be migrated in either direction.
//
// A filter is a sequence of sub-filters (parts), and new items go into the last one. The row holds the form byte, the
// encoded Header and the bit array. When the array is stored in pages, the Header moves to Trees.Extra.
package bloomtype

import (
	"errors"
	"iter"
	"slices"

	"redoubt/internal/datatype"
)

// Kind is the kind of the rows of filters.
const Kind datatype.Kind = 10

// The errors of Add.
var (
	ErrFull     = errors.New("the filter is full, and does not scale")
	ErrTooLarge = errors.New("another part would exceed the limits of a filter")
)

// bitsPerUnit is how many bits are located and tested for one unit of cost, besides the cost of pages.
const bitsPerUnit = 4

// Filter is the filter at a key. Save must follow its changes.
type Filter struct {
	Header
	store datatype.Store
	key   []byte
	row   datatype.Row
	bits  array
}

// New returns a filter without any bit set, for a key that does not exist.
func New(store datatype.Store, key []byte, h Header) *Filter {
	f := &Filter{Header: h, store: store, key: key, row: datatype.Row{Kind: Kind}}
	f.fill(func(func([]byte) bool) {})
	return f
}

// Open returns the filter in the row of a key.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Filter {
	f := &Filter{store: store, key: key, row: *row}
	ok := false
	if row.HasValidForm() && row.Value[0]&datatype.FormTree != 0 {
		f.bits.trees = datatype.OpenTrees(store, row.Value)
		f.Header, ok = ParseHeader(f.bits.trees.Extra)
	} else if row.HasValidForm() {
		var packed []byte
		f.Header, packed, ok = cutHeader(row.Value[1:])
		f.bits = array{value: row.Value, start: len(row.Value) - len(packed)}
		ok = ok && uint64(len(packed)) == f.Bytes()
	}
	if !ok {
		store.Fail(datatype.Damaged(key))
		h, _ := NewHeader(1, 0.5, 0, false)
		return New(store, key, h)
	}
	return f
}

// fill gives the filter a new array of the size that its header states. The array begins with the pieces.
func (f *Filter) fill(pieces iter.Seq[[]byte]) {
	if f.Bytes() > packedBytesMax {
		f.bits = build(f.store, pieces)
		return
	}
	start := 1 + f.encodedSize()
	f.bits = array{value: make([]byte, start+int(f.Bytes())), start: start, owned: true}
	rest := f.bits.value[start:]
	for piece := range pieces {
		rest = rest[copy(rest, piece):]
	}
}

// hash is an item's hash pair. The item's i-th bit in a part is first + i*step, modulo 2^64 and then modulo the part's
// size.
type hash struct{ first, step uint64 }

func (f *Filter) hash(item []byte) hash {
	f.store.AddByteCost(2 * int64(len(item)))
	if f.options&wideHashes == 0 {
		first := datatype.Murmur32(item, 0x9747b28c)
		return hash{uint64(first), uint64(datatype.Murmur32(item, first))}
	}
	first := datatype.Murmur64(item, 0xc6a4a7935bd1e995)
	return hash{first, datatype.Murmur64(item, first)}
}

// Has reports whether an item may have been added.
func (f *Filter) Has(item []byte) bool { return f.has(f.hash(item)) }

func (f *Filter) has(h hash) bool {
	start := f.Bytes()
	for i := len(f.Parts) - 1; i >= 0; i-- { // the last part has the most items
		p, found := &f.Parts[i], uint64(0)
		start -= p.Bytes
		for found < uint64(p.Hashes) && f.bits.has(8*start+(h.first+found*h.step)%p.UsedBits()) {
			found++
		}
		f.store.AddCost(1 + int64(found)/bitsPerUnit)
		if found == uint64(p.Hashes) {
			return true
		}
	}
	return false
}

// Add adds an item, and reports whether the item was certainly new. After an error the filter is unchanged.
func (f *Filter) Add(item []byte) (added bool, err error) {
	h := f.hash(item)
	if f.has(h) {
		return false, nil
	}
	if err := f.makeRoom(); err != nil {
		return false, err
	}
	p := &f.Parts[len(f.Parts)-1]
	start := f.Bytes() - p.Bytes
	f.store.AddCost(int64(p.Hashes) / bitsPerUnit)
	for i := range uint64(p.Hashes) {
		f.bits.set(8*start + (h.first+i*h.step)%p.UsedBits())
	}
	p.Items++
	return true, nil
}

// makeRoom adds a part if the last one is full.
func (f *Filter) makeRoom() error {
	const logarithmCost = 10
	last := f.Parts[len(f.Parts)-1]
	switch {
	case last.Items < last.Capacity:
		return nil
	case !f.Scales():
		return ErrFull
	}
	f.store.AddCost(logarithmCost)
	if !f.addPart(float64(last.Capacity)*float64(f.Expansion), last.ErrorRate/2) {
		return ErrTooLarge
	}
	if old := f.bits; old.trees == nil {
		f.store.AddByteCost(int64(len(old.value)))
		f.fill(slices.Values([][]byte{old.value[old.start:]}))
	}
	return nil
}

// Read returns a copy of some bytes of the bit array, which must lie within the array.
func (f *Filter) Read(offset, size uint64) []byte {
	f.store.AddByteCost(int64(size))
	b := make([]byte, size)
	f.bits.read(b, offset)
	return b
}

// Write overwrites some bytes of the bit array, which must lie within the array.
func (f *Filter) Write(offset uint64, data []byte) {
	f.store.AddByteCost(int64(len(data)))
	f.bits.write(offset, data)
}

// Save stores the filter.
func (f *Filter) Save() {
	if trees := f.bits.trees; trees != nil {
		trees.Extra = f.Append(make([]byte, 0, f.encodedSize()))
		f.row.Value = trees.Value(datatype.FormTree)
	} else {
		f.bits.writable()
		f.Append(f.bits.value[:1]) // in place, behind the form
		f.row.Value = f.bits.value
		f.bits.owned = false
	}
	f.store.PutShared(f.key, f.row)
}
