package rebuild

import (
	"bytes"
	"slices"

	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/redis/resp"
)

// filter is like String, but for a Bloom filter.
func filter(to Send, key []byte, f *bloomtype.Serialised, at int64) error {
	if err := to([]byte("DEL"), key); err != nil {
		return err
	}
	if err := FilterHeader(to, key, &f.Header); err != nil {
		return err
	}
	for offset, piece := range f.Pieces() {
		if err := FilterBits(to, key, offset, piece); err != nil {
			return err
		}
	}
	return ExpireAt(to, key, at)
}

// FilterHeader sends the command that creates a Bloom filter without any bit set.
func FilterHeader(to Send, key []byte, h *bloomtype.Header) error {
	return to([]byte("BF.LOADCHUNK"), key, resp.Decimal(1), h.Append(nil))
}

// FilterBits sends commands that fill a Bloom filter's bit array starting at offset. The bits must lie within one part
// of the filter. Long runs of zeros are skipped.
func FilterBits(to Send, key []byte, offset uint64, bits []byte) error {
	for piece := range slices.Chunk(bits, batchBytes) {
		offset += uint64(len(piece))
		if bytes.Count(piece, []byte{0}) == len(piece) {
			continue
		}
		if err := to([]byte("BF.LOADCHUNK"), key, resp.Decimal(int64(offset)+1), piece); err != nil {
			return err
		}
	}
	return nil
}
