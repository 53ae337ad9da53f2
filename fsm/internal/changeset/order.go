package changeset

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/prefetch"
)

const (
	// preloadBatch is how many rows are preloaded at once.
	preloadBatch = 64
	// lookAhead is the number of changes that can be processed during one CPU cache miss.
	lookAhead = 8
	// radixMin is the smallest number of changes for which a radix pass beats a comparison sort.
	radixMin = 16
)

// engineOrder is the sort key of a change.
type engineOrder struct {
	space    uint32 // with layout.PageBit inverted, because pages come first
	number   int32  // of the change
	position uint64 // of a row; of a page, the ID of its collection
}

// digit returns 8 bits of the concatenated space and position. A digit never straddles the two fields.
func (o engineOrder) digit(shift int) uint8 {
	if shift >= 64 {
		return uint8(o.space >> (shift - 64))
	}
	return uint8(o.position >> shift)
}

// sorted returns the dirty changes in the engine's order. Pebble sorts large batches too, but it compares whole keys
// that are scattered in memory. sorted calls step regularly, so that the caller can yield.
func (s *Set) sorted(step func()) []engineOrder {
	order := make([]engineOrder, 0, s.list.count)
	for c := range s.Dirty {
		step()
		at := engineOrder{space: c.Space ^ layout.PageBit, number: c.Number}
		if c.Space&layout.PageBit != 0 {
			at.position = binary.BigEndian.Uint64(c.Key)
		} else {
			at.position = layout.KeyPosition(c.Key, c.Hash)
		}
		order = append(order, at)
	}
	compare := func(a, b engineOrder) int {
		step()
		return s.compareKeys(a, b)
	}
	byKeys := func(some []engineOrder) { slices.SortFunc(some, compare) }
	radixSort(order, step, func(some []engineOrder) {
		if len(some) < radixMin || some[0].space&layout.PageBit != 0 {
			byKeys(some)
			return
		}
		// These pages belong to one collection. Temporarily use their page numbers as the sort key in place of its ID.
		collection := some[0].position
		for i := range some {
			step()
			some[i].position = binary.BigEndian.Uint64(s.list.at(some[i].number).Key[8:])
		}
		radixSort(some, step, byKeys)
		for i := range some {
			some[i].position = collection
		}
	})
	return order
}

// radixSort is an in-place MSD radix sort by space and position. It calls finish to sort runs that are shorter than
// radixMin or tie on both fields.
func radixSort(order []engineOrder, step func(), finish func([]engineOrder)) {
	shift, differ := firstDigit(order)
	if len(order) < radixMin || !differ {
		finish(order)
		return
	}
	var next, ends [256]int32 // by digit: the part of its run that is not filled yet
	for _, o := range order {
		ends[o.digit(shift)]++
	}
	for d := 1; d < len(ends); d++ {
		next[d] = ends[d-1]
		ends[d] += ends[d-1]
	}
	start := int32(0)
	for d := range ends {
		for next[d] < ends[d] {
			step()
			o := &order[next[d]]
			to := &next[o.digit(shift)]
			*o, order[*to] = order[*to], *o
			*to++
		}
		if ends[d]-start > 1 {
			radixSort(order[start:ends[d]], step, finish)
		}
		start = ends[d]
	}
}

// firstDigit returns the shift of the highest digit in which the sort keys differ.
func firstDigit(order []engineOrder) (shift int, differ bool) {
	var spaces uint32
	var positions uint64
	for _, o := range order {
		spaces |= o.space ^ order[0].space
		positions |= o.position ^ order[0].position
	}
	if spaces != 0 {
		return 64 + max(bits.Len32(spaces)-8, 0), true
	}
	return max(bits.Len64(positions)-8, 0), positions != 0
}

// compareKeys compares the keys that two changes have in the engine.
func (s *Set) compareKeys(a, b engineOrder) int {
	switch {
	case a.space != b.space:
		return cmp.Compare(a.space, b.space)
	case a.position != b.position:
		return cmp.Compare(a.position, b.position)
	}
	return bytes.Compare(s.list.at(a.number).Key, s.list.at(b.number).Key)
}

// preload prefetches these changes, which are scattered in memory, and then their keys and the start of their values.
func (s *Set) preload(order []engineOrder) {
	for _, at := range order {
		prefetch.Value(s.list.at(at.number))
	}
	for _, at := range order {
		c := s.list.at(at.number)
		prefetch.Start(c.Key)
		prefetch.Start(c.Row.Value)
	}
}
