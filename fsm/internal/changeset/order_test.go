package changeset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"redoubt/fsm/internal/layout"
)

// TestSorted compares with a sort by the keys of the engine. Keys share slots and hashes.
func TestSorted(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	skewed := func() uint64 { return random.Uint64() >> random.IntN(100) }
	for _, count := range []int{0, 1, radixMin, 300, 20_000} {
		s, seen := New(), map[string]bool{}
		for range count {
			space := uint32(random.IntN(3) * 200)
			key := fmt.Appendf(nil, "{%d}%d", skewed(), skewed())
			if random.IntN(2) == 0 {
				space |= layout.PageBit
				key = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, skewed()), skewed())
			}
			if hash := skewed(); !seen[string(key)] {
				seen[string(key)] = true
				s.Add(space, hash, key, nil, &layout.RowInfo{}).Dirty = random.IntN(10) > 0
			}
		}
		want := slices.SortedFunc(s.Dirty, func(a, b *Change) int {
			return bytes.Compare(a.engineKey(), b.engineKey())
		})
		got := s.sorted(func() {})
		if !slices.EqualFunc(got, want, func(o engineOrder, c *Change) bool { return o.number == c.Number }) {
			t.Errorf("%d changes are not in the order of the engine", count)
		}
		if !slices.IsSortedFunc(got, s.compareKeys) {
			t.Errorf("the sort keys of %d changes are not in order", count)
		}
	}
}
