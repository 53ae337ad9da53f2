package bloomtype

import (
	"encoding/binary"
	"math"

	"redoubt/internal/numeric/detmath"
)

// The limits of a filter.
const (
	// BytesMax bounds the bit array of all parts together.
	BytesMax = 16 << 30
	// PartsMax bounds the number of parts. Each part has half the error rate of the one before, so a few more would
	// leave the range of a float64.
	PartsMax = 1024

	hashesMax = 1100    // more than the smallest error rate needs
	itemsMax  = 1 << 48 // of a part, so that sums over the parts cannot overflow
)

// The options of a filter, as RedisBloom numbers them.
const (
	exactSize  = 1 // without it, the size of a part is rounded up to a power of two
	wideHashes = 4 // without it, hashes have 32 bits
	nonScaling = 8
)

// RedisBloom sizes its filters with these roundings of ln(2) and its square.
const (
	ln2        = 0.693147180559945
	ln2Squared = 0.480453013918201
)

// Header describes a filter, without its bits.
type Header struct {
	Parts     []Part
	Expansion uint32 // capacity growth factor from one part to the next
	options   uint32
}

// Part is one of the plain Bloom filters of which a filter consists.
type Part struct {
	Bytes, Bits     uint64
	Capacity, Items uint64
	ErrorRate       float64
	Hashes          uint32 // the number of bits that an item sets

	bitsPerItem float64
	power       uint8 // if it is not 0, the part uses 2^power bits
}

// NewHeader describes an empty filter. A filter that scales starts with half of the error rate, so that the rates of
// all its parts add up to less than the whole. ok is false if the filter would exceed a limit.
func NewHeader(capacity uint64, errorRate float64, expansion uint32, scales bool) (h Header, ok bool) {
	h = Header{Expansion: expansion, options: exactSize | wideHashes}
	if scales {
		errorRate /= 2
	} else {
		h.options |= nonScaling
	}
	ok = h.addPart(float64(capacity), errorRate)
	return h, ok
}

// addPart appends an empty part, unless that would exceed a limit.
func (h *Header) addPart(capacity, errorRate float64) bool {
	if capacity < 1 || capacity > itemsMax || errorRate <= 0 || len(h.Parts) == PartsMax {
		return false
	}
	p := Part{Capacity: uint64(capacity), ErrorRate: errorRate, bitsPerItem: -detmath.Log(errorRate) / ln2Squared}
	needed := float64(capacity * p.bitsPerItem)
	bits := max(uint64(needed), 1)
	if h.options&exactSize == 0 {
		p.power = uint8(math.Ilogb(float64(bits)) + 1)
		bits = 1 << p.power
		p.Capacity += uint64(math.Floor(float64(bits)-needed) / p.bitsPerItem)
	}
	p.Bytes = (bits + 63) / 64 * 8
	p.Bits = 8 * p.Bytes
	p.Hashes = uint32(math.Ceil(ln2 * p.bitsPerItem))
	if !p.isValid() || h.Bytes()+p.Bytes > BytesMax {
		return false
	}
	h.Parts = append(h.Parts, p)
	return true
}

// Scales reports whether the filter gets another part when the last one is full.
func (h *Header) Scales() bool { return h.options&nonScaling == 0 }

// HashWidth returns the number of bits of the filter's hash function.
func (h *Header) HashWidth() int {
	if h.options&wideHashes == 0 {
		return 32
	}
	return 64
}

// Bytes returns the size of the bit array, which is the concatenation of all parts.
func (h *Header) Bytes() uint64 { return h.sum(func(p *Part) uint64 { return p.Bytes }) }

// Capacity returns the number of items for which the current parts are sized.
func (h *Header) Capacity() uint64 { return h.sum(func(p *Part) uint64 { return p.Capacity }) }

// Items returns how many items were added, without those that seemed to be there already.
func (h *Header) Items() uint64 { return h.sum(func(p *Part) uint64 { return p.Items }) }

func (h *Header) sum(of func(p *Part) uint64) (sum uint64) {
	for i := range h.Parts {
		sum += of(&h.Parts[i])
	}
	return sum
}

// Remaining returns the number of bytes from an offset in the bit array to the end of the part that contains it, or 0
// if there is no such part.
func (h *Header) Remaining(offset uint64) uint64 {
	end := uint64(0)
	for i := range h.Parts {
		end += h.Parts[i].Bytes
		if offset < end {
			return end - offset
		}
	}
	return 0
}

// UsedBits returns the number of bits that items can set.
func (p *Part) UsedBits() uint64 {
	if p.power != 0 {
		return 1 << p.power
	}
	return p.Bits
}

func (p *Part) isValid() bool {
	return p.Bytes <= BytesMax && p.UsedBits() > 0 && max(p.Bits, p.UsedBits()) <= 8*p.Bytes &&
		p.Capacity > 0 && max(p.Capacity, p.Items) <= itemsMax && p.ErrorRate > 0 && p.ErrorRate < 1 &&
		p.Hashes > 0 && p.Hashes <= hashesMax && float64(p.Hashes) == math.Ceil(ln2*p.bitsPerItem)
}

// isValid validates an untrusted header, and checks it against the item count claimed by its source.
func (h *Header) isValid(items uint64) bool {
	for i := range h.Parts {
		if !h.Parts[i].isValid() {
			return false
		}
	}
	return len(h.Parts) > 0 && len(h.Parts) <= PartsMax && h.options&^(exactSize|wideHashes|nonScaling) == 0 &&
		h.Bytes() <= BytesMax && h.Items() == items
}

// An encoded header is the first chunk of BF.SCANDUMP. Its numbers are little-endian:
//
//	items 8 | parts 4 | options 4 | expansion 4 |
//	for each part: bytes 8, bits 8, items 8, error rate 8, bits per item 8, hashes 4, capacity 8, power 1
const (
	headBytes = 20
	partBytes = 53
)

var little = binary.LittleEndian

func (h *Header) encodedSize() int { return headBytes + partBytes*len(h.Parts) }

// Append appends the encoded header.
func (h *Header) Append(b []byte) []byte {
	b = little.AppendUint32(little.AppendUint64(b, h.Items()), uint32(len(h.Parts)))
	b = little.AppendUint32(little.AppendUint32(b, h.options), h.Expansion)
	for i := range h.Parts {
		p := &h.Parts[i]
		for _, n := range [...]uint64{
			p.Bytes, p.Bits, p.Items, math.Float64bits(p.ErrorRate), math.Float64bits(p.bitsPerItem),
		} {
			b = little.AppendUint64(b, n)
		}
		b = append(little.AppendUint64(little.AppendUint32(b, p.Hashes), p.Capacity), p.power)
	}
	return b
}

// ParseHeader decodes and checks what Append has returned.
func ParseHeader(b []byte) (h Header, ok bool) {
	h, rest, ok := cutHeader(b)
	return h, ok && len(rest) == 0
}

// cutHeader decodes and checks the header at the beginning of b, and returns what follows.
func cutHeader(b []byte) (h Header, rest []byte, ok bool) {
	if len(b) < headBytes {
		return h, nil, false
	}
	count := uint64(little.Uint32(b[8:]))
	rest = b[headBytes:]
	if count > PartsMax || count*partBytes > uint64(len(rest)) {
		return h, nil, false
	}
	h = Header{Parts: make([]Part, count), options: little.Uint32(b[12:]), Expansion: little.Uint32(b[16:])}
	for i := range h.Parts {
		h.Parts[i] = Part{
			Bytes:       little.Uint64(rest),
			Bits:        little.Uint64(rest[8:]),
			Items:       little.Uint64(rest[16:]),
			ErrorRate:   math.Float64frombits(little.Uint64(rest[24:])),
			bitsPerItem: math.Float64frombits(little.Uint64(rest[32:])),
			Hashes:      little.Uint32(rest[40:]),
			Capacity:    little.Uint64(rest[44:]),
			power:       rest[52],
		}
		rest = rest[partBytes:]
	}
	return h, rest, h.isValid(little.Uint64(b))
}
