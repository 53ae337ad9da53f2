package zsettype

import (
	"bytes"
	"encoding/binary"
	"iter"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// HashWalk iterates over the members of a set or a sorted set in hash order. In this order, large sets are intersected
// or united by reading each page once. Looking up each member of one set in another would read the same pages many
// times.
type HashWalk struct {
	hash   uint64
	member ScoredMember
	tree   btree.Cursor
	list   ScoredMembers // the remaining members of a set that has no tree in hash order
	done   bool
	sorted *Value // the sorted set that owns the tree, or nil
}

// HashWalk begins a walk.
func (z *Value) HashWalk() *HashWalk {
	if z.trees != nil && WalksTrees(z.store) {
		return walkTree(z.byMember(), z)
	}
	return WalkMembers(func(fn func(ScoredMember) bool) { z.Ascend(0, fn) })
}

// WalksTrees reports whether a HashWalk may read the pages of a tree as it needs them. In cluster version 1, logged
// scripts read all members first, and their cost must stay the same.
func WalksTrees(store datatype.Store) bool {
	return !store.InLog() || store.Version() >= gate.PagesOnce
}

// WalkTree begins a walk through a tree in hash order whose entries have no values. Each member has the score 1.
func WalkTree(t *btree.Tree) *HashWalk { return walkTree(t, nil) }

func walkTree(t *btree.Tree, sorted *Value) *HashWalk {
	w := &HashWalk{sorted: sorted}
	t.SeekRank(&w.tree, 0)
	w.load()
	return w
}

// WalkMembers reads and sorts members, and begins a walk through them.
func WalkMembers(each iter.Seq[ScoredMember]) *HashWalk {
	w := &HashWalk{}
	for m := range each {
		w.list.Add(m)
	}
	w.list.sortBy(orderOfHashes)
	w.load()
	return w
}

// load makes the member at the current position available, skipping garbage.
func (w *HashWalk) load() {
	for ; w.tree.Valid(); w.tree.Forward() {
		key, value := w.tree.Entry()
		w.hash, w.member = binary.BigEndian.Uint64(key), ScoredMember{key[datatype.HashBytes:], 1}
		if w.sorted != nil && len(value) >= scoreBytes {
			w.member = ScoredMember{w.sorted.memberOf(w.member.Member, value), scoreOf(value)}
		}
		if w.sorted == nil || !w.sorted.isTrimmed(w.member) {
			return
		}
	}
	w.done = w.list.Len() == 0
	if !w.done {
		w.hash, w.member = w.list.places[0].Key, w.list.At(0)
	}
}

func (w *HashWalk) next() {
	if w.tree.Valid() {
		w.tree.Forward()
	} else {
		w.list.places = w.list.places[1:]
	}
	w.load()
}

// before reports whether w's current member sorts before o's.
func (w *HashWalk) before(o *HashWalk) bool {
	return w.hash < o.hash || w.hash == o.hash && bytes.Compare(w.member.Member, o.member.Member) < 0
}

// Merge calls fn with the members of all walks and the index of their walk, until fn returns false. A member that
// several walks have is passed once for each of them, consecutively and in the order of the walks.
func Merge(walks []*HashWalk, fn func(walk int, m ScoredMember) bool) {
	before := func(i, j int) bool { return walks[i].before(walks[j]) || i < j && !walks[j].before(walks[i]) }
	var heap []int // indexes of walks, with the least member at the top
	for i, w := range walks {
		if !w.done {
			heap = append(heap, i)
		}
	}
	for i := len(heap)/2 - 1; i >= 0; i-- {
		siftDown(heap, i, before)
	}
	for len(heap) > 0 {
		w := walks[heap[0]]
		if !fn(heap[0], w.member) {
			return
		}
		w.next()
		if w.done {
			heap[0], heap = heap[len(heap)-1], heap[:len(heap)-1]
		}
		siftDown(heap, 0, before)
	}
}

// siftDown restores the order of a binary heap below an index.
func siftDown(heap []int, at int, before func(i, j int) bool) {
	for {
		below := 2*at + 1
		if below+1 < len(heap) && before(heap[below+1], heap[below]) {
			below++
		}
		if below >= len(heap) || !before(heap[below], heap[at]) {
			return
		}
		heap[at], heap[below] = heap[below], heap[at]
		at = below
	}
}
