package settype

import (
	"bytes"
	"iter"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/zsettype"
)

// The members of a Long set are in hash order. So sets are combined by iterating over all of them at once, as in the
// merge step of a merge sort. No member has to be remembered or looked up from the root, and the pages of the result
// are completed one after the other.

// Long reports whether the members are in hash order, and are too many for Redis's compact encodings. Redis keeps such
// a set in a hash table, so clients can expect no particular order.
func (s *Value) Long() bool {
	return s.dict.Trees != nil && !s.intset && s.Len() > max(s.dict.MaxEntries, s.dict.Store.Packing().IntsetEntries)
}

// Finder returns a faster Has. The members must be passed in hash order.
func (s *Value) Finder() func(member []byte) bool {
	switch {
	case s.intset:
		return s.Has
	case s.dict.Trees == nil:
		known := make(map[string]bool, s.Len())
		for member := range s.All {
			known[string(member)] = true
		}
		return func(member []byte) bool { return known[string(member)] }
	}
	var c btree.Cursor
	var at []byte
	s.dict.Tree().SeekRank(&c, 0)
	return func(member []byte) bool {
		at = datatype.AppendNameKey(at[:0], member)
		return c.Advance(at)
	}
}

// Union iterates over the members of all sets in hash order. No member is repeated.
func Union(sets []*Value) iter.Seq[[]byte] {
	return func(yield func(member []byte) bool) {
		walks := make([]*zsettype.HashWalk, len(sets))
		for i, s := range sets {
			walks[i] = s.walk(true)
		}
		var last []byte
		begun := false
		zsettype.Merge(walks, func(_ int, m zsettype.ScoredMember) bool {
			if begun && bytes.Equal(m.Member, last) {
				return true
			}
			last, begun = m.Member, true
			return yield(last)
		})
	}
}

// HashWalk begins a walk, in which each member has the score 1.
func (s *Value) HashWalk() *zsettype.HashWalk { return s.walk(zsettype.WalksTrees(s.dict.Store)) }

// walk begins a walk. Unless lazy is set and the set has a tree in hash order, the members are read and sorted first.
func (s *Value) walk(lazy bool) *zsettype.HashWalk {
	if lazy && s.dict.Trees != nil && !s.intset {
		return zsettype.WalkTree(s.dict.Tree())
	}
	return zsettype.WalkMembers(func(yield func(zsettype.ScoredMember) bool) {
		s.All(func(member []byte) bool { return yield(zsettype.ScoredMember{Member: member, Score: 1}) })
	})
}
