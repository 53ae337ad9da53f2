package changeset

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"github.com/tidwall/btree"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// overlay lets an Iterator merge a Set's rows with Pebble's. It is built on the first iteration and then maintained
// incrementally, so that calls which alternate between iterating and writing only pay once per change.
type overlay struct {
	rows *btree.BTreeG[changedRow] // that the set writes, in the order of the engine
	// skips maps change numbers to the end of a run of stored rows that the set replaces or deletes. Without it, a
	// script that repeatedly deletes the first keys would step over all deleted keys on every iteration.
	skips map[int32][]byte
}

type changedRow struct {
	key    []byte // in the engine
	change *Change
}

func newOverlay(s *Set) *overlay {
	o := &overlay{skips: map[int32][]byte{}, rows: btree.NewBTreeGOptions(
		func(a, b changedRow) bool { return bytes.Compare(a.key, b.key) < 0 }, btree.Options{NoLocks: true})}
	for c := range s.Dirty {
		o.update(c)
	}
	return o
}

// update records the current state of a change. o may be nil.
func (o *overlay) update(c *Change) {
	switch {
	case o == nil || c.Space&layout.PageBit != 0:
	case c.Dirty && c.Row.Kind != 0:
		o.rows.Set(changedRow{c.engineKey(), c})
	default:
		o.rows.Delete(changedRow{key: c.engineKey()})
		if !c.Dirty && o.skips[c.Number] != nil { // a rollback has uncovered the stored row
			clear(o.skips)
		}
	}
}

// Iterator iterates over a Pebble key range with a Set's changes applied. Modifying the Set invalidates it.
type Iterator struct {
	set          *Set             // nil: there are no changes
	skips        map[int32][]byte // those of the overlay of set
	lower, upper []byte

	earlierMoves, earlierPassed int64 // the steps before Restart

	stored                *engine.Iterator
	changed               btree.IterG[changedRow]
	hasStored, hasChanged bool // these iterators are at a row
	atChanged             bool // the current row is that of changed
}

// NewIterator returns an iterator over the engine keys from lower to upper. s may be nil. Otherwise the range must end
// where the rows of its space end, and the contents of the engine must stay the same until s is reset.
func NewIterator(s *Set, db engine.Reader, lower, upper []byte) (*Iterator, error) {
	stored, err := db.NewIter(&pebble.IterOptions{UpperBound: upper}) // it only moves forward, from a seek
	if err != nil {
		return nil, err
	}
	it := &Iterator{set: s, lower: lower, upper: upper, stored: stored}
	if s != nil {
		if s.overlay == nil {
			s.overlay = newOverlay(s)
		}
		it.skips = s.overlay.skips
		it.changed = s.overlay.rows.Iter()
	}
	return it, nil
}

// Restart repositions the iterator on a new range and reports whether it succeeded. The upper bound must match.
func (it *Iterator) Restart(lower, upper []byte) bool {
	it.lower = lower
	it.earlierMoves, it.earlierPassed = it.stored.Steps()
	return bytes.Equal(upper, it.upper)
}

// Error returns the error that ended the iteration, if any.
func (it *Iterator) Error() error { return it.stored.Error() }

// First moves to the first row.
func (it *Iterator) First() bool { return it.SeekGE(it.lower) }

// SeekGE moves to the first row that is not before key, which must not be before the range.
func (it *Iterator) SeekGE(key []byte) bool {
	it.hasStored = it.skipReplaced(it.stored.SeekGE(key))
	it.hasChanged = it.set != nil && it.changed.Seek(changedRow{key: key})
	return it.choose()
}

// Next moves to the next row.
func (it *Iterator) Next() bool {
	if it.atChanged {
		it.hasChanged = it.changed.Next()
	} else if it.hasStored {
		it.hasStored = it.skipReplaced(it.stored.Next())
	}
	return it.choose()
}

// choose selects the smaller of the next stored row and the next changed row, and reports whether there is one.
func (it *Iterator) choose() bool {
	limit := it.upper
	if it.hasStored {
		limit = it.stored.Key()
	}
	it.atChanged = it.hasChanged && bytes.Compare(it.changed.Item().key, limit) < 0
	return it.atChanged || it.hasStored
}

// skipReplaced advances past stored rows that the set has changed, and reports whether a stored row remains.
func (it *Iterator) skipReplaced(ok bool) bool {
	var passed []int32
	for ok && it.set != nil {
		space, hash, key, err := layout.SplitEntryKey(it.stored.Key())
		c := it.set.Find(space, hash, key)
		if err != nil || c == nil || !c.Dirty { // the caller reports a damaged key
			break
		}
		passed = append(passed, c.Number)
		if end := it.skips[c.Number]; end != nil {
			ok = it.stored.SeekGE(end)
		} else {
			ok = it.stored.Next()
		}
	}
	if len(passed) > 1 {
		end := it.upper
		if ok {
			end = bytes.Clone(it.stored.Key())
		}
		for _, number := range passed {
			it.skips[number] = end
		}
	}
	return ok
}

// Key returns the engine key of the current row.
func (it *Iterator) Key() []byte {
	if it.atChanged {
		return it.changed.Item().key
	}
	return it.stored.Key()
}

// Value returns the current row if the set has it, and otherwise what the engine stores.
func (it *Iterator) Value() (changed *datatype.Row, stored []byte, err error) {
	if it.atChanged {
		return it.changed.Item().change.Row, nil, nil
	}
	stored, err = it.stored.ValueAndErr()
	return nil, stored, err
}

// Range returns the range of the iterator.
func (it *Iterator) Range() layout.KeyRange { return layout.KeyRange{From: it.lower, To: it.upper} }

// Steps returns the engine.Iterator step counts since the last Restart.
func (it *Iterator) Steps() (moves, passed int64) {
	moves, passed = it.stored.Steps()
	return moves - it.earlierMoves, passed - it.earlierPassed
}

// Close releases the iterator, and returns the error that has ended the iteration early.
func (it *Iterator) Close() error { return it.stored.Close() }
