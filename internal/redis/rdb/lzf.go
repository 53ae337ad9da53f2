package rdb

// LZF data is a sequence of
//
//	000nnnnn                    n+1 literal bytes follow
//	nnnooooo oooooooo           copy n+2 bytes from o+1 bytes before, for n from 1 to 6
//	111ooooo nnnnnnnn oooooooo  copy n+9 bytes from o+1 bytes before
const (
	lzfLiteralMax = 1 << 5
	lzfOffsetMax  = 1 << 13
	lzfMatchMax   = 264
	lzfHashBits   = 13
)

// compress compresses b, or returns nil if that does not save at least four bytes.
func compress(b []byte) []byte {
	var seen [1 << lzfHashBits]int32 // index after the first of three bytes with this hash
	out := make([]byte, 0, len(b))
	start, i := 0, 0
	for i+3 <= len(b) {
		h := lzfHash(b[i:])
		ref := int(seen[h]) - 1
		seen[h] = int32(i + 1)
		if ref < 0 || i-ref > lzfOffsetMax || b[ref] != b[i] || b[ref+1] != b[i+1] || b[ref+2] != b[i+2] {
			i++
			continue
		}
		n := 3
		for n < lzfMatchMax && i+n < len(b) && b[ref+n] == b[i+n] {
			n++
		}
		out = appendMatch(appendLiteral(out, b[start:i]), i-ref-1, n)
		i += n
		start = i
		if i+2 <= len(b) && i >= 1 { // sequences that begin at the end of a match often occur again
			seen[lzfHash(b[i-1:min(i+2, len(b))])] = int32(i)
		}
		if len(out) >= len(b)-4 {
			return nil
		}
	}
	out = appendLiteral(out, b[start:])
	if len(out) > len(b)-4 {
		return nil
	}
	return out
}

// lzfHash hashes the first three bytes. With only two bytes the result has no meaning.
func lzfHash(b []byte) uint32 {
	if len(b) < 3 {
		return 0
	}
	v := uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2])
	return v * 0x9e3779b1 >> (32 - lzfHashBits)
}

func appendLiteral(dst, b []byte) []byte {
	for len(b) > 0 {
		n := min(len(b), lzfLiteralMax)
		dst = append(append(dst, byte(n-1)), b[:n]...)
		b = b[n:]
	}
	return dst
}

func appendMatch(dst []byte, offset, n int) []byte {
	high := byte(offset >> 8)
	n -= 2
	if n < 7 {
		return append(dst, byte(n)<<5|high, byte(offset))
	}
	return append(dst, 7<<5|high, byte(n-7), byte(offset))
}

// lzfItem is a run of literal bytes, or a match: size bytes that are copied from a distance before.
type lzfItem struct {
	literal        []byte
	size, distance int
}

// cutItem decodes the first item of b, which is not empty. The size of a damaged item is 0.
func cutItem(b []byte) (item lzfItem, rest []byte) {
	c, b := b[0], b[1:]
	if c < lzfLiteralMax {
		if n := int(c) + 1; n <= len(b) {
			return lzfItem{literal: b[:n], size: n}, b[n:]
		}
		return item, nil
	}
	n := int(c >> 5)
	if n == 7 && len(b) > 0 {
		n, b = n+int(b[0]), b[1:]
	}
	if len(b) == 0 {
		return item, nil
	}
	return lzfItem{size: n + 2, distance: int(c&0x1f)<<8 | int(b[0]) + 1}, b[1:]
}

// fits reports whether the item is valid at offset before in an output of the given size.
func (item lzfItem) fits(before, size uint64) bool {
	return item.size > 0 && uint64(item.distance) <= before && before+uint64(item.size) <= size
}

func (item lzfItem) appendTo(out []byte) []byte {
	if item.distance == 0 {
		return append(out, item.literal...)
	}
	for from, end := len(out)-item.distance, len(out)+item.size; len(out) < end; {
		// The source may overlap the destination.
		out = append(out, out[from:min(len(out), from+end-len(out))]...)
	}
	return out
}

// decompress returns the original of b, which has this size, or nil if b is damaged.
func decompress(b []byte, size int) []byte {
	if size/(lzfMatchMax/3) > len(b) {
		return nil // more than b can contain
	}
	out := make([]byte, 0, size)
	for len(b) > 0 {
		var item lzfItem
		item, b = cutItem(b)
		if !item.fits(uint64(len(out)), uint64(size)) {
			return nil
		}
		out = item.appendTo(out)
	}
	if len(out) != size {
		return nil
	}
	return out
}

// decompressesTo reports whether b is valid LZF data that decompresses to exactly size bytes.
func decompressesTo(b []byte, size uint64) bool {
	done := uint64(0)
	for len(b) > 0 {
		var item lzfItem
		item, b = cutItem(b)
		if !item.fits(done, size) {
			return false
		}
		done += uint64(item.size)
	}
	return done == size
}
