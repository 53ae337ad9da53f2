package store

import (
	"bytes"
	"fmt"
	"io"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/storage/engine"
)

// Row returns the row of a key, expired or not, or nil. The row stays valid when the Reader is detached.
func (r *Reader) Row(space uint32, hash uint64, key []byte) *datatype.Row {
	return r.RowAndInfo(space, hash, key, nil)
}

// RowAndInfo is Row, and also sets info unless that is nil or the Reader is detached. info must be zero.
func (r *Reader) RowAndInfo(space uint32, hash uint64, key []byte, info *layout.RowInfo) *datatype.Row {
	if r.snapshot != nil {
		if row, changed := r.pending.Find(space, key); changed {
			return row
		}
		return r.snapshotRow(space, hash, key)
	}
	if !r.Validate(space, hash, key) {
		return nil
	}
	var row datatype.Row
	lookup := cache.Lookup{Copies: r.values, NoTouch: r.NoTouch}
	if !r.cache.Get(space, hash, key, lookup, &row, info) && !r.cache.Complete() {
		row = r.uncachedRow(space, hash, key, info)
	}
	return r.copyRow(&row)
}

const (
	copiesMax      = 256     // rows that are allocated at once
	copiedValueMax = 4 << 10 // limits the values in a block of rows, which pins them until the read ends
)

// copyRow moves a row to the heap. It returns nil for a row of Kind 0.
func (r *Reader) copyRow(row *datatype.Row) *datatype.Row {
	if row.Kind == 0 {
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

// Release recycles the row most recently returned by Row; its value stays valid. It is a no-op for any other row, and
// for the writer, whose change set still references its rows.
func (r *Reader) Release(row *datatype.Row) {
	if last := len(r.copies) - 1; last >= 0 && row == &r.copies[last] && !r.isWriter {
		row.Value = nil
		r.copies = r.copies[:last]
	}
}

// ReleaseAll reuses the memory of all rows that the Reader has returned. Their values stay valid.
func (r *Reader) ReleaseAll() {
	clear(r.copies)
	r.copies = r.copies[:0]
}

// uncachedRow is RowAndInfo for a row that the cache lacks, and caches it. A missing row has Kind 0.
func (r *Reader) uncachedRow(space uint32, hash uint64, key []byte, info *layout.RowInfo) (row datatype.Row) {
	name := cache.Name{Space: space, Hash: hash, Key: key}
	switch c := r.store.Buffered(space, hash, key); {
	case c != nil:
		row = *c.Row
		if info != nil {
			*info = c.Info()
		}
	case r.infos.Lacks(space, key), r.isAbsent(&name):
	case r.NonBlocking:
		r.retry = true
	default:
		row = r.load(space, hash, key)
		if info != nil && !row.IsInParts() {
			*info = layout.InfoOf(space, hash, len(key), &row)
		}
		if row.Kind == 0 && r.err == nil {
			r.noteAbsent(&name)
		}
	}
	// After an error the row may be stale, or a damaged page, and cached pages are not verified again. It may also be
	// stale if the Reader has detached while loading it.
	if row.Kind != 0 && r.err == nil && r.snapshot == nil {
		r.cache.Offer(&name, &row, r.NoTouch, r.Prefetching)
	}
	return row
}

// Info fills in info, which must be zero, for a key's published row. It avoids loading or copying the row, and only
// returns it if it is already available. It is for the writer and for detached Readers.
func (r *Reader) Info(space uint32, hash uint64, key []byte, info *layout.RowInfo) *datatype.Row {
	if r.snapshot != nil {
		row := r.snapshotRow(space, hash, key)
		if row != nil {
			*info = layout.InfoOf(space, hash, len(key), row)
		}
		return row
	}
	var row datatype.Row
	if r.cache.Get(space, hash, key, cache.Lookup{NoCopy: true, NoTouch: r.NoTouch}, &row, info) || r.cache.Complete() {
		return r.copyRow(&row)
	}
	if c := r.store.Buffered(space, hash, key); c != nil {
		*info = c.Info()
		return r.copyRow(c.Row)
	}
	*info = r.storedInfo(space, hash, key)
	return nil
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

// recentRows are the last rows that were read from a snapshot. Every search in a tree reads the same upper pages.
type recentRows struct {
	byID  map[uint64]*namedRow
	bytes int64
}

type namedRow struct {
	cache.Name
	row datatype.Row
}

// recentBytesMax is large enough for the interior pages of a tree with a million elements.
const recentBytesMax = 1 << 20

// snapshotRow returns the row of a key in the snapshot, or nil.
func (r *Reader) snapshotRow(space uint32, hash uint64, key []byte) *datatype.Row {
	recent, id := &r.recent, cache.ID(space, hash)
	if known := recent.byID[id]; known != nil && known.Is(space, hash, key) {
		return &known.row
	}
	row, unchanged := r.unchangedRow(space, hash, key)
	if !unchanged {
		row = r.load(space, hash, key)
	}
	if row.Kind == 0 {
		return nil
	}
	if row.IsInParts() || r.Document { // a search passes many documents, which would displace its pages
		return new(row)
	}
	size := cache.EntryBytes(key, &row)
	recent.bytes += size
	if recent.bytes > recentBytesMax || recent.byID == nil {
		recent.byID, recent.bytes = map[uint64]*namedRow{}, size
	}
	known := &namedRow{cache.Name{Space: space, Hash: hash, Key: r.values.Clone(key)}, row}
	recent.byID[id] = known
	return &known.row
}

// unchangedRow returns a cached page or document row if it has not changed since the snapshot. For other keys the
// version is not a reliable test: a paged row keeps its version when a sweep frees garbage, and so does a key imported
// from another shard.
func (r *Reader) unchangedRow(space uint32, hash uint64, key []byte) (row datatype.Row, unchanged bool) {
	newest := r.snapshot.Applied.Index
	if space&layout.PageBit == 0 {
		if !r.Document {
			return row, false
		}
		newest = r.snapshot.Keyspace.Version
	}
	cached := r.cache.Get(space, hash, key, cache.Lookup{Copies: r.values, NoTouch: true}, &row, nil)
	return row, cached && row.Version <= newest && !row.InPages()
}

// load reads a row from the engine. A missing row has Kind 0.
func (r *Reader) load(space uint32, hash uint64, key []byte) (row datatype.Row) {
	r.read(space, hash, key, func(stored []byte) error {
		decoded, err := r.decode(stored)
		if err != nil {
			return err
		}
		row = decoded
		r.Stats.EntryBytes += cache.EntryBytes(key, &row)
		return checkPage(&row)
	})
	if r.err != nil {
		return datatype.Row{}
	}
	return row
}

// checkPage returns an error if a row of the engine is a damaged page.
func checkPage(row *datatype.Row) error {
	if row.Kind == datatype.Page && !btree.Node(row.Value).Valid() {
		return btree.ErrDamaged
	}
	return nil
}

// decode returns the row that is stored at the engine key in scratch. The value does not alias stored.
func (r *Reader) decode(stored []byte) (row datatype.Row, err error) {
	if !layout.IsInParts(stored) {
		r.Stats.LoadedBytes += int64(len(stored))
		row, err = layout.DecodeRow(stored)
		row.Value = bytes.Clone(row.Value)
		return row, err
	}
	size := layout.WholeSize(stored)
	long := size >= layout.LongRow
	switch lazy := r.Lazy && long && !r.cache.Admits(size); {
	case layout.HasHeader(stored) && (r.NoValue || lazy):
		row, err = layout.LazyString(nil, nil, stored)
	case lazy:
		r.access(func() { row, err = layout.LazyString(r.Engine(), r.scratch, stored) })
	}
	if row.Kind != 0 || err != nil {
		return row, err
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
		r.access(func() { stored, err = layout.WholeRow(r.Engine(), key, stored) })
	}
	if err != nil {
		return row, err
	}
	r.Stats.LoadedBytes += size
	return layout.DecodeRow(stored)
}

// ReadPart is layout.ReadPart for a string that a lookup has left on disk. After an error, closer is nil.
func (r *Reader) ReadPart(space uint32, key []byte, row *datatype.Row, from int64) (part []byte, closer io.Closer) {
	if r.err != nil {
		return nil, nil
	}
	hash := layout.KeyHash(key)
	var err error
	r.access(func() {
		part, closer, err = layout.ReadPart(r.Engine(), layout.AppendEntryKey(nil, space, hash, key), row, from)
	})
	switch valid := r.Validate(space, hash, key); {
	case err != nil:
		r.Fail(fmt.Errorf("key %q: %w", layout.Shorten(key), err))
	case !valid:
		closer.Close() // can only fail with the error of the search
		return nil, nil
	}
	r.Stats.EntryBytes += int64(len(part))
	return part, closer
}

// read calls use with the engine's value of a key, if there is one. If that is in parts, scratch has the engine key.
//
// It seeks with an iterator, because Pebble's Get ignores the bloom filters of the last level. That level has nearly
// all keys, so Get would read a block for every missing key.
func (r *Reader) read(space uint32, hash uint64, key []byte, use func(stored []byte) error) {
	if r.err != nil {
		return
	}
	if r.isAttached() {
		defer r.closeIterator()
	}
	r.store.noteLookup()
	var stored []byte
	var found bool
	var err error
	if len(key) <= scratchKeepMax {
		r.scratch = layout.AppendEntryKey(r.scratch[:0], space, hash, key)
		r.search(func() { stored, found, err = r.seek() }, &found)
	} else {
		r.search(func() { stored, found, err = r.seekLong(space, hash, key) }, &found)
	}
	if found && r.Validate(space, hash, key) {
		err = use(stored)
	}
	// A conflict takes precedence: the parts of a row that was replaced meanwhile look like damage.
	if r.Validate(space, hash, key) && err != nil {
		r.Fail(fmt.Errorf("read key %q: %w", layout.Shorten(key), engine.Classify(err)))
	}
}

// seek returns the value of the engine key in scratch. It is valid until iter moves.
func (r *Reader) seek() (stored []byte, found bool, err error) {
	if err := r.openIterator(); err != nil {
		return nil, false, err
	}
	if !r.iter.SeekPrefixGE(r.scratch) {
		return nil, false, r.iter.Error()
	}
	stored, err = r.iter.ValueAndErr()
	return stored, err == nil, err
}

// seekLong is seek for a long name, which seek would copy twice even if it is missing, and keep in its iterator. It
// searches for the position of the key instead.
func (r *Reader) seekLong(space uint32, hash uint64, key []byte) (stored []byte, found bool, err error) {
	if r.store.onLongRow != nil {
		r.store.onLongRow(len(key))
	}
	it, err := r.Engine().NewIter(layout.RowsAt(space, layout.KeyPosition(key, hash)).IterOptions())
	if err != nil {
		return nil, false, err
	}
	found = it.First()
	for found && !bytes.Equal(it.Key()[layout.RowPrefix:], key) {
		found = it.Next()
	}
	if found {
		stored, _ = it.ValueAndErr() // Close returns the error
		stored = bytes.Clone(stored)
	}
	if layout.IsInParts(stored) {
		r.scratch = append(r.scratch[:0], it.Key()...)
	}
	err = it.Close()
	return stored, found && err == nil, err
}

// openIterator makes sure that iter sees every row that has left the write buffers.
func (r *Reader) openIterator() error {
	writes := r.store.Writes()
	if r.iter != nil && (r.iterWrites == writes || r.snapshot != nil) {
		return nil
	}
	r.closeIterator()
	it, err := r.store.newPointIterator(r.Engine())
	if err == nil {
		r.iter = it
		r.iterWrites = writes
	}
	return err
}
