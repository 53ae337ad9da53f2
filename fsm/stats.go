package fsm

import (
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// DBStats has the number of keys in a logical database, including expired ones that are not deleted yet.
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
	// ExpiredFields are those of hashes that were deleted after their expiry time.
	ExpiredFields uint64
	EvictedKeys   uint64 // evicted because the data set exceeded its limit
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
}

// Stats returns the present statistics. Those of a closed machine are zero.
func (m *Machine) Stats() Stats {
	var st Stats
	if m.enter() != nil {
		return st
	}
	defer m.leave()
	m.mu.RLock()
	for i := range st.DB {
		st.DB[i].Keys, st.DB[i].Expires = m.ks.dbs[i].visible()
		st.DB[i].FieldsExpire = m.ks.dbs[i].timed
	}
	m.sampleTTLs(&st.DB)
	st.Sessions = m.ks.dbs[SessionDB].keys
	m.mu.RUnlock()
	st.ExpiredKeys, st.EvictedKeys, st.Memory = m.expired.Load(), m.evicted.Load(), m.Memory()
	st.ExpiredFields = m.expiredFields.Load()
	st.KeyMisses, st.KeyHits = m.lookups[0].Load(), m.lookups[1].Load()
	m.cache.addStats(&st)
	p := m.db.Metrics()
	st.DiskBytes = int64(p.DiskSpaceUsage())
	st.MemTableBytes = int64(p.MemTable.Size)
	st.BlockCacheBytes = p.BlockCache.Size
	st.Flushes = p.Flush.Count
	st.Compactions = p.Compact.Count
	st.CompactionDebtBytes = int64(p.Compact.EstimatedDebt)
	st.ReadAmp = int64(p.ReadAmp())
	return st
}

// ttlSample is how many cached rows are looked at for the average times to live.
const ttlSample = 2048

// sampleTTLs estimates AverageTTL. The cache is in the order of hashes, so its first rows are as good as random ones. The caller
// holds the lock.
func (m *Machine) sampleTTLs(dbs *[Databases]DBStats) {
	var sums, counts [Databases]float64
	var place cachePlace
	for rows, shards := 0, 0; rows < ttlSample && shards < cacheShards; {
		e := m.cache.next(&place)
		if e == nil {
			shards++
			continue
		}
		rows++
		if db := m.ks.numberOf(e.space); db >= 0 && e.row.Kind != Unfinished && e.row.ExpireAt > m.time {
			sums[db] += float64(e.row.ExpireAt - m.time)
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
	st.CacheHits += before.CacheHits
	st.CacheMisses += before.CacheMisses
	st.Flushes += before.Flushes
	st.Compactions += before.Compactions
}

// EngineMetrics returns the metrics of Pebble, or nil if the machine is closed.
func (m *Machine) EngineMetrics() *pebble.Metrics {
	if m.enter() != nil {
		return nil
	}
	defer m.leave()
	return m.db.Metrics()
}
