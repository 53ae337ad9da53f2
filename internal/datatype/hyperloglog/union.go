package hyperloglog

import (
	"bytes"
	"encoding/binary"
)

// Dense registers are processed in groups, which end at a byte boundary and fit into a word.
const (
	groupRegisters = 8
	groupBytes     = 6
	groups         = Registers / groupRegisters
)

// groupAt reads a group of dense registers. It loads the word that ends with the group, because the header precedes the
// first group, whereas nothing follows the last one.
func groupAt(dense *[denseSize]byte, i int) uint64 {
	end := headerSize + (i+1)*groupBytes
	return binary.LittleEndian.Uint64(dense[end-8:end]) >> 16
}

// groupMax returns the maximum of each register of two groups.
func groupMax(a, b uint64) uint64 {
	const top = 0x820820820820 // the highest bit of each register
	// Where the top bits are equal, the borrow from the lower five bits decides.
	notLess := (a&^b | ((a|top)-b&^top)&^(a^b)) & top
	return b ^ (a^b)&(notLess<<1-notLess>>5)
}

// Union holds the maximum of each register of several HyperLogLogs. The zero value is empty.
type Union struct {
	groups [groups]uint64
	dense  bool // one of the inputs is dense
}

// Merge adds a valid HyperLogLog.
func (u *Union) Merge(b []byte) error {
	if !IsDense(b) {
		return eachSparse(b, func(register int, run uint8) {
			group := &u.groups[register/groupRegisters]
			*group = groupMax(*group, uint64(run)<<(register%groupRegisters*6))
		})
	}
	u.dense = true
	dense := (*[denseSize]byte)(b)
	for i := range u.groups {
		u.groups[i] = groupMax(u.groups[i], groupAt(dense, i))
	}
	return nil
}

// Count estimates the number of elements.
func (u *Union) Count(version uint32) uint64 {
	// Neighbours often have the same value, and increments of one counter would wait for each other.
	var counts [groupRegisters][64]uint32
	for _, group := range &u.groups {
		counts[0][group&63]++
		counts[1][group>>6&63]++
		counts[2][group>>12&63]++
		counts[3][group>>18&63]++
		counts[4][group>>24&63]++
		counts[5][group>>30&63]++
		counts[6][group>>36&63]++
		counts[7][group>>42&63]++
	}
	var histogram [64]int
	for i := range counts {
		for run, count := range &counts[i] {
			histogram[run] += int(count)
		}
	}
	return Estimate(&histogram, version)
}

// Raise returns a copy of b with its registers raised to the union's. b must be one of the inputs or an empty
// HyperLogLog. For sparseMax, see Add.
func (u *Union) Raise(b []byte, sparseMax int64) ([]byte, error) {
	if u.dense {
		dense := make([]byte, denseSize+8-groupBytes) // the last group is written as a whole word, too
		copy(dense, b[:headerSize])
		dense[encodingAt] = denseEncoding
		for i, group := range &u.groups {
			binary.LittleEndian.PutUint64(dense[headerSize+i*groupBytes:], group)
		}
		return dense[:denseSize], nil
	}
	// The run encoding matches Redis's only if registers are added one at a time.
	var old Union
	err := old.Merge(b)
	b = bytes.Clone(b)
	for i, group := range &u.groups {
		for j := 0; j < groupRegisters && group != old.groups[i] && err == nil; j++ {
			if run := uint8(group >> (6 * j) & 63); run > 0 {
				b, _, err = Add(b, i*groupRegisters+j, run, sparseMax)
			}
		}
	}
	return b, err
}
