package changeset

import (
	"container/heap"
	"math"

	"github.com/tidwall/btree"

	"redoubt/fsm/internal/layout"
)

// expiryIndex indexes a Set's expiring rows in Pebble's order. Stale entries are not removed, so every hit must be
// verified by a lookup. Only the writer uses it.
//
// Sorting is lazy, because a write buffer can hold half a million such rows and sorting them blocks all writes. A
// search moves newly added rows into heaps, and only moves those that it reaches into the tree.
type expiryIndex struct {
	earliest int64                  // not later than any expiry time in the set
	added    []addedExpiry          // since the last search
	first    int64                  // the first time in added
	heaps    map[uint32]*expiryHeap // by space
	tree     *btree.BTreeG[layout.ExpiryRow]
	size     int // rows that were moved to the heaps
}

type addedExpiry struct {
	at     int64
	number int32 // change number; stale if a rollback removed the change or its number went to another key
}

// expiryHeap is a heap.Interface of rows of one space. It ignores the order of keys with the same time and position.
type expiryHeap []layout.ExpiryRow

// follows reports whether a row is certainly later than another.
func follows(a, b layout.ExpiryRow) bool {
	return a.At > b.At || a.At == b.At && a.Position > b.Position
}

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return follows(h[j], h[i]) }
func (h expiryHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push and Pop pass no element, to avoid an allocation. Callers append before heap.Push and read before heap.Pop.
func (h *expiryHeap) Push(any) {}

func (h *expiryHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// An index is rebuilt when it has more than twice as many rows as its Set, plus indexSlack.
const indexSlack = 1 << 12

// noteExpiry adds the row of a change to the index if it expires.
func (s *Set) noteExpiry(c *Change) {
	row := c.Row
	if row.ExpireAt == 0 {
		return
	}
	s.expiring.earliest = min(s.expiring.earliest, row.ExpireAt)
	if x := &s.expiring; len(x.added)+x.size > 2*int(s.list.count)+indexSlack {
		x.reset() // most rows are outdated, because a few keys keep changing
		for i := range s.list.count {
			if c := s.list.at(i); c.Dirty && c.Row.ExpireAt != 0 {
				x.add(c.Row.ExpireAt, i)
			}
		}
	}
	s.expiring.add(row.ExpireAt, c.Number)
}

func (x *expiryIndex) add(at int64, number int32) {
	x.first = min(x.unsorted(), at)
	if n := len(x.added); n == cap(x.added) { // append would grow a long list by only a quarter
		x.added = append(make([]addedExpiry, 0, 2*n+1), x.added...)
	}
	x.added = append(x.added, addedExpiry{at, number})
}

// unsorted returns the first time among the rows that were added since the last search.
func (x *expiryIndex) unsorted() int64 {
	if len(x.added) == 0 {
		return math.MaxInt64
	}
	return x.first
}

// beginSearch moves the added rows to the heaps.
func (x *expiryIndex) beginSearch(changes *changeList) {
	if x.tree == nil {
		x.heaps = map[uint32]*expiryHeap{}
		x.tree = btree.NewBTreeGOptions(func(a, b layout.ExpiryRow) bool { return a.Compare(b) < 0 },
			btree.Options{NoLocks: true})
	}
	for i, a := range x.added {
		if a.number >= changes.count {
			continue
		}
		c := changes.at(a.number)
		h := x.heaps[c.Space]
		if h == nil {
			h = new(expiryHeap)
			x.heaps[c.Space] = h
			if i == 0 { // usually the only space
				*h = make(expiryHeap, 0, len(x.added))
			}
		}
		position := layout.KeyPosition(c.Key, c.Hash)
		*h = append(*h, layout.ExpiryRow{Space: c.Space, At: a.at, Position: position, Key: c.Key})
		heap.Push(h, nil)
	}
	x.size += len(x.added)
	x.added = x.added[:0]
}

// sortedAtOnce is how many rows a search moves to the tree before it seeks its position again.
const sortedAtOnce = 64

// sortSome moves the first rows of a heap to the tree.
func (x *expiryIndex) sortSome(h *expiryHeap) {
	for range min(sortedAtOnce, len(*h)) {
		x.tree.Set((*h)[0])
		heap.Pop(h)
	}
}

func (x *expiryIndex) reset() {
	if cap(x.added) > changesKeepMax {
		x.added = nil
	}
	x.added = x.added[:0]
	x.heaps = nil
	x.tree = nil
	x.size = 0
}

// EarliestExpiry returns a lower bound on the set's expiry times.
func (s *Set) EarliestExpiry() int64 { return s.expiring.earliest }

// EarliestNewExpiry returns the earliest expiry time that was stored since the last call of Expiries.
func (s *Set) EarliestNewExpiry() int64 { return s.expiring.unsorted() }

// Expiries returns a function that yields the expiring rows of one space in the engine's order, beginning at from. A
// row may have changed since it was indexed, so the caller has to look its key up. Only the writer may call Expiries.
func (s *Set) Expiries(from layout.ExpiryRow) (next func() (layout.ExpiryRow, bool)) {
	x := &s.expiring
	x.beginSearch(&s.list)
	h, it := x.heaps[from.Space], x.tree.Iter()
	ok, yielded := it.Seek(from), false // from is the last row that was yielded, if there is one
	return func() (layout.ExpiryRow, bool) {
		for {
			ok = ok && it.Item().Space == from.Space
			if h == nil || len(*h) == 0 || ok && follows((*h)[0], it.Item()) {
				break
			}
			x.sortSome(h)
			ok = it.Seek(from)
			if yielded {
				ok = it.Next()
			}
		}
		if !ok {
			return layout.ExpiryRow{}, false
		}
		from, yielded = it.Item(), true
		ok = it.Next()
		return from, true
	}
}
