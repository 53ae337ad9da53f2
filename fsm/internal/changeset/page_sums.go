package changeset

import (
	"encoding/binary"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// pageSums defers hashing modified pages and their collections' rows until the end of the log entry, so that each is
// only hashed once.
type pageSums struct {
	stale       []int32           // numbers of the changes of pages
	collections []int32           // numbers of the changes of other rows: see isHashedLate
	deltas      map[uint64]uint64 // by the ID of a collection: what to add to the sum over its pages
}

// lateHashBytes is the packed collection size at which deferring the hash becomes worthwhile.
const lateHashBytes = 512

// isHashedLate reports whether EndEntry hashes the row of a key.
func isHashedLate(r *datatype.Row) bool {
	return r.CollectionID() != 0 || len(r.Value) >= lateHashBytes && datatype.Hash <= r.Kind && r.Kind <= datatype.ZSet
}

func (p *pageSums) markStale(c *Change) {
	if !c.stale {
		c.stale = true
		p.stale = append(p.stale, c.Number)
	}
}

// SetPage is SetRow for a page, which is deleted if n is nil. The sum of c is out of date until EndEntry.
func (s *Set) SetPage(c *Change, n btree.Node, version uint64) {
	var page datatype.Row
	if n != nil {
		page.Kind = datatype.Page
		page.Version = version
		page.Value = n
	}
	s.set(c, &page, c.Sum)
	c.lent = s.leaves.takeLast(n)
	c.readers = noReader
	s.sums.markStale(c)
}

// AddCountInPlace increases the entry count for child i of branch n, whose change is c, without copying the branch.
// This is safe for an unpublished branch, because references into a branch are never handed out. It does nothing and
// returns false if c is nil or clean, or if the undo log is full.
func (s *Set) AddCountInPlace(c *Change, n btree.Node, i int, more, version uint64) bool {
	if c == nil || !c.Dirty {
		return false
	}
	if s.undo.attempt.mustRestore(c.Number, c.saved) {
		if len(s.undo.counts) >= countsMax {
			return false
		}
		r := extend(&s.undo.counts)
		r.number = c.Number
		r.child = int32(i)
		r.more = more
		r.version = c.Row.Version
		r.marks = c.changeMarks
	}
	s.charge(c, len(n), len(n))
	n.AddCount(i, more)
	c.Row.Version = version
	s.markChanged(c)
	s.sums.markStale(c)
	return true
}

// hashedTogether is the number of pages prefetched at once. Most have left the CPU cache by the end of an entry.
const hashedTogether = 8

// EndEntry makes the changes of a log entry ready to be published. It hashes the changed pages, and updates the sums in
// the rows of their collections and in the databases of ks. Every collection with changed pages must have been stored
// since the last call, or have lost its pages.
func (s *Set) EndEntry(ks *keyspace.State) {
	p := &s.sums
	for some := range slices.Chunk(p.stale, hashedTogether) {
		var ids [hashedTogether]uint64
		for k, i := range some {
			c := s.list.at(i)
			ids[k] = binary.BigEndian.Uint64(c.Key)
			btree.Node(c.Row.Value).Preload()
		}
		for k, i := range some {
			c := s.list.at(i)
			s.leaves.settle(&c.changeState)
			p.deltas[ids[k]] += c.updateSum()
		}
	}
	for _, i := range p.collections {
		c := s.list.at(i)
		c.stale = false
		id := c.Row.CollectionID()
		d := ks.BySpace(c.Space)
		if d == nil || !isHashedLate(c.Row) {
			continue
		}
		if delta := p.deltas[id]; id != 0 && delta != 0 { // otherwise the value may still be the published one
			delete(p.deltas, id)
			datatype.AddPagesSum(c.Row, delta)
		}
		d.Sum += c.updateSum()
	}
	clear(p.deltas)
	p.stale, p.collections = p.stale[:0], p.collections[:0]
}

// updateSum rehashes the row and returns the change in Sum.
func (c *Change) updateSum() (delta uint64) {
	before := c.Sum
	c.Sum = 0
	if c.Row.Kind != 0 {
		c.Sum = layout.RowSum(c.Hash, c.Row)
	}
	c.stale = false
	return c.Sum - before
}
