package fsm

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/scheduling"
)

// The infoCache hears of a row when that changes or leaves the cache. To know all keys it has to see the others once.
// They are read in the engine's order without a lock, and added a few at a time.

const (
	// warmInfos is how many rows are added at a time, which takes about a millisecond. A busy machine leaves one turn between
	// two calls of Apply.
	warmInfos = 8192
	// warmRowBytes is the average size of rows up to which reading all of them pays.
	warmRowBytes = 2 << 10
)

// WarmInfos makes the sizes and hashes of all rows known, if the cache has no room for the rows themselves. It returns at
// once if there is nothing to do, so that it can be called now and then. It is for one goroutine.
func (m *Machine) WarmInfos() {
	if m.unwalkable.Load() || m.enter() != nil {
		return
	}
	defer m.leave()
	for w := m.beginInfoWalk(); w != nil; scheduling.Yield() {
		if !w.read(warmInfos) {
			m.unwalkable.Store(true)
			return
		}
		if !w.add() {
			return
		}
	}
}

// infoWalk is the way through the rows of the engine.
type infoWalk struct {
	m      *Machine
	clears uint64 // of the infoCache at the beginning
	next   []byte // nil: all rows were read
	writes uint64 // to the engine, before the last rows were read
	rows   []walkedRow
	keys   []byte // memory for theirs
}

type walkedRow struct {
	space uint32
	hash  uint64
	key   []byte
	print fingerprint
	info  packedInfo
}

// beginInfoWalk returns nil if a walk is of no use.
func (m *Machine) beginInfoWalk() *infoWalk {
	bytes := m.Memory().DataBytes
	m.mu.RLock()
	useful := m.cache.coverage.Load() == coversSome && !m.infos.complete && !m.infos.overfull && bytes <= m.ks.keys()*warmRowBytes
	w := &infoWalk{m: m, clears: m.infos.clears, next: []byte{tableRow}}
	m.mu.RUnlock()
	// Every change is noted from now on. Earlier ones have to be in the engine.
	if !useful || m.writeBuffersFor(false) != nil {
		return nil
	}
	return w
}

// read reads the next rows. It returns false at a damaged one, which Check reports if the engine does not.
func (w *infoWalk) read(count int) bool {
	w.writes, w.rows, w.keys = w.m.engineWrites.Load(), w.rows[:0], w.keys[:0]
	it, err := w.m.db.NewIter(&pebble.IterOptions{LowerBound: w.next, UpperBound: []byte{tableRow + 1}})
	if err != nil {
		return false
	}
	defer it.Close() // can only fail with the error that Error returns
	for ok := it.First(); ok; ok = it.Next() {
		if len(w.rows) == count || len(w.keys) > warmBytes {
			w.next = bytes.Clone(it.Key())
			return true
		}
		space, hash, key, err := splitEntryKey(it.Key())
		if err != nil {
			return false
		}
		w.keys = append(w.keys, key...)
		r := walkedRow{space: space, hash: hash, key: w.keys[len(w.keys)-len(key):], print: w.m.infos.fingerprint(space, key)}
		if row, err := decodeRow(it.Value()); err == nil { // a row in parts has to be read when it is needed
			r.info = infoOf(space, hash, len(key), &row).pack()
		}
		w.rows = append(w.rows, r)
	}
	w.next = nil
	return it.Error() == nil
}

// add adds the rows that were read, unless they have changed since. It returns whether the walk goes on.
func (w *infoWalk) add() bool {
	m, infos := w.m, &w.m.infos
	m.applying.Lock()
	defer m.applying.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed || infos.clears != w.clears {
		return false
	}
	for _, r := range w.rows {
		if _, noted := infos.shard(r.print).get(r.print); noted || m.buffered(r.space, r.hash, r.key) != nil {
			continue
		}
		if m.engineWrites.Load() != w.writes { // its deletion may have passed through the buffers
			r.info = packedInfo{}
		}
		infos.put(r.print, r.info)
	}
	infos.complete = w.next == nil && !infos.overfull
	return w.next != nil && !infos.overfull
}
