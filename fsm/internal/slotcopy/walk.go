package slotcopy

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
	"redoubt/internal/storage/engine"
)

// A walker compares the stored rows of two snapshots. The snapshots record its first error, after which it finds no
// rows.
type walker struct {
	since, now *Snapshot    // since may be nil
	entered    []Source     // sources whose engines are being held open
	cursors    []*rowCursor // of the running comparisons, which may be nested
}

// storedRow is a row or page in its stored form. It is valid until its cursor moves or the walker pauses. The zero
// value represents a missing row.
type storedRow struct {
	engine      engine.Reader
	key, stored []byte
}

func (r storedRow) exists() bool { return r.key != nil }

// span returns a range of engine keys within one table and one space.
type span func(ks *keyspace.State) layout.KeyRange

func spreadDB(ks *keyspace.State) *keyspace.Database { return &ks.DBs[ks.SpreadDB()] }

func slotRows(r slots.Range) span {
	return func(ks *keyspace.State) layout.KeyRange {
		space := spreadDB(ks).Space
		return layout.KeyRange{
			From: layout.AppendRowKey(nil, space, uint64(r.First)<<layout.HashBits, nil),
			To:   layout.AppendRowKey(nil, space, (uint64(r.Last)+1)<<layout.HashBits, nil),
		}
	}
}

func databaseRows(db int) span {
	return func(ks *keyspace.State) layout.KeyRange {
		space := ks.DBs[db].Space
		return layout.KeyRange{
			From: layout.AppendSpace(nil, layout.TableRow, space),
			To:   layout.AppendSpace(nil, layout.TableRow, space+1),
		}
	}
}

func collectionPages(id uint64) span {
	return func(ks *keyspace.State) layout.KeyRange {
		space := spreadDB(ks).Space
		return layout.KeyRange{
			From: layout.AppendCollection(nil, space, id),
			To:   layout.AppendCollection(nil, space, id+1),
		}
	}
}

func (w *walker) fail(err error) { w.now.Fail(err) }
func (w *walker) failed() bool   { return w.now.Err() != nil }

// run calls fn, which may read the snapshots, and returns the first error.
func (w *walker) run(fn func()) error {
	defer w.leave()
	w.enter()
	if !w.failed() {
		fn()
	}
	return w.now.Err()
}

// pause calls fn, which may block. Meanwhile the state machine is free to close and to delete obsolete tables.
func (w *walker) pause(fn func() error) {
	w.leave()
	w.fail(fn())
	if !w.failed() {
		w.enter()
	}
}

func (w *walker) enter() {
	for _, s := range []*Snapshot{w.now, w.since} {
		if s == nil {
			continue
		}
		if err := s.Enter(); err != nil {
			w.fail(err)
			return
		}
		w.entered = append(w.entered, s)
	}
}

func (w *walker) leave() {
	for _, c := range w.cursors {
		w.release(c)
	}
	for _, source := range w.entered {
		source.Leave()
	}
	w.entered = w.entered[:0]
}

// rowCursor is an iterator that can be closed at any row, and continues after that row.
type rowCursor struct {
	storedRow
	rest layout.KeyRange
	it   *engine.Iterator // nil before the first row, after the last one, and after a pause
}

// release closes the iterator of a cursor.
func (w *walker) release(c *rowCursor) {
	if c.it == nil {
		return
	}
	c.key = bytes.Clone(c.key)
	c.stored = nil
	if err := c.it.Close(); err != nil {
		w.fail(errWalk(err))
	}
	c.it = nil
}

// step moves a cursor that is at a row to the next row. If stay is set, it only makes the current row valid again.
func (w *walker) step(c *rowCursor, stay bool) {
	switch {
	case !c.exists() || w.failed():
	case c.it == nil:
		c.rest.From = c.key
		if !stay {
			c.rest.From = append(c.key, 0)
		}
		w.seek(c)
	case !stay:
		w.load(c, c.it.Next())
	}
}

// seek moves a cursor to the first row of its remaining range.
func (w *walker) seek(c *rowCursor) {
	it, err := c.engine.NewIter(&pebble.IterOptions{LowerBound: c.rest.From, UpperBound: c.rest.To})
	if err != nil {
		w.fail(errWalk(err))
		return
	}
	c.it = it
	w.load(c, it.First())
}

func (w *walker) load(c *rowCursor, found bool) {
	c.key = nil
	if !found {
		w.release(c)
		return
	}
	var err error
	c.key = c.it.Key()
	c.stored, err = c.it.ValueAndErr()
	w.check(c.storedRow, err)
}

func (w *walker) check(r storedRow, err error) {
	if err != nil {
		w.fail(fmt.Errorf("read key %q: %w", layout.Shorten(r.key), engine.Classify(err)))
	}
}

// compare calls visit with each row that either snapshot has in a span, until visit returns false.
func (w *walker) compare(rows span, visit func(before, now storedRow) bool) {
	w.compareWith(w.since, rows, visit)
}

// compareWith is compare with another earlier snapshot, which may be nil.
func (w *walker) compareWith(since *Snapshot, rows span, visit func(before, now storedRow) bool) {
	before := w.open(since, rows)
	now := w.open(w.now, rows)
	for steps := 1; !w.failed() && (before.exists() || now.exists()); steps++ {
		order := orderOf(before.storedRow, now.storedRow)
		a := before.storedRow
		b := now.storedRow
		if order < 0 {
			b = storedRow{}
		} else if order > 0 {
			a = storedRow{}
		}
		if !visit(a, b) {
			break
		}
		w.step(before, order > 0)
		w.step(now, order < 0)
		if steps%1024 == 0 && w.now.Interrupted() {
			w.fail(store.ErrClosed)
		}
	}
	w.release(before)
	w.release(now)
	w.cursors = w.cursors[:len(w.cursors)-2]
}

func (w *walker) open(s *Snapshot, rows span) *rowCursor {
	c := &rowCursor{}
	w.cursors = append(w.cursors, c)
	if s != nil && !w.failed() {
		c.engine = s.Engine()
		c.rest = rows(s.Keyspace())
		w.seek(c)
	}
	return c
}

// orderOf compares the keys of two rows, whatever their spaces are. A missing row comes last.
func orderOf(a, b storedRow) int {
	switch {
	case !a.exists():
		return +1
	case !b.exists():
		return -1
	}
	return bytes.Compare(a.key[layout.SpacePrefix:], b.key[layout.SpacePrefix:])
}

// same reports whether a row has not changed between the snapshots.
func (w *walker) same(before, now storedRow) bool {
	if !before.exists() || !now.exists() || !bytes.Equal(before.stored, now.stored) {
		return false
	}
	if !layout.IsInParts(now.stored) || layout.HasHeader(now.stored) {
		return true
	}
	// Every change of a row shows in its version or in the header of its trees.
	a, errA := layout.Beginning(before.engine, before.key, before.stored)
	b, errB := layout.Beginning(now.engine, now.key, now.stored)
	w.check(now, cmp.Or(errA, errB))
	return a.Version == b.Version && slices.Equal(a.Value, b.Value)
}

// split returns the position and the key of a row.
func (w *walker) split(r storedRow) (position uint64, key []byte) {
	position, key, err := layout.SplitRowKey(r.key)
	w.check(r, err)
	return position, key
}

// isHomeKey reports whether a row in the spread database exists and is a home key, which does not move with its slot.
func (w *walker) isHomeKey(r storedRow) bool {
	if !r.exists() {
		return false
	}
	_, key := w.split(r)
	ks := w.now.Keyspace()
	return !ks.Placement().Spreads(ks.SpreadDB(), key)
}

// whole decodes a row. The result has Kind 0 if the row is missing or a system row, and after an error.
func (w *walker) whole(r storedRow) datatype.Row {
	if !r.exists() || w.failed() {
		return datatype.Row{}
	}
	stored, err := layout.WholeRow(r.engine, r.key, r.stored)
	row, damaged := layout.DecodeRow(stored)
	w.check(r, cmp.Or(err, damaged))
	if w.failed() || row.Kind == datatype.System {
		return datatype.Row{}
	}
	return row
}

// peek is whole, but leaves a string in parts on disk: see Row.IsInParts.
func (w *walker) peek(r storedRow) datatype.Row {
	if r.exists() && layout.IsInParts(r.stored) && !w.failed() {
		row, err := layout.LazyString(r.engine, r.key, r.stored)
		w.check(r, err)
		if row.Kind != 0 {
			return row
		}
	}
	return w.whole(r)
}

func errWalk(err error) error { return fmt.Errorf("walk slots: %w", engine.Classify(err)) }
