package fsm

import (
	"fmt"
	"iter"
	"math"

	"redoubt/fsm/internal/indexing"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/randomkey"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// iterate returns an iterator over the engine keys from lower to upper as the transaction sees them. It returns nil
// after an error, and in a read that has to run again.
func (tx *Txn) iterate(lower, upper []byte) *rowIterator {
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

// iterateServed is iterate for the rows of the current database from an engine key on, without the hidden ones.
func (tx *Txn) iterateServed(from []byte) *rowIterator {
	it := tx.iterate(from, layout.AppendSpace(nil, layout.TableRow, tx.space()+1))
	if it != nil {
		it.owner = tx.ownershipOf(tx.db)
	}
	return it
}

// iterateRows is iterateServed from a position on.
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
	rows := judgedRows{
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
		p.Database.Keys = p.Database.Keys - tx.Hidden().Rows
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

// judgedRows adapts a rowIterator to randomkey.Iterator.
type judgedRows struct {
	*rowIterator
	tx      *Txn
	dropped indexing.Dropped
}

func (r judgedRows) Row() (position uint64, key []byte, row Row, live bool) {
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
