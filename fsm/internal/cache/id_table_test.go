package cache

import (
	"testing"

	"pgregory.net/rapid"
)

// TestIDTable compares a table with a map. Ids share places, also at the end of the table.
func TestIDTable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.Custom(func(t *rapid.T) uint64 {
			place := rapid.SampledFrom([]uint64{0, 1, 13, 14, 15, 1 << 57}).Draw(t, "place")
			return place*shardCount + rapid.Uint64Range(0, 5).Draw(t, "same place")
		})
		var got IDTable[int32]
		want := map[uint64]int32{}
		for range rapid.IntRange(0, 80).Draw(t, "steps") {
			if id := id.Draw(t, "id"); rapid.Bool().Draw(t, "remove") {
				got.Remove(id)
				delete(want, id)
			} else {
				value := rapid.Int32Range(1, 9).Draw(t, "value")
				got.Set(id, value)
				want[id] = value
			}
			for place := range uint64(20) {
				for same := range uint64(6) {
					id := place*shardCount + same
					if got.Get(id) != want[id] {
						t.Fatalf("%d is %d, not %d", id, got.Get(id), want[id])
					}
				}
			}
			if got.count != len(want) {
				t.Fatalf("count is %d, not %d", got.count, len(want))
			}
		}
	})
}
