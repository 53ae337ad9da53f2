package datatype

import (
	"bytes"
	"slices"
	"testing"
)

// TestPackedEntries reads entries with short and long lengths, from a collection that is cut off at every byte.
func TestPackedEntries(t *testing.T) {
	var packed []byte
	var names, values [][]byte
	offsets := []int{0}
	for i, sizes := range [][2]int{{3, 0}, {0, 1}, {3, 127}, {127, 128}, {128, 2}, {300, 300}, {3, 3}, {1, 0}} {
		name := bytes.Repeat([]byte{'n'}, sizes[0])
		copy(name, []byte{byte(i)})
		names = append(names, name)
		values = append(values, bytes.Repeat([]byte{byte(i)}, sizes[1]))
		packed = AppendPacked(packed, name, values[i])
		offsets = append(offsets, len(packed))
	}
	for size := range len(packed) + 1 {
		whole, _ := slices.BinarySearch(offsets[1:], size+1)
		if got := CountPacked(packed[:size]); got != whole {
			t.Fatalf("%d bytes have %d entries, want %d", size, got, whole)
		}
		for i, name := range names {
			place, rank, found := FindPacked(packed[:size], 0, name)
			if found != (i < whole) || found && (place != [2]int(offsets[i:]) || rank != i) {
				t.Fatalf("entry %d in %d bytes: %v, %d, %v", i, size, place, rank, found)
			}
			if !found {
				continue
			}
			if _, value, _ := PackedEntryAt(packed[:size], place[0]); !bytes.Equal(value, values[i]) {
				t.Fatalf("entry %d in %d bytes has the value %q", i, size, value)
			}
		}
	}
}
