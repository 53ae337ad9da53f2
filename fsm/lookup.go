package fsm

import (
	"bytes"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// Lookup returns the row of a key, or nil if there is none or it has expired. A write deletes an expired
// row.
func (tx *Txn) Lookup(key []byte) *Row {
	row := tx.find(tx.space(), keyHash(key), key)
	if row != nil && row.Kind == Unfinished && bytes.HasPrefix(key, []byte(timesPrefix)) {
		row = nil // no client may change it
	}
	if tx.draft != nil {
		tx.draft.watch(tx, key, row)
	}
	tx.costLookup(row)
	if row == nil {
		tx.countLookup(key, 0)
		return nil
	}
	if row.ExpireAt != 0 && tx.isPast(row.ExpireAt) {
		if tx.write && !tx.ks.keepsExpired(tx.db) {
			tx.putRow(key, Row{})
			tx.noteExpired(key)
		}
		tx.countLookup(key, 0)
		return nil
	}
	tx.countLookup(key, 1)
	return row
}

// LookupLazy is Lookup for commands that need no value, or get at the bytes of a string by LongString. It does not load a
// String that is in parts, and too large for the cache: the row has Kind LongString then, and the length as its value.
func (tx *Txn) LookupLazy(key []byte) *Row {
	tx.leavesParts = true
	defer func() { tx.leavesParts = false }()
	return tx.Lookup(key)
}

// Peek is a LookupLazy that does not count as a use of the key.
func (tx *Txn) Peek(key []byte) *Row { return tx.lookupAs(key, true) }

// Touch is a LookupLazy that counts as a use of the key even if the client has set NO-TOUCH.
func (tx *Txn) Touch(key []byte) *Row { return tx.lookupAs(key, false) }

func (tx *Txn) lookupAs(key []byte, noTouch bool) *Row {
	before := tx.noTouch
	tx.noTouch = noTouch
	row := tx.LookupLazy(key)
	tx.noTouch = before
	return row
}

// isPast reports whether a key with this expiry time has expired.
func (tx *Txn) isPast(expireAt int64) bool {
	if expireAt > tx.now || tx.replays {
		return false
	}
	if expireAt > tx.logTime {
		tx.needsLogTime = true
	}
	return true
}

// find returns the row of a key, expired or not, or nil.
func (tx *Txn) find(space uint32, hash uint64, key []byte) *Row {
	if tx.changes != nil {
		if c := tx.changes.find(space, hash, key); c != nil {
			return c.row.orNil()
		}
	}
	if tx.snapshot != nil {
		return tx.findStored(space, hash, key).found()
	}
	e := tx.m.cache.get(space, hash, key, tx.noTouch)
	if e == nil {
		e = tx.findUncached(space, hash, key)
	}
	if tx.changes == nil {
		return tx.keepRow(e.found())
	}
	// A write usually changes the row next: save it a second lookup.
	if tx.write && tx.err == nil && tx.changes.clean < cleanMax && (e == nil || !e.row.isInParts()) {
		if e == nil {
			e = newEntry(space, hash, key)
		}
		tx.changes.add(e, e.info())
	}
	return e.found()
}

// keepRow returns a copy of a row that a read has found. The read may go on without the lock (see detach), and
// publishing gives an entry another row.
func (tx *Txn) keepRow(row *Row) *Row {
	if row == nil {
		return nil
	}
	if len(tx.rows) == cap(tx.rows) {
		tx.rows = make([]Row, 0, min(max(2*cap(tx.rows), 8), rowsKeepMax)) // rows in use must not move
	}
	tx.rows = append(tx.rows, *row)
	return &tx.rows[len(tx.rows)-1]
}

// findUncached returns the entry of a key that is not in the cache, and caches it. It may return nil for a
// key without a row, because clients ask for missing keys often.
func (tx *Txn) findUncached(space uint32, hash uint64, key []byte) *entry {
	if tx.m.cache.complete() {
		return nil
	}
	e := tx.m.buffered(space, hash, key)
	if e == nil && tx.m.infos.lacks(space, key) {
		return nil
	}
	if e == nil && tx.nonBlocking {
		tx.retry = true
		return nil
	}
	if e == nil {
		e = tx.load(space, hash, key)
	}
	if e.found() != nil && tx.err == nil && !e.row.isInParts() { // damaged pages must not get into the cache, where nobody checks them
		tx.m.cache.offer(e, tx.noTouch)
	}
	return e
}

// storedEntries are the last entries that were read from a snapshot. Searches in a tree read its upper pages each time.
type storedEntries struct {
	byID  map[uint64]*entry
	bytes int64
}

// storedBytesMax is how much of a snapshot is kept: more than what a tree of a million elements has above its leaves.
const storedBytesMax = 1 << 20

// findStored returns the entry of a key in the snapshot, or nil.
func (tx *Txn) findStored(space uint32, hash uint64, key []byte) *entry {
	s, id := &tx.stored, cacheID(space, hash)
	if e := s.byID[id]; e != nil && e.is(space, hash, key) {
		return e
	}
	e := tx.load(space, hash, key)
	if e == nil || e.row.isInParts() {
		return e
	}
	if s.bytes += e.cost(); s.bytes > storedBytesMax || s.byID == nil {
		s.byID, s.bytes = map[uint64]*entry{}, e.cost()
	}
	s.byID[id] = e
	return e
}

// load reads a row from the engine. It returns nil if there is none.
func (tx *Txn) load(space uint32, hash uint64, key []byte) *entry {
	row, closer := tx.readRow(space, hash, key)
	if closer == nil {
		return nil
	}
	if closer != (ownRow{}) {
		row.Value = bytes.Clone(row.Value)
	}
	e, err := storedEntry(space, hash, key, row)
	tx.loadedBytes += e.cost()
	e.visited = tx.prefetching // keeps it cached until the call needs it
	tx.Fail(err)
	tx.Fail(closer.Close())
	return e
}

// readRow returns a row of the engine. Value is valid until closer is closed. closer is nil if there is no
// row.
func (tx *Txn) readRow(space uint32, hash uint64, key []byte) (row Row, closer io.Closer) {
	if tx.err != nil {
		return Row{}, nil
	}
	if tx.m.prefetcher != nil && (tx.changes != nil || tx.prefetching) {
		defer tx.waits.note(tx.m.clock(), tx.m.clock)
	}
	tx.scratch = appendEntryKey(tx.scratch[:0], space, hash, key)
	b, closer, err := tx.engineGet(tx.scratch)
	if err == nil && closer == nil {
		return Row{}, nil
	}
	if err == nil && isInParts(b) {
		if row, err = tx.withoutParts(tx.scratch, partsSize(b)); row.Kind == 0 && err == nil {
			if tx.m.onLongRow != nil {
				tx.m.onLongRow(int(partsSize(b)))
			}
			b, err = wholeRow(tx.engine(), tx.scratch, b)
		}
		closer.Close() // can only fail with the error of the seek
		if closer = (ownRow{}); row.Kind != 0 {
			return row, closer
		}
	}
	if err == nil {
		if row, err = decodeRow(b); err == nil {
			return row, closer
		}
		closer.Close()
	}
	tx.Fail(fmt.Errorf("read key %q: %w", shorten(key), located(err)))
	return Row{}, nil
}

// engineGet returns the engine's value for a key, which is valid until closer is closed. closer is nil if
// there is none.
//
// Pebble's Get does not use the bloom filters of the last level, which has nearly all keys. For a missing
// key it would read a block there for nothing.
func (tx *Txn) engineGet(key []byte) (value []byte, closer io.Closer, err error) {
	it, closer, err := tx.iterator()
	if err != nil {
		return nil, nil, err
	}
	if !it.SeekPrefixGE(key) {
		err = it.Error()
	} else if value, err = it.ValueAndErr(); err == nil {
		return value, closer, nil
	}
	closer.Close() // can only fail with the same error
	return nil, nil, err
}

// iterator returns an iterator over the present state of the engine, and the closer to call after use.
func (tx *Txn) iterator() (*pebble.Iterator, io.Closer, error) {
	if tx.changes == nil && tx.snapshot == nil {
		it, err := tx.newIterator()
		return it, it, err
	}
	if writes := tx.m.engineWrites.Load(); tx.iter == nil || tx.iterWrites != writes && tx.snapshot == nil {
		tx.release()
		it, err := tx.newIterator()
		if err != nil {
			return nil, nil, err
		}
		tx.iter, tx.iterWrites = it, writes
	}
	return tx.iter, keepOpen{}, nil
}

// engine returns what the transaction sees of the engine.
func (tx *Txn) engine() pebble.Reader {
	if tx.snapshot != nil {
		return tx.snapshot
	}
	return tx.m.db
}

func (tx *Txn) newIterator() (*pebble.Iterator, error) {
	// The filters may take half of the block cache. If they are larger, they would evict each other.
	fit := tx.ks.keys()*bloomBitsPerKey/8 <= tx.m.blockCacheBytes/2
	return tx.engine().NewIter(&pebble.IterOptions{UseL6Filters: fit})
}

// release closes the iterator that Apply and long reads reuse for many keys. Pebble cannot delete obsolete tables while it
// is open.
func (tx *Txn) release() {
	if tx.iter != nil {
		tx.iter.Close() // can only fail with the error of a seek
		tx.iter = nil
	}
}

// keepOpen is the closer of an iterator that will be reused.
type keepOpen struct{}

func (keepOpen) Close() error { return nil }

// ownRow is the closer of a row that belongs to the caller.
type ownRow struct{}

func (ownRow) Close() error { return nil }
