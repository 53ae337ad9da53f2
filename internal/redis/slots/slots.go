// Package slots provides the hash slots of Redis Cluster, ranges and sets of them, and the placement rule that decides
// which keys are spread across shards.
package slots

import (
	"bytes"
	"fmt"
	"iter"
	"math/bits"
	"strconv"
	"strings"
)

// Count is the number of slots.
const Count = 16384

// Of returns the slot of a key: the CRC16 of the key, or of the text between the first '{' and the next '}' if that is
// not empty.
func Of(key []byte) uint16 {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		tag := key[open+1:]
		if end := bytes.IndexByte(tag, '}'); end > 0 {
			key = tag[:end]
		}
	}
	crc := uint16(0)
	for _, c := range key {
		crc = crc<<8 ^ crcTable[byte(crc>>8)^c]
	}
	return crc % Count
}

// crcTable is the table of CRC-16/XMODEM, polynomial 0x1021.
var crcTable = func() (table [256]uint16) {
	for i := range table {
		crc := uint16(i) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
		table[i] = crc
	}
	return table
}()

// Range is the slots from First to Last, inclusive. It is never empty.
type Range struct{ First, Last uint16 }

// All is the range of all slots.
var All = Range{0, Count - 1}

// Len returns the number of slots in the range.
func (r Range) Len() int { return int(r.Last) - int(r.First) + 1 }

// Valid reports whether both ends are slots, and in order.
func (r Range) Valid() bool { return r.First <= r.Last && r.Last < Count }

// Has reports whether a slot is in the range.
func (r Range) Has(slot uint16) bool { return r.First <= slot && slot <= r.Last }

// Covers reports whether all of another range is in the range.
func (r Range) Covers(other Range) bool { return r.First <= other.First && other.Last <= r.Last }

// Set returns the slots of the range.
func (r Range) Set() (s Set) {
	for slot := int(r.First); slot <= min(int(r.Last), Count-1); slot++ {
		s[slot/64] |= 1 << (slot % 64)
	}
	return s
}

// String returns the range as CLUSTER NODES prints it: "5" or "5-9".
func (r Range) String() string {
	if r.First == r.Last {
		return strconv.Itoa(int(r.First))
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// Set is a set of slots. The zero value is empty, and sets can be compared with ==. A set takes 2 KB, so the methods
// that requests call have pointer receivers.
type Set [Count / 64]uint64

// Has reports whether a slot is in the set.
func (s *Set) Has(slot uint16) bool { return slot < Count && s[slot/64]>>(slot%64)&1 != 0 }

// Add adds a slot to the set.
func (s *Set) Add(slot uint16) { s[slot/64%(Count/64)] |= 1 << (slot % 64) }

// Next returns the first slot of the set from start on, or Count.
func (s *Set) Next(start int) int { return s.next(start, 0) }

// Len returns the number of slots in the set.
func (s *Set) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// Empty reports whether the set has no slots.
func (s *Set) Empty() bool { return *s == Set{} }

// Covers reports whether all slots of a range are in the set.
func (s *Set) Covers(r Range) bool { return r.Set().Without(*s) == Set{} }

// Union returns the slots that are in either set.
func (s Set) Union(other Set) Set {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

// Without returns the slots that are not in the other set.
func (s Set) Without(other Set) Set {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

// Intersect returns the slots that are in both sets.
func (s Set) Intersect(other Set) Set { return s.Without(s.Without(other)) }

// Each returns the slots of the set, in order.
func (s Set) Each() iter.Seq[uint16] {
	return func(yield func(uint16) bool) {
		for slot := s.Next(0); slot < Count && yield(uint16(slot)); {
			slot = s.Next(slot + 1)
		}
	}
}

// Ranges returns the longest ranges that make up the set, in order.
func (s Set) Ranges() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for first := s.next(0, 0); first < Count; {
			end := s.next(first, ^uint64(0))
			if !yield(Range{uint16(first), uint16(end - 1)}) {
				return
			}
			first = s.next(end, 0)
		}
	}
}

// next returns the first slot at or after start whose bit differs from the corresponding bit in skip, or Count.
func (s *Set) next(start int, skip uint64) int {
	for ; start < Count; start += 64 - start%64 {
		if word := (s[start/64] ^ skip) >> (start % 64); word != 0 {
			return start + bits.TrailingZeros64(word)
		}
	}
	return Count
}

// String returns the ranges of the set, separated by commas.
func (s Set) String() string {
	var parts []string
	for r := range s.Ranges() {
		parts = append(parts, r.String())
	}
	return strings.Join(parts, ",")
}

// MarshalText returns the result of String.
func (s Set) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is the reverse of MarshalText.
func (s *Set) UnmarshalText(text []byte) error {
	*s = Set{}
	if len(text) == 0 {
		return nil
	}
	next := uint64(0) // ranges must ascend, which bounds the work
	for part := range strings.SplitSeq(string(text), ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, errFirst := strconv.ParseUint(from, 10, 14)
		last, errLast := strconv.ParseUint(to, 10, 14)
		if errFirst != nil || errLast != nil || first < next || last < first {
			return fmt.Errorf("invalid range of slots %.20q", part)
		}
		for next = first; next <= last; next++ {
			s[next/64] |= 1 << (next % 64)
		}
	}
	return nil
}
