package listtype

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// searchesLeaves reports whether a search scans the tree leaf by leaf, and is charged only for the pages.
func (l *Value) searchesLeaves() bool {
	return l.trees != nil && l.store.Version() >= gate.ProportionalCost
}

// Matches iterates over the indexes of the elements that are equal to value. It compares up to limit elements, or all
// if limit is 0, beginning at the tail if back is set. The list must not change meanwhile.
func (l *Value) Matches(value []byte, limit int64, back bool) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		if l.searchesLeaves() {
			l.tree().FindValue(value, uint64(cmp.Or(limit, l.Len())), back, func(rank uint64) bool {
				return yield(int64(rank))
			})
			return
		}
		from, left := int64(0), limit
		if back {
			from = l.Len() - 1
		}
		l.Each(from, back, func(index int64, v []byte) bool {
			left--
			return (!bytes.Equal(v, value) || yield(index)) && left != 0
		})
	}
}

// Remove removes up to limit elements that are equal to value, beginning at the tail if back is set, and
// returns how many.
func (l *Value) Remove(value []byte, limit int64, back bool) (removed int64) {
	if l.trees == nil {
		removed = l.removePacked(value, limit, back)
	} else {
		removed = l.tree().RemoveValue(value, limit, back, l.searchesLeaves())
	}
	if removed > 0 {
		l.count -= uint64(removed)
		l.size -= uint64(removed) * datatype.ListpackBytes(value)
		l.dirty = true
		l.shrunk()
	}
	return removed
}

func (l *Value) removePacked(value []byte, limit int64, back bool) (removed int64) {
	var places [][2]int
	for place, v := range packedElements(l.packed()) {
		if bytes.Equal(v, value) {
			places = append(places, place)
		}
	}
	if extra := int64(len(places)) - limit; extra > 0 {
		if back {
			places = places[extra:]
		} else {
			places = places[:limit]
		}
	}
	for _, place := range slices.Backward(places) {
		l.splice(place[0], place[1])
	}
	return int64(len(places))
}
