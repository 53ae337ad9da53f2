package btree

import (
	"encoding/binary"
	"sort"
)

// Tree is a tree whose nodes are in Pages. Its owner stores Top and Count.
type Tree struct {
	Pages
	Top   uint64 // the page of the root; 0: the tree is empty
	Count uint64 // of entries
}

// Seek moves c to the first entry whose key is not less than key, and reports whether it has that key.
func (t *Tree) Seek(c *Cursor, key []byte) (found bool) {
	c.descend(t, func(n Node) (i int) {
		i, found = n.search(key)
		return i
	})
	if c.depth > 0 && !found {
		c.skipLeafEnd()
	}
	return found && c.depth > 0
}

// Put inserts or replaces an entry.
func (t *Tree) Put(key, value []byte) {
	var c Cursor
	if t.Seek(&c, key) {
		c.Set(value)
	} else {
		c.Insert(key, value)
	}
}

// SeekRank moves c to the entry of a rank, counted from 0, or behind the last entry.
func (t *Tree) SeekRank(c *Cursor, rank uint64) { t.seekSubtree(c, rank, 0) }

// SeekFirst moves c to the first entry for whose key match returns true, or to the end of a leaf if there is
// none. match must return true for all keys after that one, too. It also gets bounds of branches, which may be
// the first bytes of a key.
func (t *Tree) SeekFirst(c *Cursor, match func(key []byte) bool) {
	c.descend(t, func(n Node) int {
		if n.level() > 0 {
			return sort.Search(n.len()-1, func(i int) bool { return match(n.child(i + 1).bound) })
		}
		return sort.Search(n.len(), func(i int) bool { return match(n.key(i)) })
	})
}

// Scan calls fn with entries in the order of their keys, from a position on, until fn returns false. It returns the
// position to continue from, or 0 at the end. The position of an entry is the first 8 bytes of its key, and fn gets the
// rest of the key. Entries whose positions differ only in the lowest hidden bits are never separated: fn is called with
// all of them even after it has returned false.
func (t *Tree) Scan(from uint64, hidden int, fn func(rest, value []byte) bool) (next uint64) {
	const positionBytes = 8
	var c Cursor
	t.Seek(&c, binary.BigEndian.AppendUint64(nil, from))
	more := true
	for last := from; c.Valid(); c.Forward() {
		key, value := c.Entry()
		position := binary.BigEndian.Uint64(key)
		if !more && position>>hidden != last>>hidden {
			return position
		}
		last = position
		more = fn(key[positionBytes:], value) && more
	}
	return 0
}

// EachPage calls fn with every page of the tree, parents before their children.
func (t *Tree) EachPage(fn func(page uint64, n Node)) {
	if t.Top != 0 {
		t.eachPage(t.Top, fn)
	}
}

func (t *Tree) eachPage(page uint64, fn func(page uint64, n Node)) {
	n := t.Page(page)
	if n == nil {
		return
	}
	fn(page, n)
	for i := 0; n.level() > 0 && i < n.len(); i++ {
		if n.level() == 1 && i > 0 {
			t.ReadAhead(Walk{passed: n.Count(i - 1), branch: n, next: i})
		}
		t.eachPage(n.childPage(i), fn)
	}
}

// separator returns a short key that is greater than a and not greater than b. b must be greater than a, or
// equal: then b itself is returned.
func separator(a, b []byte) []byte {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	if n == len(b) {
		return b
	}
	return b[:n+1]
}

// RemoveKeys removes the entries with the ascending keys key(0) to key(n-1), and returns how many of them existed. It
// writes each page once. key may return the same memory each time.
func (t *Tree) RemoveKeys(n int, key func(i int) []byte) (removed int) {
	var places []int
	for i := 0; i < n; {
		var c Cursor
		if !t.Seek(&c, key(i)) {
			i++
			continue
		}
		leaf := c.leaf()
		places = append(places[:0], leaf.i)
		for i++; i < n; i++ {
			at, found := leaf.n.search(key(i))
			if at == leaf.n.len() {
				break // it belongs to a later leaf, or is missing
			}
			if found {
				places = append(places, at)
			}
		}
		removed += len(places)
		c.removeFromLeaf(places)
	}
	return removed
}

// RemoveRanks removes the entries of ascending ranks, and calls gone with each entry before it is removed. It writes
// each page once.
func (t *Tree) RemoveRanks(ranks []int64, gone func(key, value []byte)) {
	var places []int
	for removed := int64(0); len(ranks) > 0; removed += int64(len(places)) {
		var c Cursor
		t.SeekRank(&c, uint64(ranks[0]-removed))
		if !c.Valid() {
			return
		}
		leaf := c.leaf()
		first := ranks[0] - int64(leaf.i)
		places = places[:0]
		for len(ranks) > 0 && ranks[0]-first < int64(leaf.n.len()) {
			places = append(places, int(ranks[0]-first))
			gone(leaf.n.split(int(ranks[0] - first)))
			ranks = ranks[1:]
		}
		c.removeFromLeaf(places)
	}
}
