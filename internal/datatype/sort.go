package datatype

import (
	"math"
	"math/bits"
	"slices"
)

// Keyed pairs an element with its sort key.
type Keyed[T any] struct {
	Key uint64
	At  T // locates the element
}

// SortKeyed sorts elements by their keys, and those with equal keys by tie. It is a radix sort that works in place,
// from the highest bits in which the keys differ, and is not stable.
func SortKeyed[T any](all []Keyed[T], tie func(a, b Keyed[T]) int) {
	const insertionMax, digitBits = 24, 8
	if len(all) <= insertionMax {
		for i, e := range all {
			for ; i > 0 && (e.Key < all[i-1].Key || e.Key == all[i-1].Key && tie(e, all[i-1]) < 0); i-- {
				all[i] = all[i-1]
			}
			all[i] = e
		}
		return
	}
	low, high := all[0].Key, all[0].Key
	for _, e := range all {
		low = min(low, e.Key)
		high = max(high, e.Key)
	}
	if low == high {
		slices.SortFunc(all, tie)
		return
	}
	shift := uint(max(0, bits.Len64(high-low)-min(digitBits, bits.Len(uint(len(all))))))
	digit := func(key uint64) uint8 { return uint8((key - low) >> shift) }
	var next, ends [1 << digitBits]int // for each digit, the part of its bucket that is not filled yet
	for _, e := range all {
		ends[digit(e.Key)]++
	}
	buckets := int(digit(high)) + 1
	for d := 1; d < buckets; d++ {
		next[d] = ends[d-1]
		ends[d] += next[d]
	}
	start := 0
	for d, end := range ends[:buckets] {
		for next[d] < end {
			// Each swap puts one element into its bucket. Unlike those along a cycle, these swaps can overlap.
			for i := next[d]; i < end; i++ {
				to := &next[digit(all[i].Key)]
				all[i], all[*to] = all[*to], all[i]
				*to++
			}
		}
		if end-start > 1 {
			SortKeyed(all[start:end], tie)
		}
		start = end
	}
}

// ScoreOrder returns a number that sorts like a score. The scores 0 and -0 are equal.
func ScoreOrder(score float64) uint64 {
	pattern := math.Float64bits(score)
	switch {
	case score == 0:
		return 1 << 63
	case pattern>>63 == 0:
		return pattern | 1<<63
	}
	return ^pattern
}
