package cache

import (
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// usageHistory keeps the usage of the keys of one shard that are not in the cache, so that eviction tells hot keys from
// cold ones at any ratio of data to cache. A key is in the cache or here, never in both. Only keys that the policy may
// evict are recorded, and a full bucket forgets one: see usage.dispensability. The lock of the shard guards the
// history.
type usageHistory struct {
	buckets [][]UsageRecord // nil until the first record
}

// UsageRecord is the usage of a key, with enough of its position to find its row without knowing its name.
type UsageRecord struct {
	ID        uint64 // see ID
	lastUse   uint32
	Slot      uint16 // of Redis Cluster, and expiresBit
	frequency uint8
	Space     uint8 // its lowest bits
}

const (
	expiresBit = 1 << layout.SlotBits
	// A bucket has up to bucketRecords records. With its header, it then takes bucketBytes.
	bucketRecords = 32
	bucketBytes   = 16*bucketRecords + 24
)

// recordOf returns the record of an entry without the hash slot, whose computation would read the whole key.
func recordOf(e *Entry) UsageRecord {
	r := UsageRecord{ID: ID(e.Space, e.Hash), lastUse: e.lastUse, frequency: e.frequency, Space: uint8(e.Space)}
	if e.Row.ExpireAt != 0 {
		r.Slot = expiresBit
	}
	return r
}

// bucketOf returns which of n buckets has an id. The lower half of the id selects the shard and the place in its table.
func bucketOf(id uint64, n int) int { return int(id >> 32 * uint64(n) >> 32) }

// find returns the record with an id, which is valid until the next change, or nil.
func (h *usageHistory) find(id uint64) *UsageRecord {
	if h.buckets == nil {
		return nil
	}
	bucket := h.buckets[bucketOf(id, len(h.buckets))]
	for i := range bucket {
		if bucket[i].ID == id {
			return &bucket[i]
		}
	}
	return nil
}

// take removes the record with an id and returns it.
func (h *usageHistory) take(id uint64) (r UsageRecord, found bool) {
	at := h.find(id)
	if at == nil {
		return r, false
	}
	bucket := &h.buckets[bucketOf(id, len(h.buckets))]
	last := len(*bucket) - 1
	r, *at = *at, (*bucket)[last]
	*bucket = (*bucket)[:last]
	return r, true
}

// add adds a record whose id the history does not have. The first call allocates the given number of buckets.
func (h *usageHistory) add(r UsageRecord, buckets int, u *usage) {
	if h.buckets == nil {
		h.buckets = make([][]UsageRecord, buckets)
	}
	bucket := &h.buckets[bucketOf(r.ID, len(h.buckets))]
	if len(*bucket) < bucketRecords {
		*bucket = append(*bucket, r)
		return
	}
	var victim *UsageRecord
	highest := u.dispensability(&r)
	for i := range *bucket {
		if c := u.dispensability(&(*bucket)[i]); c >= highest {
			victim, highest = &(*bucket)[i], c
		}
	}
	if victim != nil {
		*victim = r
	}
}

// remember records the usage of an entry that leaves the cache though its key remains.
func (c *Cache) remember(s *shard, e *Entry) {
	if e.lastUse == 0 || !c.usage.policy(e.Space).MayEvict(e.Space, &e.Row) {
		return
	}
	r := recordOf(e)
	r.Slot |= layout.Slot(e.Key)
	s.history.add(r, c.buckets, &c.usage)
}

// Forget removes the record with an id.
func (c *Cache) Forget(id uint64) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.take(id)
}

// Known returns what the cache or the history knows of the key with an id. A cached key may have no lastUse.
func (c *Cache) Known(id uint64) (r UsageRecord, found bool) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries.Get(id); e != nil {
		return recordOf(e), true
	}
	if at := s.history.find(id); at != nil {
		return *at, true
	}
	return r, false
}

// A stratum is one bucket of a shard's history together with the same part of the shard's table. Hashes choose both, so
// the keys of a stratum are a uniform sample of all that are known, whatever their databases, slots and expiry times.

// Strata returns the number of strata in all shards.
func (c *Cache) Strata() int { return shardCount * c.buckets }

// strataAtOnce is how many strata are visited at most under one lock. In a small data set, nearly all are empty.
const strataAtOnce = 64

// AppendStrata visits strata, beginning with number from, until it finds keys that a policy may evict, and appends
// their records. It may give up earlier. It returns how many strata it has visited.
func (c *Cache) AppendStrata(dst []UsageRecord, from int, p keyspace.Policy) (records []UsageRecord, visited int) {
	s := &c.shards[from/c.buckets]
	s.mu.Lock()
	defer s.mu.Unlock()
	slots, before := s.entries.slots, len(dst)
	for i := from % c.buckets; i < c.buckets && len(dst) == before && visited < strataAtOnce; i++ {
		visited++
		for _, slot := range slots[i*len(slots)/c.buckets : (i+1)*len(slots)/c.buckets] {
			if e := slot.value; e != nil && c.usage.policy(e.Space) == p && p.MayEvict(e.Space, &e.Row) {
				r := recordOf(e)
				r.Slot |= layout.Slot(e.Key)
				dst = append(dst, r)
			}
		}
		if s.history.buckets == nil {
			continue
		}
		for _, r := range s.history.buckets[i] {
			if !p.Volatile() || r.Slot&expiresBit != 0 {
				dst = append(dst, r)
			}
		}
	}
	return dst, visited
}
