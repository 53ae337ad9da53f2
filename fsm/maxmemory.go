package fsm

import "sync/atomic"

// Policy determines which keys are evicted when the data set exceeds its limit.
type Policy uint8

// Redis's policies. The numbers are part of the stored format.
const (
	NoEviction Policy = iota
	AllKeysLRU
	AllKeysLFU
	AllKeysRandom
	VolatileLRU
	VolatileLFU
	VolatileRandom
	VolatileTTL
	policies
)

var policyNames = [policies]string{"noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random",
	"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"}

// String returns Redis's name of the policy.
func (p Policy) String() string { return policyNames[min(p, policies-1)] }

// ParsePolicy returns the policy with a name.
func ParsePolicy(name string) (Policy, bool) {
	for p, n := range policyNames {
		if n == name {
			return Policy(p), true
		}
	}
	return 0, false
}

// Volatile reports whether only keys with an expiry time are evicted.
func (p Policy) Volatile() bool { return p >= VolatileLRU }

// LFU reports whether the least frequently used keys are evicted.
func (p Policy) LFU() bool { return p == AllKeysLFU || p == VolatileLFU }

// Limit limits the size of the data set. It is part of the Settings.
type Limit struct {
	MaxMemory int64 // bytes; 0: no limit
	Policy    Policy
	Samples   int64 // keys compared for each eviction
	LogFactor int64 // how slowly the LFU counter grows
	DecayTime int64 // minutes in which the LFU counter loses one; 0: it never does
}

// DefaultLimit has Redis's defaults.
var DefaultLimit = Limit{Samples: 5, LogFactor: 10, DecayTime: 1}

// Valid reports whether the values are in range.
func (l Limit) Valid() bool {
	return l.MaxMemory >= 0 && l.Policy < policies && l.Samples > 0 && l.LogFactor >= 0 && l.DecayTime >= 0
}

// OrDefault returns the effective limit: the default if none was ever set.
func (l Limit) OrDefault() Limit {
	if l == (Limit{}) {
		return DefaultLimit
	}
	return l
}

// bytes returns the size of the data set: see Row.bytes.
func (ks *keyspace) bytes() (n int64) {
	for i := range ks.dbs {
		n += ks.dbs[i].bytes
	}
	for _, d := range ks.stagedDBs() {
		n += d.bytes
	}
	return n
}

// evictable reports whether there are keys that the policy may evict.
func (ks *keyspace) evictable() bool {
	policy := ks.settings.Limit.OrDefault().Policy
	for i := range Databases {
		if keys, expires := ks.dbs[i].visible(); policy != NoEviction && (expires > 0 || keys > 0 && !policy.Volatile()) {
			return true
		}
	}
	return false
}

// DataBytes returns the size of the data set: see Row.bytes.
func (tx *Txn) DataBytes() int64 { return tx.ks.bytes() }

// DataSize returns how much the row of a key contributes to the size of the data set.
func (tx *Txn) DataSize(key []byte, row *Row) int64 { return row.bytes(tx.space(), len(key)) }

// Evict deletes a key of the current database, unless it was written after version. It returns false if the
// data set is within its limit already.
func (tx *Txn) Evict(key []byte, version uint64) (more bool) {
	limit := tx.ks.settings.Limit.OrDefault()
	if tx.err != nil || limit.MaxMemory == 0 || tx.ks.bytes() <= limit.MaxMemory {
		return false
	}
	row := tx.Peek(key)
	if row != nil && row.Version == version {
		tx.passesHold = true
		before := tx.putRow(key, Row{})
		tx.passesHold = false
		tx.m.evicted.Add(1)
		tx.m.memory.evicted.Add(before.bytes)
		tx.Notify(EventEvicted, "evicted", key)
	}
	return true
}

// Memory is what decides whether a write has to wait for evictions.
type Memory struct {
	Limit
	Set       bool  // a limit was set explicitly
	DataBytes int64 // size of the data set
	Evictable bool  // there are keys that the policy may evict
	Evicted   int64 // bytes that were evicted since the start
}

// Over reports whether the data set exceeds its limit.
func (m Memory) Over() bool { return m.MaxMemory > 0 && m.DataBytes > m.MaxMemory }

// memoryFigures lets Memory answer without a lock.
type memoryFigures struct {
	bytes     atomic.Int64
	peak      atomic.Int64 // see PeakDataBytes
	evictable atomic.Bool
	evicted   atomic.Int64
	settings  atomic.Pointer[Settings]
}

// Memory returns the present values. There is no limit while the cluster follows a server.
func (m *Machine) Memory() Memory {
	settings := m.memory.settings.Load()
	limit, effective := settings.Limit, settings.Limit.OrDefault()
	if settings.Following.Active {
		effective.MaxMemory = 0
	}
	return Memory{effective, limit != (Limit{}), m.memory.bytes.Load(), m.memory.evictable.Load(), m.memory.evicted.Load()}
}

// PeakDataBytes returns the largest size of the data set since its last call, or 0 if nothing was applied
// since.
func (m *Machine) PeakDataBytes() int64 { return m.memory.peak.Swap(0) }

// updateMemory is called when another state is published.
func (m *Machine) updateMemory() {
	bytes := m.ks.bytes()
	m.memory.bytes.Store(bytes)
	if bytes > m.memory.peak.Load() {
		m.memory.peak.Store(bytes)
	}
	m.memory.evictable.Store(m.ks.evictable())
	if old := m.memory.settings.Load(); old == nil || *old != m.ks.settings {
		settings := m.ks.settings
		m.memory.settings.Store(&settings)
		m.cache.usage.configure(settings.Limit.OrDefault())
	}
}

// OverMemoryLimit reports whether the data set exceeds its limit so far that a script must not make it grow:
// evictions are too slow, or there is nothing to evict.
func (tx *Txn) OverMemoryLimit() bool {
	limit := tx.ks.settings.Limit
	if limit.MaxMemory == 0 || tx.ks.settings.Following.Active {
		return false
	}
	size := tx.ks.bytes()
	return size > limit.MaxMemory && (!tx.ks.evictable() || size-limit.MaxMemory > limit.MaxMemory/8)
}
