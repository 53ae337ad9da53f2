package changeset

import (
	"math"

	"github.com/tidwall/btree"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// expiryIndex has the rows of a Set that expire, in the order of the engine. It keeps outdated rows, so every hit
// must be verified by a lookup. Only the writer uses it.
type expiryIndex struct {
	earliest int64         // not later than any expiry time in the set
	added    []addedExpiry // since the last search
	first    int64         // the first time in added
	tree     *btree.BTreeG[layout.ExpiryRow]
}

type addedExpiry struct {
	at    int64
	entry *cache.Entry
}

// An index is rebuilt when it has more than twice as many rows as its Set, plus indexSlack.
const indexSlack = 1 << 12

// noteExpiry adds the row of an entry to the index if it expires.
func (s *Set) noteExpiry(e *cache.Entry, row *datatype.Row) {
	if row.ExpireAt == 0 {
		return
	}
	s.expiring.earliest = min(s.expiring.earliest, row.ExpireAt)
	if x := &s.expiring; len(x.added)+x.size() > 2*int(s.list.count)+indexSlack {
		x.reset() // most rows are outdated, because a few keys keep changing
		for i := range s.list.count {
			if c := s.list.at(i); c.Dirty && c.Row.ExpireAt != 0 {
				x.add(c.Row.ExpireAt, c.Entry)
			}
		}
	}
	s.expiring.add(row.ExpireAt, e)
}

func (x *expiryIndex) add(at int64, e *cache.Entry) {
	x.first = min(x.unsorted(), at)
	x.added = append(x.added, addedExpiry{at, e})
}

// unsorted returns the first time among the rows that sort has yet to put in order.
func (x *expiryIndex) unsorted() int64 {
	if len(x.added) == 0 {
		return math.MaxInt64
	}
	return x.first
}

func (x *expiryIndex) size() int {
	if x.tree == nil {
		return 0
	}
	return x.tree.Len()
}

// sort makes the index searchable.
func (x *expiryIndex) sort() {
	if x.tree == nil {
		x.tree = btree.NewBTreeGOptions(func(a, b layout.ExpiryRow) bool { return a.Compare(b) < 0 },
			btree.Options{NoLocks: true})
	}
	for _, a := range x.added {
		x.tree.Set(layout.ExpiryRow{Space: a.entry.Space, At: a.at, Position: layout.KeyPosition(a.entry.Key, a.entry.Hash), Key: a.entry.Key})
	}
	clear(x.added)
	x.added = x.added[:0]
}

func (x *expiryIndex) reset() {
	if cap(x.added) > changesKeepMax {
		x.added = nil
	}
	clear(x.added)
	x.added, x.tree = x.added[:0], nil
}

// EarliestExpiry returns a time that is not later than any expiry time in the set.
func (s *Set) EarliestExpiry() int64 { return s.expiring.earliest }

// EarliestNewExpiry returns the earliest expiry time that was stored since the last call of Expiries.
func (s *Set) EarliestNewExpiry() int64 { return s.expiring.unsorted() }

// Expiries returns a function that yields the expiring rows of one space in the engine's order, beginning at from. A row
// may have changed since it was indexed, so the caller has to look its key up. Only the writer may call Expiries.
func (s *Set) Expiries(from layout.ExpiryRow) (next func() (layout.ExpiryRow, bool)) {
	s.expiring.sort()
	it := s.expiring.tree.Iter()
	ok := it.Seek(from)
	return func() (row layout.ExpiryRow, _ bool) {
		if !ok || it.Item().Space != from.Space {
			return row, false
		}
		row = it.Item()
		ok = it.Next()
		return row, true
	}
}
