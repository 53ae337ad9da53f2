package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/indexing"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/randomkey"
	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// iterate returns an iterator over the engine keys from lower to upper as the transaction sees them. It returns nil
// after an error, and in a read that has to run again.
func (tx *Txn) iterate(lower, upper []byte) *rowIterator {
	tx.detach() // an iterator may wait for the disk at any step
	if !tx.rows.EnsureWritten() {
		return nil
	}
	tx.costWalk()
	it, err := tx.rows.Iterate(tx.changes, lower, upper)
	if err != nil {
		tx.Fail(errWalk(err))
		return nil
	}
	return &rowIterator{Iterator: it, rows: &tx.rows, call: tx, version: tx.Version()}
}

// iterateServed is like iterate, but covers the current database from the given engine key and skips hidden rows.
func (tx *Txn) iterateServed(from []byte) *rowIterator {
	it := tx.iterate(from, layout.AppendSpace(nil, layout.TableRow, tx.space()+1))
	if it != nil {
		it.owner = tx.ownershipOf(tx.db)
	}
	return it
}

// iterateRows is like iterateServed, but starts at a position.
func (tx *Txn) iterateRows(from uint64) *rowIterator {
	return tx.iterateServed(layout.AppendRowKey(make([]byte, 0, layout.RowPrefix), tx.space(), from, nil))
}

func errWalk(err error) error { return fmt.Errorf("walk keys: %w", engine.Classify(err)) }

// Scan calls fn with the keys of the current database in storage order, from a cursor on, until fn returns
// false. Cursor 0 is the beginning. Scan returns the cursor to continue from, or 0 at the end. A key that
// exists during a whole iteration is always returned, whatever happens to other keys and whichever node is
// asked. row is as Peek returns it. key and row are valid until fn returns, and fn must not write.
//
// Keys with the same cursor are never separated: fn is called with all of them even if it has returned false.
func (tx *Txn) Scan(cursor uint64, fn func(key []byte, row *Row) bool) (next uint64) {
	return tx.ScanSome(cursor, math.MaxInt64, fn)
}

// ScanSome is a Scan that also ends after count keys. The documents of a dropped index count, although fn does not see
// them.
func (tx *Txn) ScanSome(cursor uint64, count int64, fn func(key []byte, row *Row) bool) (next uint64) {
	tx.detach()
	dropped := tx.dropped()
	return tx.scanRows(cursor, tx.ownershipOf(tx.db), func(key []byte, row *Row) bool {
		switch tx.visibilityOf(key, row, dropped) {
		case visible:
			count--
			return fn(key, row) && count > 0
		case droppedRow:
			count--
			return count > 0
		}
		return true
	})
}

// scanRows is Scan for all rows that owner does not hide, visible or not. The caller has called detach.
func (tx *Txn) scanRows(cursor uint64, owner *Ownership, fn func(key []byte, row *Row) bool) (next uint64) {
	from, hidden := datatype.CursorPosition(tx.Version(), cursor, layout.SlotBits+layout.HashBits)
	if from >= layout.PositionEnd {
		return 0
	}
	it := tx.iterateRows(from)
	if it != nil {
		it.owner = owner
		it.reusable = tx.rows.Detached()
	}
	return datatype.CursorOf(it.scan(hidden, fn), hidden)
}

// ScanSlot calls fn with the keys of the current database in a hash slot until fn returns false. key is
// valid until fn returns. Home keys are in no slot.
func (tx *Txn) ScanSlot(slot uint16, fn func(key []byte) bool) {
	if slot >= Slots {
		return
	}
	tx.detach()
	more, dropped := true, tx.dropped()
	rule := tx.ks.Placement()
	tx.iterateRows(uint64(slot)<<layout.HashBits).scan(0, func(key []byte, row *Row) bool {
		if !more || Slot(key) != slot {
			// The scan ends at the next key of a client. Ending earlier would change its cost.
			return tx.visibilityOf(key, row, noneDropped) != visible
		}
		more = !rule.Spreads(tx.db, key) || tx.visibilityOf(key, row, dropped) != visible || fn(key)
		return more
	})
}

// RandomKey returns a key of the current database that depends on the random number r, or nil if there is
// none. All keys are about equally likely.
func (tx *Txn) RandomKey(r uint64) []byte {
	if tx.Count(tx.db) == 0 {
		return nil
	}
	it := tx.iterateRows(0)
	if it == nil {
		return nil
	}
	defer it.close()
	rows := visibilityIterator{
		rowIterator: it,
		tx:          tx,
		dropped:     tx.droppedForCounts(),
	}
	p := randomkey.Picker{
		Iter:     rows,
		Database: tx.ks.DBs[tx.db],
		Version:  tx.ks.Version,
		Settles:  !tx.mode.writes() || tx.Version() >= gate.OneVisibility,
	}
	if o := it.owner; o != nil {
		p.Database.Keys -= tx.Hidden().Rows
		p.Ownership = o
	}
	switch {
	case !tx.mode.writes():
		return p.Pick(tx.env.censuses.ForRead(tx.db), r)
	case tx.Version() >= gate.UniformRandomKey:
		return p.PickInLog(tx.env.censuses.ForWrite(tx.db, tx.entry.index, tx.entry.writes), r)
	}
	return p.Near(r)
}

// visibilityIterator adapts a rowIterator to randomkey.Iterator.
type visibilityIterator struct {
	*rowIterator
	tx      *Txn
	dropped indexing.Dropped
}

func (r visibilityIterator) Row() (position uint64, key []byte, row Row, live bool) {
	position, key, row = r.row(true)
	return position, key, row, !r.Failed() && r.tx.visibilityOf(key, &row, r.dropped) == visible
}

// Rows iterates over the keys of the current database, with their rows as LookupLazy returns them. No iterator of the
// engine is open while the body of the loop runs: it would keep the engine from deleting files, and from closing.
func (tx *Txn) Rows() iter.Seq2[[]byte, *Row] {
	return func(yield func([]byte, *Row) bool) {
		var some []keyedRow
		dropped := tx.dropped()
		for from := layout.AppendSpace(nil, layout.TableRow, tx.space()); from != nil; {
			some, from = tx.iterateServed(from).appendRows(some[:0])
			for i := range some {
				key, row := some[i].key, some[i].row.OrNil()
				if row == nil {
					row = tx.LookupLazy(key)
				}
				if tx.visibilityOf(key, row, dropped) == visible && !yield(key, row) {
					return
				}
			}
		}
	}
}

// keyedRow is a key with its row, which has Kind 0 if it is too long to be copied.
type keyedRow struct {
	key []byte
	row Row
}

// rowIterator decodes and charges for the rows from an engine iterator. It skips hidden slots, but leaves all other
// visibility checks to Txn.visibilityOf.
type rowIterator struct {
	*changeset.Iterator
	version  uint32        // of the cluster
	rows     *store.Reader // for the parts of long rows
	owner    *Ownership    // if set, the iterator leaves out hidden rows
	current  Row           // of scan, which would otherwise allocate each row
	reusable bool          // close leaves the iterator to the next scan
	call     interface {
		AddCost(units int64)
		Fail(err error)
		failed() bool
	}
}

// First moves to the first row, and reports whether there is one.
func (it *rowIterator) First() bool { return it.skipHidden(it.Iterator.First()) }

// Next moves to the next row, and reports whether there is one.
func (it *rowIterator) Next() bool { return it.skipHidden(it.Iterator.Next()) }

// SeekGE moves to the first row from an engine key on, and reports whether there is one.
func (it *rowIterator) SeekGE(key []byte) bool { return it.skipHidden(it.Iterator.SeekGE(key)) }

// skipHidden skips each range of hidden slots with one seek, regardless of its size. If home keys are interleaved with
// the hidden rows, it has to step over the rows one by one.
func (it *rowIterator) skipHidden(valid bool) bool {
	for valid && it.owner != nil && !it.Failed() {
		position, key := it.split()
		slot := int(position >> layout.HashBits)
		served := it.owner.Served.Next(slot)
		if served == slot {
			break
		}
		if rule := &it.owner.Rule; rule.IsHome && rule.Placement.HasHomeKeys(rule.Placement.DB) {
			if !rule.Placement.Spreads(rule.Placement.DB, key) {
				break
			}
			it.call.AddCost(rowCost + loadCost(int64(len(key))))
			valid = it.Iterator.Next()
			continue
		}
		it.call.AddCost(rowCost)
		space := binary.BigEndian.Uint32(it.Key()[1:])
		valid = served < Slots &&
			it.Iterator.SeekGE(layout.AppendRowKey(nil, space, uint64(served)<<layout.HashBits, nil))
	}
	return valid
}

// close closes the iterator, and reports an error that has ended the iteration early.
func (it *rowIterator) close() {
	moves, passed := it.Steps()
	it.rows.NoteIteration(it.Range(), moves, passed)
	if it.reusable && it.Error() == nil {
		it.rows.KeepIterator(it.Iterator)
	} else if err := it.Close(); err != nil {
		it.call.Fail(errWalk(err))
	}
}

// Failed reports whether there was an error.
func (it *rowIterator) Failed() bool { return it.call.failed() }

// split returns the position and the key of the current row.
func (it *rowIterator) split() (position uint64, key []byte) {
	position, key, err := layout.SplitRowKey(it.Key())
	if err != nil {
		it.call.Fail(fmt.Errorf("%w %q", err, layout.Shorten(it.Key())))
	}
	return position, key
}

func (it *rowIterator) check(key []byte, err error) {
	if err != nil {
		it.call.Fail(fmt.Errorf("read key %q: %w", layout.Shorten(key), engine.Classify(err)))
	}
}

// size returns the size of the current row in one piece, and whether the engine has the row in parts.
func (it *rowIterator) size() (size int64, inParts bool) {
	changed, stored, err := it.Value()
	if changed != nil {
		return int64(changed.EncodedSize()), false
	}
	it.check(it.Key(), err)
	return layout.WholeSize(stored), layout.IsInParts(stored)
}

// decode returns the current row. If lazy is set, it leaves a string in parts on disk.
func (it *rowIterator) decode(lazy bool) (row Row, err error) {
	changed, stored, err := it.Value()
	if changed != nil {
		return *changed, nil
	}
	if err == nil && lazy && layout.IsInParts(stored) {
		row, err = layout.LazyString(it.rows.Engine(), it.Key(), stored)
	}
	if err != nil || row.Kind != 0 {
		return row, err
	}
	return it.rows.WholeRow(it.Key(), stored)
}

// row decodes the current row and charges for it. If lazy is set, the row is as Txn.Peek returns it.
func (it *rowIterator) row(lazy bool) (position uint64, key []byte, row Row) {
	position, key = it.split()
	row, err := it.decode(lazy)
	it.check(key, err)
	size := int64(row.HeaderSize() + row.ValueSize())
	switch {
	case !lazy || it.version < gate.CheapScans:
		it.call.AddCost(rowCost + size/copiedBytesPerUnit)
	case row.Kind == String || row.IsInParts():
		size = min(size, layout.LongStringRow)
		fallthrough
	default:
		it.call.AddCost(rowCost + loadCost(int64(len(key))+size))
	}
	return position, key, row
}

// Position returns the current row's position and roughly the bytes read to step over it, without decoding the row.
func (it *rowIterator) Position() (position uint64, size int) {
	position, key := it.split()
	stored, _ := it.size()
	size = len(key) + int(min(stored, layout.LongStringRow))
	it.call.AddCost(rowCost + loadCost(int64(size)))
	return position, size
}

// scan calls fn with the rows until fn returns false, and closes the iterator, which may be nil. It returns the
// position to continue from, or 0. It never separates keys whose positions differ only in the lowest hidden bits.
func (it *rowIterator) scan(hidden int, fn func(key []byte, row *Row) bool) (next uint64) {
	if it == nil {
		return 0
	}
	defer it.close()
	stopped, last := false, uint64(0)
	for ok := it.First(); ok; ok = it.Next() {
		position, key, row := it.row(true)
		it.current = row
		if it.Failed() {
			return 0
		}
		if stopped && position>>hidden != last>>hidden {
			return position
		}
		if !fn(key, &it.current) {
			stopped, last = true, position
		}
	}
	return 0
}

// appendRows appends copies of about layout.PartBytes of rows, and closes the iterator, which may be nil. next is the
// engine key to continue from, or nil.
func (it *rowIterator) appendRows(dst []keyedRow) (_ []keyedRow, next []byte) {
	if it == nil {
		return dst, nil
	}
	defer it.close()
	size := 0
	for ok := it.First(); ok && !it.Failed(); ok = it.Next() {
		if size >= layout.PartBytes {
			return dst, bytes.Clone(it.Key())
		}
		whole, inParts := it.size()
		size += len(it.Key())
		if inParts && whole >= layout.LongRow {
			_, key := it.split()
			dst = append(dst, keyedRow{key: bytes.Clone(key)})
			continue
		}
		size += int(whole)
		if _, key, row := it.row(false); !it.Failed() {
			row.Value = bytes.Clone(row.Value)
			dst = append(dst, keyedRow{bytes.Clone(key), row})
		}
	}
	return dst, nil
}
