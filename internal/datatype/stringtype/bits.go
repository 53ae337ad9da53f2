package stringtype

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// uniform holds a chunk of zeros and a chunk of ones.
var uniform = [2][]byte{zeros[:], bytes.Repeat([]byte{0xff}, chunkBytes)}

// LeadingBytes returns the number of leading bytes of b whose bits all equal bit. Gaps in a sparse string are not
// actually read: Each passes the same buffer that they are compared against, so the comparison short-circuits.
func LeadingBytes(b []byte, bit byte) (n int) {
	for size := chunkBytes; size > 0; size /= 32 {
		for bytes.HasPrefix(b[n:], uniform[bit][:size]) {
			n += size
		}
	}
	return n
}

// CountOnes returns the number of bits that are set.
func CountOnes(b []byte) (count int) {
	ones := func(word []byte) int { return bits.OnesCount64(binary.LittleEndian.Uint64(word)) }
	for b = b[LeadingBytes(b, 0):]; len(b) >= 64; b = b[64:] {
		count += ones(b) + ones(b[8:]) + ones(b[16:]) + ones(b[24:])
		count += ones(b[32:]) + ones(b[40:]) + ones(b[48:]) + ones(b[56:])
	}
	for _, c := range b {
		count += bits.OnesCount8(c)
	}
	return count
}
