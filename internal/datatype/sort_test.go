package datatype

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestSortKeyed compares with a stable sort, for keys that are spread evenly, skewed or mostly equal.
func TestSortKeyed(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 300 {
		all := make([]Keyed[int], r.IntN(1<<r.IntN(13)))
		base, mask := r.Uint64(), r.Uint64()>>r.IntN(65)<<r.IntN(64)
		for i := range all {
			all[i] = Keyed[int]{Key: base + r.Uint64()&mask>>(round%2*r.IntN(64)), At: i}
		}
		want := slices.Clone(all)
		slices.SortStableFunc(want, func(a, b Keyed[int]) int { return cmp.Compare(a.Key, b.Key) })
		SortKeyed(all, func(a, b Keyed[int]) int { return a.At - b.At })
		if !slices.Equal(all, want) {
			t.Fatalf("round %d: %d elements are out of order", round, len(all))
		}
	}
}
