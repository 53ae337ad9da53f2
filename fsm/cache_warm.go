package fsm

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/scheduling"
)

// After a start the cache is empty, and looking up a row in the engine takes several times as long as
// reading the next one. Therefore all rows are read in the engine's order until the cache is full, while
// Apply and Read continue.

// warmBytes is about how much is read while nothing can be published.
const warmBytes = 256 << 10

// WarmCache fills the cache of a machine that was just opened. It returns when the cache has all rows, when
// it is full, or when the machine is closed. It also ends at a row that it cannot read. That error is left
// to the commands that need the row, and to Check.
func (m *Machine) WarmCache() {
	if m.enter() != nil {
		return
	}
	defer m.leave()
	// Pages come before rows, because one element of a collection needs several of them.
	next := []byte{tablePage}
	for next != nil {
		next = m.warm(next, warmBytes)
		scheduling.Yield()
	}
}

// warm caches rows from an engine key on until they have about limit bytes. It returns the key to continue
// from, or nil.
func (m *Machine) warm(from []byte, limit int) (next []byte) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return nil
	}
	// Load the buffers before creating the iterator, so that a row that it misses is in one of them.
	active, full := m.active.Load(), m.full.Load()
	it, err := m.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{tableRow + 1}})
	if err != nil {
		return nil
	}
	defer it.Close() // can only fail with the error that Error returns
	read := 0
	for ok := it.First(); ok; ok = it.Next() {
		if read >= limit {
			return bytes.Clone(it.Key())
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return nil
		}
		if isInParts(value) {
			tooLarge := partsSize(value) > m.cache.capacity/cacheShards/cacheRowShare
			if !tooLarge {
				value, err = wholeRow(m.db, it.Key(), value)
			}
			if tooLarge || err != nil { // in the second case it is being replaced
				m.cache.markIncomplete()
				continue
			}
		}
		e, err := entryAt(it.Key(), value)
		if err != nil {
			return nil
		}
		read += int(e.cost())
		if active.find(e.space, e.hash, e.key) != nil || full != nil && full.find(e.space, e.hash, e.key) != nil {
			continue // the row has changed since, and was cached then
		}
		if !m.cache.insertIfRoom(e) {
			m.cache.markIncomplete()
			return nil
		}
	}
	if it.Error() == nil {
		m.cache.coverage.CompareAndSwap(coversChanged, coversFilled)
	}
	return nil
}
