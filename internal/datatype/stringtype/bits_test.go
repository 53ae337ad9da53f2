package stringtype

import (
	"bytes"
	"testing"
)

// TestSingleBit flips one bit of a uniform string, in each byte in turn.
func TestSingleBit(t *testing.T) {
	const size = 2*chunkBytes + 77
	for bit, ones := range []int{1, 8*size - 1} {
		for at := range size {
			b := bytes.Repeat([]byte{-byte(bit)}, size)
			b[at] ^= 1 << (at % 8)
			if leading, count := LeadingBytes(b, byte(bit)), CountOnes(b); leading != at || count != ones {
				t.Fatalf("byte %d among %ds: %d leading bytes, %d ones", at, bit, leading, count)
			}
		}
	}
}
