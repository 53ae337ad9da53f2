package fsm

import (
	"bytes"
	"fmt"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/engine"
)

// keyedRow is a key with its row, which has Kind 0 if it is in parts.
type keyedRow struct {
	key []byte
	row Row
}

// rowIterator decodes the rows that an iterator of the engine passes, and charges for them.
type rowIterator struct {
	*engine.Iterator
	rows  *store.Reader // for the parts of long rows
	clock *callClock
	call  interface {
		AddCost(units int64)
		Fail(err error)
		failed() bool
	}
}

// close closes the iterator, and reports an error that has ended the iteration early.
func (it *rowIterator) close() {
	if err := it.Close(); err != nil {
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
		it.call.Fail(fmt.Errorf("read key %q: %w", layout.Shorten(key), layout.WithPath(err)))
	}
}

// Row decodes the current row. live is false if the row has expired or is Unfinished, and after an error.
func (it *rowIterator) Row() (position uint64, key []byte, row Row, live bool) {
	position, key = it.split()
	stored, err := it.ValueAndErr()
	if err == nil {
		stored, err = layout.WholeRow(it.rows.Engine(), it.Key(), stored)
	}
	it.call.AddCost(int64(len(stored)) / copiedBytesPerUnit)
	it.call.AddCost(rowCost)
	if err == nil {
		row, err = layout.DecodeRow(stored)
	}
	it.check(key, err)
	return position, key, row, !it.Failed() && row.Kind != Unfinished && !it.clock.hasExpired(row.ExpireAt)
}

// Position returns the position and the stored size of the current row without decoding the row.
func (it *rowIterator) Position() (position uint64, size int) {
	position, key := it.split()
	stored, err := it.ValueAndErr()
	it.check(key, err)
	// Whether a long row is in parts yet differs between nodes, so only the values of short rows count.
	if size = len(key); !layout.IsInParts(stored) && len(stored) < layout.LongRow {
		size += len(stored)
	}
	it.call.AddCost(rowCost + int64(size)/copiedBytesPerUnit)
	return position, size
}

// scan calls fn with the live rows until fn returns false, and closes the iterator, which may be nil. It returns the
// position to continue from, or 0. It never separates keys whose positions differ only in the lowest hidden bits.
func (it *rowIterator) scan(hidden int, fn func(key []byte, row *Row) bool) (next uint64) {
	if it == nil {
		return 0
	}
	defer it.close()
	stopped, last := false, uint64(0)
	for ok := it.First(); ok; ok = it.Next() {
		position, key, row, live := it.Row()
		if it.Failed() {
			return 0
		}
		if stopped && position>>hidden != last>>hidden {
			return position
		}
		if live && !fn(key, &row) {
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
		stored, err := it.ValueAndErr()
		size += len(it.Key()) + len(stored)
		if err == nil && layout.IsInParts(stored) {
			_, key := it.split()
			dst = append(dst, keyedRow{key: bytes.Clone(key)})
		} else if _, key, row, live := it.Row(); live {
			row.Value = bytes.Clone(row.Value)
			dst = append(dst, keyedRow{bytes.Clone(key), row})
		}
	}
	return dst, nil
}
