package fsm

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/store"
)

// DBStats holds the number of keys in a logical database, including expired ones that are not deleted yet.
type DBStats struct {
	Keys, Expires int64
	FieldsExpire  int64 // hashes with fields that expire
	// AverageTTL is in milliseconds, of a sample of the cached keys that expire; 0 if the sample has none.
	AverageTTL int64
}

// Stats are statistics of a machine since it was opened.
type Stats struct {
	DB          [Databases]DBStats
	ExpiredKeys uint64 // deleted after their expiry time
	// ExpiredFields counts the hash fields deleted after their expiry time.
	ExpiredFields uint64
	EvictedKeys   uint64 // evicted because the data set or a database exceeded its limit
	KeyHits       uint64 // reads of existing keys
	KeyMisses     uint64 // reads of missing keys
	Sessions      int64  // see Txn.Sessions
	Memory        Memory

	CacheKeys, CacheBytes, CacheCapacity int64 // cached rows
	CacheHits, CacheMisses               uint64

	DiskBytes           int64 // tables and manifests
	MemTableBytes       int64
	BlockCacheBytes     int64
	Flushes             int64
	Compactions         int64
	CompactionDebtBytes int64
	ReadAmp             int64 // tables that a lookup may have to search, without bloom filters

	Use   [Databases]databaseUse
	Reads store.DiskReads
}

// databaseUse holds the size and the limit of a database, and its part of the counters of Stats.
type databaseUse struct {
	Bytes                 int64 // without hidden rows
	MaxMemory             int64
	Policy                Policy // its own, or the inherited one
	Hits, Misses, Evicted uint64
	// InUse is false for an empty database without settings and counts, which reports leave out.
	InUse bool
}

// counters are the statistics that transactions add to.
type counters struct {
	databases              [keyspace.AllDatabases]databaseCounters
	expired, expiredFields atomic.Uint64
	evictedBytes, swept    atomic.Int64
	sweepBacklog           atomic.Bool // see memoryDetails
}

// expiryCounts counts the expired keys and fields that a unit has deleted. A rollback restores them, so they are
// reported only when the unit ends.
type expiryCounts struct{ keys, fields uint64 }

// report moves the counts to the statistics of the machine.
func (c *expiryCounts) report(to *counters) {
	if *c != (expiryCounts{}) {
		to.expired.Add(c.keys)
		to.expiredFields.Add(c.fields)
		*c = expiryCounts{}
	}
}

type databaseCounters struct {
	hits, misses, evicted atomic.Uint64
	evictedBytes          atomic.Int64
}

func useOf(ks *keyspace.State, db int, c *databaseCounters) databaseUse {
	use := databaseUse{
		Bytes:     ks.BytesOf(db),
		MaxMemory: ks.MaxMemoryOf(db),
		Hits:      c.hits.Load(),
		Misses:    c.misses.Load(),
		Evicted:   c.evicted.Load(),
	}
	use.InUse = use != databaseUse{} || ks.Settings.Limits.Of(db).HasPolicy
	use.Policy = ks.PolicyOf(db)
	return use
}

// Stats returns the current statistics. Those of a closed machine are zero.
func (m *Machine) Stats() Stats {
	p := m.store.Metrics()
	if p == nil {
		return Stats{}
	}
	c, rows := &m.env.counters, m.store.Cache().Stats()
	st := Stats{
		ExpiredKeys:         c.expired.Load(),
		ExpiredFields:       c.expiredFields.Load(),
		Memory:              m.Memory(),
		CacheKeys:           rows.Keys,
		CacheBytes:          rows.Bytes,
		CacheCapacity:       rows.Capacity,
		CacheHits:           rows.Hits,
		CacheMisses:         rows.Misses,
		DiskBytes:           int64(p.DiskSpaceUsage()),
		MemTableBytes:       int64(p.MemTable.Size),
		BlockCacheBytes:     p.BlockCache.Size,
		Flushes:             p.Flush.Count,
		Compactions:         p.Compact.Count,
		CompactionDebtBytes: int64(p.Compact.EstimatedDebt),
		ReadAmp:             int64(p.ReadAmp()),
	}
	st.Reads = m.store.DiskReads()
	state := m.store.RLock()
	defer m.store.RUnlock()
	for i := range st.DB {
		st.DB[i].Keys, st.DB[i].Expires = state.Keyspace.Visible(i)
		st.DB[i].FieldsExpire = state.Keyspace.DBs[i].Timed
	}
	for db := range Databases { // lookups of users and scripts are not keyspace hits
		use := useOf(&state.Keyspace, db, &c.databases[db])
		st.KeyHits += use.Hits
		st.KeyMisses += use.Misses
		st.EvictedKeys += use.Evicted
		st.Use[db] = use
	}
	st.Sessions = state.Keyspace.DBs[SessionDB].Keys
	m.ttls.fill(&st, m.store.Cache(), state)
	return st
}

// ttlEstimate keeps the last sample of the TTLs, which costs more than all other statistics together.
type ttlEstimate struct {
	mu       sync.Mutex
	until    int64           // the log time at which the sample is outdated
	expiring [Databases]bool // the databases that had keys with a TTL
	sample   [Databases]DBStats
}

// ttlSampleLife is in milliseconds. Redis updates its estimate as often.
const ttlSampleLife = 100

// fill sets AverageTTL. The caller holds the state's lock.
func (e *ttlEstimate) fill(st *Stats, c *cache.Cache, state *store.State) {
	var expiring [Databases]bool
	for db := range expiring {
		expiring[db] = st.DB[db].Expires > 0
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	isExact := st.CacheKeys <= ttlSample && expiring != [Databases]bool{}
	if isExact || state.Time >= e.until || expiring != e.expiring {
		e.until, e.expiring = state.Time+ttlSampleLife, expiring
		clear(e.sample[:])
		sampleTTLs(&e.sample, c, state)
	}
	for db := range st.DB {
		st.DB[db].AverageTTL = e.sample[db].AverageTTL
	}
}

// ttlSample is how many cached rows are sampled for the average TTLs.
const ttlSample = 2048

// sampleTTLs estimates AverageTTL. The cache is in the order of hashes, so its first rows are as good as random ones.
// The caller holds the lock.
func sampleTTLs(dbs *[Databases]DBStats, c *cache.Cache, state *store.State) {
	var sums, counts [Databases]float64
	rows := 0
	for space, at := range c.Expiries {
		rows++
		if rows > ttlSample {
			break
		}
		if db := state.Keyspace.NumberOf(space); db >= 0 && at > state.Time {
			sums[db] += float64(at - state.Time)
			counts[db]++
		}
	}
	for db, count := range counts {
		if count > 0 {
			dbs[db].AverageTTL = int64(min(sums[db]/count, math.MaxInt64/2))
		}
	}
}

// Add adds the counters of a machine that this one has replaced.
func (st *Stats) Add(before *Stats) {
	st.ExpiredKeys += before.ExpiredKeys
	st.ExpiredFields += before.ExpiredFields
	st.EvictedKeys += before.EvictedKeys
	st.KeyHits += before.KeyHits
	st.KeyMisses += before.KeyMisses
	st.CacheHits += before.CacheHits
	st.CacheMisses += before.CacheMisses
	st.Flushes += before.Flushes
	st.Compactions += before.Compactions
	st.Reads.Lookups += before.Reads.Lookups
	st.Reads.Slow += before.Reads.Slow
	st.Reads.SlowNanos += before.Reads.SlowNanos
	for db := range st.Use {
		use, earlier := &st.Use[db], &before.Use[db]
		use.Hits += earlier.Hits
		use.Misses += earlier.Misses
		use.Evicted += earlier.Evicted
	}
}

// EngineMetrics returns the Pebble metrics, or nil if the machine is closed.
func (m *Machine) EngineMetrics() *pebble.Metrics { return m.store.Metrics() }

// hashesKept is the number of recent entries whose state hashes are kept. It covers several seconds at peak throughput,
// which is more than healthy replicas lag behind each other.
const hashesKept = 1 << 15

// hashRing remembers the hashes of the state after the latest entries.
type hashRing struct {
	mu sync.Mutex
	at [hashesKept]stateHash
}

type stateHash struct{ index, hash uint64 }

func (r *hashRing) record(index, hash uint64) {
	r.mu.Lock()
	r.at[index%hashesKept] = stateHash{index, hash}
	r.mu.Unlock()
}

func (r *hashRing) find(index uint64) (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.at[index%hashesKept]
	return s.hash, s.index == index && index != 0
}

// Hash returns the hash of the logical state right after an entry. It covers keys, values, expiry times, versions and
// log time, and from cluster version 2 on also Meta and the numbers of spaces. It is the same on all replicas. ok is
// false if the entry was not applied yet, or too long ago.
func (m *Machine) Hash(index uint64) (hash uint64, ok bool) { return m.hashes.find(index) }
