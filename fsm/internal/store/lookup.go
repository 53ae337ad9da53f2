package store

import (
	"bytes"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// Row returns the row of a key, expired or not, or nil. The row stays valid when the Reader is detached.
func (r *Reader) Row(space uint32, hash uint64, key []byte) *datatype.Row {
	if r.snapshot == nil {
		return r.copyRow(r.Entry(space, hash, key).Found())
	}
	if row, changed := r.pending.Find(space, key); changed {
		return row
	}
	return r.snapshotEntry(space, hash, key).Found()
}

const (
	copiesMax      = 256     // rows that are allocated at once
	copiedValueMax = 4 << 10 // the longest value in such a block, which keeps it in memory until the read ends
)

// copyRow copies a row of the cache, because the writer replaces that row once the read lock is released.
func (r *Reader) copyRow(row *datatype.Row) *datatype.Row {
	if row == nil {
		return nil
	}
	if len(row.Value) > copiedValueMax {
		return new(*row)
	}
	if len(r.copies) == cap(r.copies) {
		r.copies = make([]datatype.Row, 0, min(max(2*cap(r.copies), 8), copiesMax)) // rows in use must not move
	}
	r.copies = append(r.copies, *row)
	return &r.copies[len(r.copies)-1]
}

// Release reuses the memory of the last row that Row has returned. It ignores other rows. The value stays valid.
func (r *Reader) Release(row *datatype.Row) {
	if last := len(r.copies) - 1; last >= 0 && row == &r.copies[last] {
		row.Value = nil
		r.copies = r.copies[:last]
	}
}

// Entry returns the published entry of a key, and caches it. For a missing key it returns nil or an entry without a
// row. The Reader must not be detached.
func (r *Reader) Entry(space uint32, hash uint64, key []byte) *cache.Entry {
	s := r.store
	e := r.cache.Get(space, hash, key, r.NoTouch)
	if e != nil || r.cache.Complete() {
		return e
	}
	e = s.Buffered(space, hash, key)
	switch {
	case e != nil:
	case r.infos.Lacks(space, key):
		return nil
	case r.NonBlocking:
		r.retry = true
		return nil
	default:
		e = r.load(space, hash, key)
	}
	// A damaged page must not get into the cache, where it is not checked again. Nor must a row whose loading has
	// released the lock.
	if e.Found() != nil && r.err == nil && r.snapshot == nil {
		r.cache.Offer(e, r.NoTouch)
	}
	return e
}

// Info returns an entry for a key that is about to be replaced, and the info of its published row. It avoids loading
// the row, so the entry may lack it.
func (r *Reader) Info(space uint32, hash uint64, key []byte) (*cache.Entry, layout.RowInfo) {
	s := r.store
	var e *cache.Entry
	if r.snapshot != nil {
		e = r.snapshotEntry(space, hash, key)
	} else {
		e = r.cache.Get(space, hash, key, r.NoTouch)
		if e == nil && !r.cache.Complete() {
			e = s.Buffered(space, hash, key)
			if e == nil {
				return cache.NewEntry(space, hash, key), r.storedInfo(space, hash, key)
			}
		}
	}
	if e == nil {
		return cache.NewEntry(space, hash, key), layout.RowInfo{}
	}
	return e, e.Info()
}

// storedInfo returns the info of a row that only the engine may have. It holds at most one part of the row in memory.
func (r *Reader) storedInfo(space uint32, hash uint64, key []byte) layout.RowInfo {
	info, known := r.infos.Find(space, key)
	if !known {
		r.read(space, hash, key, func(stored []byte) (err error) {
			r.Stats.LoadedBytes += int64(len(stored))
			if layout.HasHeader(stored) {
				info, err = layout.HeadInfo(space, hash, len(key), stored)
			} else {
				_, info, err = layout.StoredInfo(r.Engine(), space, hash, r.scratch, len(key), stored)
			}
			return err
		})
	}
	return info
}

// recentEntries are the last entries that were read from a snapshot. Every search in a tree reads the same upper pages.
type recentEntries struct {
	byID  map[uint64]*cache.Entry
	bytes int64
}

// recentBytesMax is more than the pages above the leaves of a tree with a million elements.
const recentBytesMax = 1 << 20

// snapshotEntry returns the entry of a key in the snapshot, or nil.
func (r *Reader) snapshotEntry(space uint32, hash uint64, key []byte) *cache.Entry {
	recent, id := &r.recent, cache.ID(space, hash)
	if e := recent.byID[id]; e != nil && e.Is(space, hash, key) {
		return e
	}
	e := r.unchangedEntry(space, hash, key)
	if e == nil {
		e = r.load(space, hash, key)
	}
	if e == nil || e.Row.IsInParts() || r.Document { // a search passes many documents, which would displace its pages
		return e
	}
	recent.bytes += e.Cost()
	if recent.bytes > recentBytesMax || recent.byID == nil {
		recent.byID, recent.bytes = map[uint64]*cache.Entry{}, e.Cost()
	}
	recent.byID[id] = e
	return e
}

// unchangedEntry returns a copy of the cache's entry for a page or a document that has not changed since the snapshot,
// or nil. The versions of other keys can't tell that: a row with pages keeps its version when a sweep frees garbage,
// and a key from another shard brings its version along.
func (r *Reader) unchangedEntry(space uint32, hash uint64, key []byte) *cache.Entry {
	s := r.store
	newest := r.snapshot.Applied.Index
	if space&layout.PageBit == 0 {
		if !r.Document {
			return nil
		}
		newest = r.snapshot.Keyspace.Version
	}
	if !s.mu.TryRLock() { // the goroutine may hold the lock for another Reader
		return nil
	}
	defer s.mu.RUnlock()
	cached := r.cache.Peek(cache.ID(space, hash))
	if cached.Found() == nil || !cached.Is(space, hash, key) || cached.Row.Version > newest || cached.Row.InPages() {
		return nil
	}
	e := cache.NewEntry(space, hash, key)
	e.Row = cached.Row
	return e
}

// load reads a row from the engine into a new entry. It returns nil if there is no such row.
func (r *Reader) load(space uint32, hash uint64, key []byte) (e *cache.Entry) {
	r.read(space, hash, key, func(stored []byte) error {
		row, err := r.decode(stored)
		if err != nil {
			return err
		}
		e, err = cache.StoredEntry(space, hash, key, row)
		r.Fail(err)
		r.Stats.EntryBytes += e.Cost()
		if r.Prefetching {
			e.MarkVisited()
		}
		return nil
	})
	return e
}

// decode returns the row that is stored at the engine key in scratch, with a value of its own.
func (r *Reader) decode(stored []byte) (row datatype.Row, err error) {
	if !layout.IsInParts(stored) {
		r.Stats.LoadedBytes += int64(len(stored))
		row, err = layout.DecodeRow(stored)
		row.Value = bytes.Clone(row.Value)
		return row, err
	}
	size := layout.WholeSize(stored)
	long := size >= layout.LongRow
	if r.NoValue && !r.Prefetching && layout.HasHeader(stored) || r.Lazy && long && !r.cache.Admits(size) {
		if row, err = layout.LazyString(r.Engine(), r.scratch, stored); row.Kind != 0 || err != nil {
			return row, err
		}
	}
	return r.WholeRow(r.scratch, stored)
}

// WholeRow decodes the row that is stored at an engine key, and reads its parts if it has any.
func (r *Reader) WholeRow(key, stored []byte) (row datatype.Row, err error) {
	size := layout.WholeSize(stored)
	if size >= layout.LongRow && r.BeforeLongRow != nil {
		stored = bytes.Clone(stored) // a read that waits for its turn closes the iterator that owns these bytes
		r.BeforeLongRow(size)
	}
	if size >= layout.LongRow && r.store.onLongRow != nil {
		r.store.onLongRow(int(size))
	}
	if layout.IsInParts(stored) { // passing the engine allocates
		stored, err = layout.WholeRow(r.Engine(), key, stored)
	}
	if err != nil {
		return row, err
	}
	r.Stats.LoadedBytes += size
	return layout.DecodeRow(stored)
}

// read calls use with the engine's value of a key, if there is one, and leaves the engine key in scratch.
//
// It seeks with an iterator, because Pebble's Get ignores the bloom filters of the last level. That level has nearly
// all keys, so Get would read a block for every missing key.
func (r *Reader) read(space uint32, hash uint64, key []byte, use func(stored []byte) error) {
	if r.err != nil {
		return
	}
	if r.Clock != nil {
		defer r.measure(r.Clock())
	}
	if !r.isWriter && r.snapshot == nil {
		defer r.closeIterator()
	}
	r.scratch = layout.AppendEntryKey(r.scratch[:0], space, hash, key)
	err := r.openIterator()
	if err == nil && r.iter.SeekPrefixGE(r.scratch) {
		var stored []byte
		if stored, err = r.iter.ValueAndErr(); err == nil {
			err = use(stored)
		}
	} else if err == nil {
		err = r.iter.Error()
	}
	if err != nil {
		r.Fail(fmt.Errorf("read key %q: %w", layout.Shorten(key), engine.Classify(err)))
	}
}

func (r *Reader) measure(start int64) {
	if elapsed := r.Clock() - start; elapsed >= SlowRead {
		r.Stats.DiskWait += min(elapsed, longRead)
	}
}

// openIterator makes sure that iter sees every row that has left the write buffers.
func (r *Reader) openIterator() error {
	writes := r.store.Writes()
	if r.iter != nil && (r.iterWrites == writes || r.snapshot != nil) {
		return nil
	}
	r.closeIterator()
	it, err := r.Engine().NewIter(&pebble.IterOptions{UseL6Filters: r.store.blocks.filtersFit.Load()})
	if err == nil {
		r.iter = it
		r.iterWrites = writes
	}
	return err
}
