package btree

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// appendMatches appends the indexes of the keyless leaf entries in [i, j) that equal value.
func (n Node) appendMatches(places []int, i, j int, value []byte) []int {
	ends := n[nodeHead+4*i : nodeHead+4*j]
	body := n[n.body():]
	start := n.start(i)
	for ; len(ends) >= 4; ends, i = ends[4:], i+1 {
		end := int(binary.BigEndian.Uint32(ends))
		// Most entries differ in their length or in their last byte, which saves the call that compares them.
		if end-start == 1+len(value) && (len(value) == 0 || body[end-1] == value[len(value)-1]) &&
			bytes.Equal(body[start+1:end], value) {
			places = append(places, i)
		}
		start = end
	}
	return places
}

// valueSearch looks for a value in a tree whose entries have no keys, one leaf at a time.
type valueSearch struct {
	Cursor
	value    []byte
	back     bool
	from, to uint64 // the ranks that are left to search
	places   []int  // of the matches in the leaf, in ascending order
}

// seek moves to the first entry that is left to search, and reports whether there is one.
func (s *valueSearch) seek(t *Tree) bool {
	if s.from >= s.to {
		return false
	}
	if s.back {
		t.SeekRank(&s.Cursor, s.to-1)
	} else {
		t.SeekRank(&s.Cursor, s.from)
	}
	return s.Valid()
}

// searchLeaf searches the rest of the leaf, and returns the rank of the leaf's first entry.
func (s *valueSearch) searchLeaf() (first uint64) {
	l := s.leaf()
	i, j := l.i, l.i+int(min(uint64(l.n.len()-l.i), s.to-s.from))
	if s.back {
		i = l.i + 1 - int(min(uint64(l.i+1), s.to-s.from))
		j = l.i + 1
		first = s.to - uint64(j)
		s.to -= uint64(j - i)
	} else {
		first = s.from - uint64(i)
		s.from += uint64(j - i)
	}
	s.places = l.n.appendMatches(s.places[:0], i, j, s.value)
	return first
}

// nextLeaf moves on after searchLeaf, and reports whether anything is left to search.
func (s *valueSearch) nextLeaf() bool {
	if s.from >= s.to {
		return false
	}
	l := s.leaf()
	if s.back {
		l.i = 0
		return s.Back()
	}
	l.i = l.n.len() - 1
	s.Forward()
	return s.Valid()
}

// FindValue calls fn with the ranks of the entries that equal value, until fn returns false. It searches up to limit
// entries, beginning at the last one if back is set. The entries must have no keys.
func (t *Tree) FindValue(value []byte, limit uint64, back bool, fn func(rank uint64) bool) {
	s := valueSearch{value: value, back: back, to: min(limit, t.Count)}
	if back {
		s.from = t.Count - s.to
		s.to = t.Count
	}
	for more := s.seek(t); more; more = s.nextLeaf() {
		first := s.searchLeaf()
		if back {
			slices.Reverse(s.places)
		}
		for _, i := range s.places {
			if !fn(first + uint64(i)) {
				return
			}
		}
	}
}

// RemoveValue removes up to limit entries that equal value, starting from the end if back is set, and returns the
// number removed. It writes each page once. The entries must have no keys. Unless walks is set, it descends from the
// root to each leaf, to match the cost charged by earlier cluster versions.
func (t *Tree) RemoveValue(value []byte, limit int64, back, walks bool) (removed int64) {
	s := valueSearch{value: value, back: back, to: t.Count}
	for removed < limit && s.seek(t) {
		for s.searchLeaf(); walks && len(s.places) == 0 && s.nextLeaf(); {
			s.searchLeaf()
		}
		n := int(min(int64(len(s.places)), limit-removed))
		if back {
			s.removeFromLeaf(s.places[len(s.places)-n:])
		} else {
			s.removeFromLeaf(s.places[:n])
			s.from -= uint64(n)
			s.to -= uint64(n)
		}
		removed += int64(n)
	}
	return removed
}
