package fsm

import (
	"bytes"
	"errors"
	"iter"

	"redoubt/internal/resp"
)

// LongText replies with a text that write makes of the present state while the reply is taken, however long that lasts. Its
// length is unknown, so the caller has to take the parts of the Stream by itself. Only reads outside of the log can do that.
//
// write gets a transaction in which time stands still at that of the log. It must not call out from within Scan, or
// LongStringValue.Each: the engine may be closed before out returns. Rows and Parts take their place. out does not return
// if the transaction has failed, or if nobody wants the rest.
func (tx *Txn) LongText(write func(tx *Txn, out func(part []byte))) resp.Reply {
	if !tx.ensureWritten() {
		return resp.Reply{} // the read will run again
	}
	tx.costMax = 0 // as in LongStringValue.stream
	v := tx.m.newView(tx)
	v.tx.now = v.tx.logTime
	pull, stop := iter.Pull(func(yield func([]byte) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != (cutOff{}) {
				v.tx.Fail(errors.New(v.tx.panicReply(cause).Text))
			}
		}()
		write(v.tx, func(part []byte) {
			if v.tx.err != nil || !yield(part) {
				panic(cutOff{})
			}
		})
	})
	next := func() (part []resp.Reply, _ error) {
		err := v.read(func(*Txn) {
			if text, more := pull(); more {
				part = []resp.Reply{resp.NewBulk(text)}
			}
		})
		return part, err
	}
	end := func() {
		stop()
		v.close()
	}
	return resp.NewStream(&resp.Stream{Kind: resp.Bulk, Len: -1, Next: next, Close: end})
}

// Rows iterates over the keys of the current database, with their rows as LookupLazy returns them. No iterator of the engine
// is open while the body of the loop runs: it would keep the engine from deleting files, and from closing.
func (tx *Txn) Rows() iter.Seq2[[]byte, *Row] {
	return func(yield func([]byte, *Row) bool) {
		var some []keyedRow
		for from := appendSpace(nil, tableRow, tx.space()); from != nil; {
			some, from = tx.appendRows(some[:0], from)
			for i := range some {
				key, row := some[i].key, some[i].row.orNil()
				if row == nil {
					row = tx.LookupLazy(key)
				}
				if row != nil && row.Kind != Unfinished && !yield(key, row) {
					return
				}
			}
		}
	}
}

// keyedRow is a key with its row, which has Kind 0 if it is in parts.
type keyedRow struct {
	key []byte
	row Row
}

// appendRows appends about partBytes of rows from a key of the engine on. next is where to go on, or nil.
func (tx *Txn) appendRows(dst []keyedRow, from []byte) (_ []keyedRow, next []byte) {
	it := tx.walkIter(from, appendSpace(nil, tableRow, tx.space()+1))
	if it == nil {
		return dst, nil
	}
	defer tx.closeWalk(it)
	size := 0
	for ok := it.First(); ok && tx.err == nil; ok = it.Next() {
		if size >= partBytes {
			return dst, bytes.Clone(it.Key())
		}
		stored, err := it.ValueAndErr()
		size += len(it.Key()) + len(stored)
		if err == nil && isInParts(stored) {
			_, key, err := splitRowKey(it.Key())
			tx.Fail(err)
			dst = append(dst, keyedRow{key: bytes.Clone(key)})
		} else if _, key, row, live := tx.rowAt(it); live {
			row.Value = bytes.Clone(row.Value)
			dst = append(dst, keyedRow{bytes.Clone(key), row})
		}
	}
	return dst, nil
}

// Parts iterates over the bytes of the string. Unlike Each, it holds nothing of the engine while the body of the loop runs.
func (s *LongStringValue) Parts() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		part := make([]byte, 0, min(s.size, partBytes))
		for from := int64(0); from < s.size; from += int64(len(part)) {
			part = part[:0]
			s.Each(from, min(s.size, s.partEnd(from)), func(b []byte) bool {
				part = append(part, b...)
				return true
			})
			if len(part) == 0 {
				s.tx.Fail(errCollection)
			}
			if s.tx.err != nil || !yield(part) {
				return
			}
		}
	}
}

// Bytes returns how much the stream takes in the data set, which is more than its fields and values do.
func (s *StreamValue) Bytes() int64 { return s.row.pageBytes() }

// Stored is Count and Expires of the current database, with the keys that have expired and are still there. It reads nothing.
func (tx *Txn) Stored() (keys, expires int64) { return tx.ks.dbs[tx.db].visible() }

// FieldsExpire reports whether a hash of any database has a field with an expiry time.
func (tx *Txn) FieldsExpire() bool {
	for db := range Databases {
		if tx.ks.dbs[db].timed > 0 {
			return true
		}
	}
	return false
}
