package fsm

import (
	"sync/atomic"

	"redoubt/fsm/internal/eviction"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
)

// DataBytes returns the size of the data set: see layout.DataBytes.
func (tx *Txn) DataBytes() int64 { return tx.ks.Bytes() }

// DataSize returns how much the row of a key contributes to the size of the data set.
func (tx *Txn) DataSize(key []byte, row *Row) int64 {
	return layout.DataBytes(row, tx.space(), len(key))
}

// Evict deletes a key of the current database, unless it was written after version. From cluster version 5 on, 0
// matches any version. It returns false if the database and the data set are within their limits already, or if the
// request has spent its allowance.
func (tx *Txn) Evict(key []byte, version uint64) (more bool) {
	if tx.failed() || tx.ks.ExcessOf(tx.db) == 0 && tx.ks.SharedExcess() == 0 {
		return false
	}
	if tx.ks.PolicyOf(tx.db) == NoEviction && tx.Version() >= gate.DatabaseLimits {
		return false // the policy has changed since the key was chosen
	}
	if tx.isFrozen(tx.db, key) {
		return true
	}
	if !tx.mayChange() || tx.allowanceLeft() <= 0 {
		return false
	}
	tx.beginMaintenance()
	info := tx.victimInfo(key)
	if info.ExpireAt == 0 && tx.ks.PolicyOf(tx.db).Volatile() && tx.Version() >= gate.DatabaseLimits {
		return true // it was chosen under another policy
	}
	if info.Exists && (info.Version == version || version == 0 && tx.Version() >= gate.SpreadEvictedFirst) {
		tx.expectInfo(key, &info)
		tx.runAs(modeOverride, func() { tx.putRow(key, Row{}) })
		tx.env.counters.databases[tx.db].evicted.Add(1)
		tx.env.counters.databases[tx.db].evictedBytes.Add(info.Bytes)
		tx.env.counters.evictedBytes.Add(info.Bytes)
		tx.Notify(EventEvicted, "evicted", key)
	}
	return true
}

// victimInfo is like Peek, but returns only the row's info. Victims are cold, so it avoids loading the row if the info
// proves that the key is visible to clients.
func (tx *Txn) victimInfo(key []byte) (info layout.RowInfo) {
	unread := tx.Version() >= gate.UnreadVictims
	if !unread && tx.Peek(key) == nil {
		return info
	}
	space := tx.space()
	hash := layout.KeyHash(key)
	if c := tx.changes.Find(space, hash, key); c != nil {
		info = c.Info()
	} else {
		defer func(noTouch bool) { tx.rows.NoTouch = noTouch }(tx.rows.NoTouch)
		tx.rows.NoTouch = true
		tx.rows.Info(space, hash, key, &info)
	}
	switch {
	case !unread:
	case !info.System && tx.visibilityOfKey(key, info.ExpireAt, tx.dropped()) == visible:
		tx.checkKey(key, false)
		tx.AddCost(lookupCost)
	case tx.Peek(key) == nil:
		return layout.RowInfo{}
	}
	return info
}

// Memory holds the statistics that decide whether a write must wait for eviction.
type Memory struct {
	Limit
	Set       bool  // a limit was set explicitly
	DataBytes int64 // size of the data set
	Evictable bool  // there are keys that the policy may evict
	Evicted   int64 // bytes that were evicted since startup
	Swept     int64 // keys and fields that sweeps have deleted since startup, and the equivalent of garbage

	memoryDetails
}

type memoryDetails struct {
	HiddenBytes int64 // the part of DataBytes whose slots are not served
	Excess      int64 // bytes that are to be evicted for all limits together
	Expiring    int64 // keys with an expiry time
	SpreadDB    int   // the database that moves add to

	SweepBacklog bool // the last sweep reached one of its limits before it had deleted all that was due

	databases *[Databases]Memory // nil: no database has a limit or a policy
}

// LimitsDatabases reports whether any database may have its own limit.
func (d *memoryDetails) LimitsDatabases() bool { return d.databases != nil }

// Database describes a database as if it were the data set. The result is zero unless LimitsDatabases.
func (d *memoryDetails) Database(db int) Memory {
	if d.databases == nil || db < 0 || db >= Databases {
		return Memory{}
	}
	return d.databases[db]
}

// Over reports whether the data set exceeds its limit.
func (m Memory) Over() bool { return m.MaxMemory > 0 && m.DataBytes > m.MaxMemory }

// memoryGauge caches the published state's size and settings for lock-free reads.
type memoryGauge struct {
	size     atomic.Pointer[dataSize]
	peak     atomic.Int64 // see PeakDataBytes
	settings atomic.Pointer[Settings]
}

// dataSize is published as a whole, because a mix of two states could look full although neither is.
type dataSize struct {
	bytes     int64
	evictable bool
	memoryDetails
}

// Memory returns the current values. There is no limit while the cluster follows a server.
func (m *Machine) Memory() Memory {
	settings := m.memory.settings.Load()
	limit, effective := settings.Limit, settings.Limit.OrDefault()
	if settings.Following.Active {
		effective.MaxMemory = 0
	}
	size := m.memory.size.Load()
	return Memory{
		Limit:         effective,
		Set:           limit != (Limit{}),
		DataBytes:     size.bytes,
		Evictable:     size.evictable,
		Evicted:       m.env.counters.evictedBytes.Load(),
		Swept:         m.env.counters.swept.Load(),
		memoryDetails: size.memoryDetails,
	}
}

// PeakDataBytes returns the largest size of the data set since its last call, or 0 if nothing was applied
// since.
func (m *Machine) PeakDataBytes() int64 { return m.memory.peak.Swap(0) }

// sizeOf measures a state against its limits.
func sizeOf(ks *keyspace.State, c *counters) dataSize {
	size := dataSize{bytes: ks.Bytes(), evictable: ks.Evictable()}
	size.HiddenBytes = ks.Hidden.Bytes
	size.SpreadDB = ks.SpreadDB()
	for db := range ks.DBs {
		size.Expiring += ks.DBs[db].Expires
	}
	size.SweepBacklog = c.sweepBacklog.Load()
	if ks.Settings.Following.Active {
		return size
	}
	if size.evictable {
		size.Excess = ks.SharedExcess()
	}
	if ks.Settings.Limits == "" {
		return size
	}
	size.databases = new([Databases]Memory)
	for db := range Databases {
		size.Excess += ks.ExcessOf(db)
		size.databases[db] = Memory{
			Limit:     Limit{MaxMemory: ks.MaxMemoryOf(db), Policy: ks.PolicyOf(db)},
			DataBytes: ks.BytesOf(db),
			Evictable: ks.EvictableKeys(db) > 0,
			Evicted:   c.databases[db].evictedBytes.Load(),
		}
	}
	return size
}

// update refreshes the gauge from the state being published.
func (g *memoryGauge) update(ks *keyspace.State, c *counters) {
	size := sizeOf(ks, c)
	if old := g.size.Load(); old == nil || *old != size {
		g.size.Store(new(size))
	}
	if size.bytes > g.peak.Load() {
		g.peak.Store(size.bytes)
	}
	if old := g.settings.Load(); old == nil || *old != ks.Settings {
		g.settings.Store(new(ks.Settings))
	}
}

// OverMemoryLimit reports whether the data set or the current database exceeds its limit so far that a script must not
// make it grow: evictions are too slow, or there is nothing to evict.
func (tx *Txn) OverMemoryLimit() bool { return tx.ks.DataSetIsFull() || tx.ks.DatabaseIsFull(tx.db) }

// DataSetIsFull is Txn.OverMemoryLimit for the limit of the data set alone.
func (tx *Txn) DataSetIsFull() bool { return tx.ks.DataSetIsFull() }

// DatabaseIsFull is Txn.OverMemoryLimit for the limit of one database alone.
func (tx *Txn) DatabaseIsFull(db int) bool { return tx.ks.DatabaseIsFull(db) }

// Policy returns the eviction policy of the current database.
func (tx *Txn) Policy() Policy { return tx.ks.PolicyOf(tx.db) }

// HasRoomFor reports whether size more bytes of spread keys fit within the database and data set limits, after eviction
// if necessary. expiring indicates that all of the new keys have an expiry time.
func (tx *Txn) HasRoomFor(size int64, expiring bool) bool {
	return tx.ks.HasRoomFor(size, expiring)
}

// EvictionCandidates selects keys by the eviction policy until they total size bytes. It returns at most limit keys,
// fewer if their names are long, and possibly none. r is a random number.
func (m *Machine) EvictionCandidates(
	cursor *EvictionCursor, r uint64, size int64, limit int,
) (picked []EvictionCandidate, err error) {
	if err := m.store.Enter(); err != nil {
		return nil, err
	}
	defer m.store.Leave()
	return eviction.Choose(eviction.Source{Store: m.store, Bounds: &m.env.expiry}, cursor, r, size, limit)
}
