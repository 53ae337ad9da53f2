package slotcopy

import (
	"cmp"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// Fit returns the longest prefix of a slot range that fits within limit, but at least one slot, and its size. Home keys
// count as zero-byte rows, because every round has to scan past them. They also count as expiring, so that the result
// still shows whether all migrating keys have a TTL.
func (s *Snapshot) Fit(r slots.Range, limit keyspace.Size) (slots.Range, keyspace.Size, error) {
	var fitting, size keyspace.Size // without and with the current slot
	fit, current := r, r.First
	exceeds := func(s keyspace.Size) bool { return s.Rows > limit.Rows || s.Bytes > limit.Bytes }
	err := s.eachSize(r, keyspace.Size{Rows: 1, Expires: 1}, func(slot uint16, row keyspace.Size) bool {
		if slot != current {
			fitting, current = size, slot
		}
		size = size.With(row, +1)
		if slot == r.First || !exceeds(size) {
			return true
		}
		fit.Last = slot - 1
		size = fitting
		return false
	})
	if exceeds(size) { // the first slot is too large by itself
		fit.Last = r.First
	}
	return fit, size, err
}

// Size returns the size of some slots, whether they are served or not.
func (s *Snapshot) Size(set slots.Set) (size keyspace.Size, err error) {
	for _, r := range slices.Collect(set.Ranges()) {
		err = cmp.Or(err, s.eachSize(r, keyspace.Size{}, func(_ uint16, row keyspace.Size) bool {
			size = size.With(row, +1)
			return true
		}))
	}
	return size, err
}

// eachSize calls fn with each key's size in a range until it returns false. home is the size reported for home keys.
func (s *Snapshot) eachSize(r slots.Range, home keyspace.Size, fn func(slot uint16, row keyspace.Size) bool) error {
	w := &walker{now: s}
	return w.run(func() {
		w.compare(slotRows(r), func(_, now storedRow) bool {
			position, key := w.split(now)
			if w.isHomeKey(now) {
				return fn(uint16(position>>layout.HashBits), home)
			}
			row := w.peek(now)
			return row.Kind == 0 || fn(uint16(position>>layout.HashBits), sizeOfRow(key, &row))
		})
	})
}

// sizeOfRow returns what the row of a key contributes to the size of its slot.
func sizeOfRow(key []byte, row *datatype.Row) keyspace.Size {
	return SizeOf(layout.RowInfo{Exists: true, ExpireAt: row.ExpireAt, Bytes: layout.DataBytes(row, 0, len(key))})
}

// SizeOf returns what a row contributes to the size of its slot.
func SizeOf(info layout.RowInfo) (size keyspace.Size) {
	if info.Exists {
		size.Rows = 1
		size.Bytes = info.Bytes
	}
	if info.ExpireAt != 0 {
		size.Expires = 1
	}
	return size
}
