package stringtype

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"redoubt/test/memstore"
)

// TestLongString compares random writes and reads with those of a slice.
func TestLongString(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 5))
	var want []byte
	store := memstore.New(t, &LongType)
	step := func() {
		s := Open(store, []byte("s"), store.Lookup([]byte("s")))
		if int(s.Len()) != len(want) {
			t.Fatalf("%d bytes, want %d", s.Len(), len(want))
		}
		if from := rnd.IntN(len(want) + 1); rnd.IntN(2) == 0 {
			to := from + rnd.IntN(len(want)-from+1)
			if !bytes.Equal(s.Read(int64(from), int64(to)), want[from:to]) {
				t.Fatalf("bytes %d to %d of %d differ", from, to, len(want))
			}
			return
		}
		data := make([]byte, rnd.IntN([]int{2, 100, 5 * chunkBytes}[rnd.IntN(3)]))
		if rnd.IntN(4) > 0 { // otherwise zeros
			for i := range data {
				data[i] = byte(rnd.Uint32())
			}
		}
		offset := rnd.IntN(len(want) + 1)
		if rnd.IntN(10) == 0 {
			offset += rnd.IntN(30 * chunkBytes)
		}
		if end := offset + len(data); end > len(want) {
			want = append(want, make([]byte, end-len(want))...)
		}
		copy(want[offset:], data)
		s.Write(int64(offset), data)
		s.Save()
	}
	for range 3000 {
		step()
	}
	store.Check()
	s := Open(store, []byte("s"), store.Lookup([]byte("s")))
	var all []byte
	for part := range s.Parts() {
		all = append(all, part...)
	}
	if len(want) < partBytes || !bytes.Equal(all, want) {
		t.Errorf("the parts have %d bytes, and differ from the %d that were written", len(all), len(want))
	}
}

// TestSparseString checks that zeros take little space.
func TestSparseString(t *testing.T) {
	store := memstore.New(t, &LongType)
	s := Open(store, []byte("s"), nil)
	s.Write(512<<20-1, []byte{1})
	s.Save()
	if got := store.Lookup([]byte("s")).PageBytes(); got > 5<<20 {
		t.Errorf("512 MB of zeros take %d bytes", got)
	}
}
