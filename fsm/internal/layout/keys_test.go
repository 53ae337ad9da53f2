package layout

import (
	"bytes"
	"math"
	"testing"
)

// FuzzKeys encodes and decodes engine keys. The order of positions must be the order of the engine.
func FuzzKeys(f *testing.F) {
	f.Add([]byte("a"), []byte("{a}b"), uint32(1), int64(5))
	f.Add([]byte{}, []byte{0, 0xff}, uint32(1<<31), int64(1)<<62)
	f.Fuzz(func(t *testing.T, a, b []byte, space uint32, at int64) {
		pa, pb := KeyPosition(a, KeyHash(a)), KeyPosition(b, KeyHash(b))
		ka, kb := AppendRowKey(nil, space, pa, a), AppendRowKey(nil, space, pb, b)
		if pa != pb && (pa < pb) != (bytes.Compare(ka, kb) < 0) {
			t.Fatal("order of positions is not that of keys")
		}
		if p, key, err := SplitRowKey(ka); err != nil || p != pa || !bytes.Equal(key, a) {
			t.Fatal(p, key, err)
		}
		x := AppendExpiryKey(nil, space, at, pa, a)
		if got, err := SplitExpiryRow(x); err != nil || got.At != at || !bytes.Equal(got.Key, a) {
			t.Fatal(got.At, got.Key, err)
		}
		SplitRowKey(b)
		SplitExpiryRow(b)
	})
}

// TestColumnEnd: a compaction would never end if a column ended at or before one of its keys.
func TestColumnEnd(t *testing.T) {
	for slot := range uint16(Slots) {
		row := AppendRowKey(nil, math.MaxUint32, PositionIn(slot, math.MaxUint64), nil)
		for _, key := range [][]byte{row, ColumnEnd(row), AppendPartKey(nil, row, 0), AppendCollection(nil, 1, 2)} {
			for size := range len(key) + 1 {
				if end := ColumnEnd(key[:size]); bytes.Compare(end, key[:size]) <= 0 {
					t.Fatalf("the column of %q ends at %q", key[:size], end)
				}
			}
		}
	}
	space := KeyRange{AppendSpace(nil, TableRow, 7), AppendSpace(nil, TableRow, 8)}
	for _, r := range space.WithParts() { // a range deletion is cut at each end
		for range 8 {
			r.From = ColumnEnd(r.From)
		}
		if !bytes.Equal(r.From, r.To) {
			t.Errorf("the last column ends at %q, and its space at %q", r.From, r.To)
		}
	}
}
