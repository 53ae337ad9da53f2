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
	// warmBytes is roughly how much is read under the read lock at a time.
	warmBytes = 256 << 10
	// warmInfos is how many infos are added at a time, which takes about a millisecond.
	warmInfos = 8192
	// warmRowBytes is the largest average row size at which a full scan to load the infos is worthwhile.
	warmRowBytes = 2 << 10
)

// WarmCache fills the cache of a store that was just opened. It returns when the cache has all rows or is full, or when
// the store is closed. It also stops at an unreadable row, and leaves that error to the commands that need the row.
func (s *Store) WarmCache() {
	if s.Enter() != nil {
		return
	}
	defer s.Leave()
	// Pages come before rows, because one element of a collection needs several of them.
	for next := []byte{layout.TablePage}; next != nil; scheduling.Yield() {
		next = s.warm(next, cmp.Or(s.sizes.WarmStep, warmBytes))
	}
}

// warm caches about limit bytes of rows from an engine key on. It returns the key to continue from, or nil.
func (s *Store) warm(from []byte, limit int64) (next []byte) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	// FLUSHALL makes the cache complete while the engine still has the old rows. Adding those would race with
	// cache.Cache.Preload.
	if s.closed || s.cache.Complete() {
		return nil
	}
	buffers := slices.Collect(s.Buffers)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{layout.TableRow + 1}})
	if err != nil {
		return nil
	}
	defer it.Close() // can only fail with the error that Error returns
	for ok := it.First(); ok; ok = it.Next() {
		if limit <= 0 {
			return bytes.Clone(it.Key())
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return nil
		}
		space, hash, key, err := layout.SplitEntryKey(it.Key())
		if err != nil {
			return nil
		}
		limit -= cache.EntryOverhead + int64(len(key)) + layout.WholeSize(value)
		// A row that has changed since was cached when it was published. Its parts may be replaced at any moment.
		if slices.ContainsFunc(buffers, func(b *changeset.Set) bool { return b.Find(space, hash, key) != nil }) {
			continue
		}
		tooLarge := layout.IsInParts(value) && !s.cache.Admits(layout.WholeSize(value))
		if !tooLarge {
			value, err = layout.WholeRow(s.db, it.Key(), value)
		}
		if tooLarge || err != nil { // parts are missing while their space or collection is being dropped
			s.cache.MarkIncomplete()
			continue
		}
		row, err := layout.DecodeRow(value)
		if err != nil || checkPage(&row) != nil {
			return nil
		}
		if !s.cache.InsertWithoutEviction(&cache.Name{Space: space, Hash: hash, Key: key}, row) {
			s.cache.MarkIncomplete()
			return nil
		}
	}
	if it.Error() == nil {
		s.cache.MarkFilled()
	}
	return nil
}

// WarmInfos loads the infos of all rows if the rows themselves do not fit into the cache. It returns immediately if
// there is nothing to do, so it can be called periodically. Only one goroutine may call it.
func (s *Store) WarmInfos() {
	if s.infosDamaged.Load() || s.Enter() != nil {
		return
	}
	defer s.Leave()
	for scan := s.beginInfoScan(); scan != nil; scheduling.Yield() {
		scan.writes = s.Writes()
		if !scan.read(s.db, s.infos) {
			s.infosDamaged.Store(true)
			return
		}
		if !s.addInfos(scan) {
			return
		}
	}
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
func (sc *infoScan) read(db *pebble.DB, infos *cache.Infos) bool {
	sc.rows, sc.keys = sc.rows[:0], sc.keys[:0]
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: sc.next, UpperBound: []byte{layout.TableRow + 1}})
	if err != nil {
		return false
	}
	defer it.Close() // can only fail with the error that Error returns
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
