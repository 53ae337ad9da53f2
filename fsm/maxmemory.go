package fsm

import (
	"sync/atomic"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/eviction"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// DataBytes returns the size of the data set: see layout.DataBytes.
func (tx *Txn) DataBytes() int64 { return tx.ks.Bytes() }

// DataSize returns how much the row of a key contributes to the size of the data set.
func (tx *Txn) DataSize(key []byte, row *Row) int64 {
	return layout.DataBytes(row, tx.space(), len(key))
}

// Evict deletes a key of the current database, unless it was written after version. It returns false if the
// data set is within its limit already.
func (tx *Txn) Evict(key []byte, version uint64) (more bool) {
	limit := tx.ks.Settings.Limit.OrDefault()
	if tx.failed() || limit.MaxMemory == 0 || tx.ks.Bytes() <= limit.MaxMemory {
		return false
	}
	if tx.isFrozen(tx.db, key) {
		return true
	}
	tx.beginChore()
	row := tx.Peek(key)
	if row != nil && row.Version == version {
		var before layout.RowInfo
		tx.runAs(modeOverride, func() { before = tx.putRow(key, Row{}) })
		tx.env.counters.evicted.Add(1)
		tx.env.counters.evictedBytes.Add(before.Bytes)
		tx.Notify(EventEvicted, "evicted", key)
	}
	return true
}

// Memory has what a node needs to decide whether a write must wait for evictions.
type Memory struct {
	Limit
	Set       bool  // a limit was set explicitly
	DataBytes int64 // size of the data set
	Evictable bool  // there are keys that the policy may evict
	Evicted   int64 // bytes that were evicted since the start
	Swept     int64 // keys and fields that sweeps have deleted since the start, and the equivalent of garbage

	// Internal is not part of the API. HiddenBytes is the part of DataBytes whose slots are not served.
	Internal struct{ HiddenBytes int64 } `json:"-"`
}

// Over reports whether the data set exceeds its limit.
func (m Memory) Over() bool { return m.MaxMemory > 0 && m.DataBytes > m.MaxMemory }

// memoryGauge has the size and the settings of the published state, so that they can be read without a lock.
type memoryGauge struct {
	size     atomic.Pointer[dataSize]
	peak     atomic.Int64 // see PeakDataBytes
	settings atomic.Pointer[Settings]
}

// dataSize is published as a whole, because a mix of two states could look full although neither is.
type dataSize struct {
	bytes     int64
	hidden    int64
	evictable bool
}

// Memory returns the current values. There is no limit while the cluster follows a server.
func (m *Machine) Memory() Memory {
	settings := m.memory.settings.Load()
	limit, effective := settings.Limit, settings.Limit.OrDefault()
	if settings.Following.Active {
		effective.MaxMemory = 0
	}
	size := m.memory.size.Load()
	memory := Memory{
		Limit:     effective,
		Set:       limit != (Limit{}),
		DataBytes: size.bytes,
		Evictable: size.evictable,
		Evicted:   m.env.counters.evictedBytes.Load(),
		Swept:     m.env.counters.swept.Load(),
	}
	memory.Internal.HiddenBytes = size.hidden
	return memory
}

// PeakDataBytes returns the largest size of the data set since its last call, or 0 if nothing was applied
// since.
func (m *Machine) PeakDataBytes() int64 { return m.memory.peak.Swap(0) }

// update takes the values of a state that is being published. It passes a changed limit on to the cache.
func (g *memoryGauge) update(ks *keyspace.State, c *cache.Cache) {
	size := dataSize{bytes: ks.Bytes(), hidden: ks.Hidden.Bytes, evictable: ks.Evictable()}
	if old := g.size.Load(); old == nil || *old != size {
		g.size.Store(new(size))
	}
	if size.bytes > g.peak.Load() {
		g.peak.Store(size.bytes)
	}
	if old := g.settings.Load(); old == nil || *old != ks.Settings {
		g.settings.Store(new(ks.Settings))
		c.SetLimit(ks.Settings.Limit.OrDefault())
	}
}

// OverMemoryLimit reports whether the data set exceeds its limit so far that a script must not make it grow:
// evictions are too slow, or there is nothing to evict.
func (tx *Txn) OverMemoryLimit() bool { return tx.ks.FarOverLimit() }

// EvictionCandidates chooses keys by the eviction policy until they have size bytes together, but not more
// than limit keys, and fewer if their names are long. There may be none. r is a random number.
func (m *Machine) EvictionCandidates(
	cursor *EvictionCursor, r uint64, size int64, limit int,
) (picked []EvictionCandidate, err error) {
	if err := m.store.Enter(); err != nil {
		return nil, err
	}
	defer m.store.Leave()
	if m.Memory().Policy == NoEviction {
		return nil, nil
	}
	return eviction.Choose(eviction.Source{Store: m.store, Bounds: &m.env.expiry}, cursor, r, size, limit)
}
