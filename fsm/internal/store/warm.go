package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/system/scheduling"
)

// The caches are empty at startup, and a point lookup in Pebble costs several times as much as an iterator step. They
// are therefore warmed by a sequential scan, which runs concurrently with the writer and the readers.

const (
	// warmBytes is roughly how much is added to the cache at a time.
	warmBytes = 256 << 10
	// warmInfos is how many infos are added at a time, which takes about a millisecond.
	warmInfos = 8192
	// warmRowBytes is the largest average row size at which a full scan to load the infos is worthwhile.
	warmRowBytes = 2 << 10
)

// WarmCache fills the cache of a store that was just opened. It returns when the cache has all rows or is full, or when
// the store is closed. Errors are left to the commands that need the row. pace is told the bytes of each step.
func (s *Store) WarmCache(pace func(bytes int64)) {
	if s.Enter() != nil {
		return
	}
	defer s.Leave()
	// Pages come before rows, because one element of a collection needs several of them.
	step := cmp.Or(s.sizes.WarmStep, warmBytes)
	for next := []byte{layout.TablePage}; next != nil; scheduling.Yield() {
		next = s.warm(next, step)
		pace(step)
	}
}

// warm caches about limit bytes of rows from an engine key on. It returns the key to continue from, or nil.
func (s *Store) warm(from []byte, limit int64) (next []byte) {
	r := s.NewReader()
	_, err := r.Begin()
	defer r.End()
	if err != nil || s.cache.Complete() {
		return nil
	}
	buffers := slices.Collect(s.Buffers)
	var rows []namedRow
	r.Park(func() { rows, next, err = s.readRows(from, limit) })
	// FLUSHALL makes the cache complete while the engine still has the old rows. Adding those would race with
	// cache.Cache.Preload.
	if err != nil || r.Err() != nil || s.cache.Complete() {
		return nil
	}
	for i := range rows {
		n, row := &rows[i].Name, rows[i].row
		switch {
		case n.Key == nil:
			s.cache.MarkIncomplete()
		case slices.ContainsFunc(buffers, func(b *changeset.Set) bool { return b.Find(n.Space, n.Hash, n.Key) != nil }):
			// The row was cached when it was published.
		case r.hasChanged(n): // not for certain, so the row must not be skipped
			return layout.AppendEntryKey(nil, n.Space, n.Hash, n.Key)
		case row.Kind == 0:
			s.cache.MarkIncomplete()
		case !s.cache.InsertWithoutEviction(n, row):
			s.cache.MarkIncomplete()
			return nil
		}
	}
	if next == nil {
		s.cache.MarkFilled()
	}
	return next
}

// readRows returns about limit bytes of rows from an engine key on, and the key to continue from, or nil. A row has
// Kind 0 if it is too large for the cache, if it is damaged, or if its parts are being replaced or dropped. A row with
// a long name is zero.
func (s *Store) readRows(from []byte, limit int64) (rows []namedRow, next []byte, _ error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{layout.TableRow + 1}})
	if err != nil {
		return nil, nil, err
	}
	defer it.Close() // can only fail with the error that Error returns
	var copies cache.Arena
	for ok := it.First(); ok; ok = it.Next() {
		if len(it.Key()) > layout.RowPrefix+layout.KeyBytesMax {
			rows = append(rows, namedRow{})
			continue
		}
		if limit <= 0 {
			return rows, bytes.Clone(it.Key()), nil
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return nil, nil, err
		}
		space, hash, key, err := layout.SplitEntryKey(it.Key())
		if err != nil {
			return nil, nil, err
		}
		limit -= cache.EntryOverhead + int64(len(key)) + layout.WholeSize(value)
		rows = append(rows, namedRow{Name: cache.Name{Space: space, Hash: hash, Key: copies.Clone(key)}})
		if !layout.IsInParts(value) {
			value = copies.Clone(value)
		} else if !s.cache.Admits(layout.WholeSize(value)) {
			continue
		} else if value, err = layout.WholeRow(s.db, it.Key(), value); err != nil {
			continue
		}
		if row, err := layout.DecodeRow(value); err == nil && checkPage(&row) == nil {
			rows[len(rows)-1].row = row
		}
	}
	return rows, nil, it.Error()
}

// WarmInfos loads the infos of all rows if the rows themselves do not fit into the cache. It returns immediately if
// there is nothing to do, so it can be called periodically. Only one goroutine may call it.
func (s *Store) WarmInfos(pace func(bytes int64)) {
	if s.noInfoScan.Load() || s.Enter() != nil {
		return
	}
	defer s.Leave()
	for scan := s.beginInfoScan(); scan != nil; scheduling.Yield() {
		scan.writes = s.Writes()
		if !scan.read(s.db, s.infos, pace) {
			s.noInfoScan.Store(true)
			return
		}
		if !s.addInfos(scan) {
			return
		}
	}
}

// hasLongName reports whether a table ends with a long name, as it does unless the name compresses well. A scan takes
// four copies of such a name, which a small node needs for its compactions and clients.
func hasLongName(db *pebble.DB) bool {
	levels, _ := db.SSTables() // only reading their properties can fail
	return slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool {
		return len(t.Largest.UserKey) > layout.ExpiryPrefix+layout.KeyBytesMax
	})
}

// infoScan reads the infos of all rows from the engine, one batch at a time and without a lock.
type infoScan struct {
	generation uint64 // of the cache.Infos at the start
	next       []byte // the engine key to continue from; nil at the end
	writes     uint64 // Store.Writes before the batch was read
	rows       []scannedRow
	keys       []byte // backs the keys in rows
}

type scannedRow struct {
	space uint32
	hash  uint64
	key   []byte
	print cache.Fingerprint
	info  cache.PackedInfo
}

// beginInfoScan starts a scan, or returns nil if one is not worthwhile.
func (s *Store) beginInfoScan() *infoScan {
	ks := &s.RLock().Keyspace
	useful := s.cache.Partial() && s.infos.MayBecomeComplete() && ks.Bytes() <= ks.Keys()*warmRowBytes
	scan := &infoScan{generation: s.infos.Generation(), next: []byte{layout.TableRow}}
	s.RUnlock()
	// From now on, publishing records the info of every change. Earlier changes must be in the engine.
	if !useful || s.WriteBuffers(false) != nil {
		return nil
	}
	return scan
}

// read reads the next batch. It returns false at a damaged row.
func (sc *infoScan) read(db *pebble.DB, infos *cache.Infos, pace func(bytes int64)) bool {
	sc.rows, sc.keys = sc.rows[:0], sc.keys[:0]
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: sc.next, UpperBound: []byte{layout.TableRow + 1}})
	if err != nil {
		return false
	}
	defer it.Close() // can only fail with the error that Error returns
	read := int64(0) // since the last call of pace
	for ok := it.First(); ok; ok = it.Next() {
		if len(sc.rows) == warmInfos || len(sc.keys) > warmBytes {
			sc.next = bytes.Clone(it.Key())
			return true
		}
		space, hash, key, err := layout.SplitEntryKey(it.Key())
		if err != nil {
			return false
		}
		sc.keys = append(sc.keys, key...)
		r := scannedRow{
			space: space,
			hash:  hash,
			key:   sc.keys[len(sc.keys)-len(key):],
			print: infos.Fingerprint(space, key),
		}
		if row, err := layout.DecodeRow(it.Value()); err == nil { // a row in parts is read when it is needed
			r.info = cache.Pack(layout.InfoOf(space, hash, len(key), &row))
		}
		sc.rows = append(sc.rows, r)
		read += int64(len(it.Key()) + len(it.Value()))
		if read >= warmBytes {
			pace(read)
			read = 0
		}
	}
	sc.next = nil
	return it.Error() == nil
}

// addInfos adds the batch of a scan, except for rows that have changed since. It reports whether the scan continues.
func (s *Store) addInfos(scan *infoScan) bool {
	s.writerMu.Lock()
	defer s.writerMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.infos.Generation() != scan.generation {
		return false
	}
	for _, r := range scan.rows {
		if s.Buffered(r.space, r.hash, r.key) != nil {
			continue
		}
		if s.Writes() != scan.writes { // a deletion of the row may have passed through the buffers
			r.info = cache.PackedInfo{}
		}
		s.infos.AddIfAbsent(r.print, r.info)
	}
	if scan.next == nil {
		s.infos.MarkComplete()
	}
	return scan.next != nil && s.infos.MayBecomeComplete()
}
