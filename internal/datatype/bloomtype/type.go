package bloomtype

import (
	"iter"
	"math"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// The RedisBloom encoding versions that introduced each field.
const (
	withBits      = 1
	withOptions   = 2
	withExpansion = 4 // the latest
)

var module = rdb.ModuleID(rdb.BloomType, withExpansion)

// Type describes Bloom filters.
var Type = datatype.Type{
	Kind:       Kind,
	Name:       rdb.BloomType,
	Since:      gate.Documents,
	Shift:      datatype.NoTimes,
	Encoding:   func(datatype.Store, []byte, *datatype.Row) string { return "raw" },
	Serialised: rdb.Module,
	Module:     module,
	Dump:       dump,
	Restore:    restore,
	Export:     export,
}

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	f := Open(store, key, row)
	w := rdb.NewModuleWriter(module)
	// Memory holds the raw array, its compressed form and the payload.
	store.Gather().Add(2 * int64(f.Bytes()))
	store.AddWork(int64(f.Bytes()) / datatype.DumpedBytesPerUnit)
	f.serialise(w, func(offset, size uint64) { w.String(f.Read(offset, size)) })
	return w.End()
}

func export(store datatype.Store, file *rdb.Writer, key rdb.Key, row *datatype.Row) {
	const pieceBytes = 128 << 10
	f := Open(store, key.Name, row)
	w := file.Module(key, module)
	f.serialise(w.ModuleWriter, func(offset, size uint64) {
		w.LongString(int64(size), func(yield func([]byte) bool) {
			piece := make([]byte, min(size, pieceBytes))
			for end := offset + size; offset < end; offset += pieceBytes {
				piece = piece[:min(end-offset, pieceBytes)]
				f.bits.read(piece, offset)
				if !yield(piece) {
					return
				}
			}
		})
	})
	w.Close()
}

// serialise writes the items of RedisBloom's form. It calls bits to write the bytes of each part.
func (h *Header) serialise(w *rdb.ModuleWriter, bits func(offset, size uint64)) {
	w.Unsigned(h.Items())
	w.Unsigned(uint64(len(h.Parts)))
	w.Unsigned(uint64(h.options))
	w.Unsigned(uint64(h.Expansion))
	offset := uint64(0)
	for _, p := range h.Parts {
		w.Unsigned(p.Capacity)
		w.Double(p.ErrorRate)
		w.Unsigned(uint64(p.Hashes))
		w.Double(p.bitsPerItem)
		w.Unsigned(p.Bits)
		w.Unsigned(uint64(p.power))
		bits(offset, p.Bytes)
		w.Unsigned(p.Items)
		offset += p.Bytes
	}
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	s, ok := Deserialise(v.ModuleReader())
	if !ok {
		store.CutOff(resp.NewError("ERR Bad data format"))
		return
	}
	store.AddWork(int64(s.Bytes()) / datatype.DumpedBytesPerUnit)
	f := &Filter{Header: s.Header, store: store, key: key, row: datatype.Row{Kind: Kind}}
	f.fill(func(yield func([]byte) bool) {
		for _, piece := range s.Pieces() {
			if !yield(piece) {
				return
			}
		}
	})
	f.Save()
}

// Serialised is a filter in RedisBloom's serialised form.
type Serialised struct {
	Header
	bits []rdb.LongString // of each part
}

// Deserialise reads and checks a filter of any size. It leaves the bits compressed.
func Deserialise(r *rdb.ModuleReader) (s Serialised, ok bool) {
	encoding := r.Version()
	items := r.Unsigned()
	count := r.Unsigned()
	options := uint64(0)
	expansion := uint64(2)
	if encoding >= withOptions {
		options = r.Unsigned()
	}
	if encoding >= withExpansion {
		expansion = r.Unsigned()
	}
	if encoding < withBits || encoding > withExpansion || count > PartsMax || max(options, expansion) > math.MaxUint32 {
		return s, false
	}
	s.options = uint32(options)
	s.Expansion = uint32(expansion)
	for range count {
		p := Part{
			Capacity:    r.Unsigned(),
			ErrorRate:   r.Double(),
			Hashes:      uint32(min(r.Unsigned(), math.MaxUint32)),
			bitsPerItem: r.Double(),
			Bits:        r.Unsigned(),
			power:       uint8(min(r.Unsigned(), math.MaxUint8)),
		}
		bits := r.LongString()
		p.Bytes, p.Items = bits.Len, r.Unsigned()
		s.Parts = append(s.Parts, p)
		s.bits = append(s.bits, bits)
	}
	return s, r.Done() && s.isValid(items)
}

// Pieces yields the bit array in pieces, each with its offset. A piece lies within one part, and is valid until the
// next iteration.
func (s *Serialised) Pieces() iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		offset := uint64(0)
		for _, bits := range s.bits {
			for piece := range bits.Pieces() {
				if !yield(offset, piece) {
					return
				}
				offset += uint64(len(piece))
			}
		}
	}
}
