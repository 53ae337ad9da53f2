package rdb

import (
	"iter"
	"slices"
)

// LongString is a string in a payload that has been checked, and may be too long to be decompressed as a whole.
type LongString struct {
	Len        uint64
	data       []byte
	compressed bool
}

// longPieceBytes is the approximate size of the pieces of a LongString.
const longPieceBytes = 256 << 10

// longString reads a string in a time that is proportional to its serialised size.
func (r *reader) longString() LongString {
	if len(r.b) == 0 || r.b[0] != encoded<<6|encLZF {
		s := r.string()
		return LongString{Len: uint64(len(s)), data: s}
	}
	r.byte()
	packed := r.length()
	size := r.length()
	data := r.take(packed)
	if r.bad || !decompressesTo(data, size) {
		r.fail()
		return LongString{}
	}
	return LongString{size, data, true}
}

// Pieces iterates over the bytes of the string. A piece is valid until the next one is given.
func (s LongString) Pieces() iter.Seq[[]byte] {
	if !s.compressed {
		return slices.Chunk(s.data, longPieceBytes)
	}
	return func(yield func([]byte) bool) {
		out := make([]byte, 0, min(s.Len, lzfOffsetMax+longPieceBytes+lzfMatchMax))
		for rest := s.data; len(rest) > 0; {
			// Matches refer to the end of the previous piece.
			out = out[:copy(out, out[max(len(out)-lzfOffsetMax, 0):])]
			start := len(out)
			for len(rest) > 0 && len(out)-start < longPieceBytes {
				var item lzfItem
				item, rest = cutItem(rest)
				out = item.appendTo(out)
			}
			if !yield(out[start:]) {
				return
			}
		}
	}
}
