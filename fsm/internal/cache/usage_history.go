package cache

import (
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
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
	Slot      uint16 // of Redis Cluster, with expiresBit and prefixedBit
	frequency uint8
	Space     uint8 // its lowest bits
}

const (
	expiresBit  = 1 << layout.SlotBits
	prefixedBit = expiresBit << 1 // see Prefixed
	// A bucket has up to bucketRecords records. With its header, it then takes bucketBytes.
	bucketRecords = 32
	bucketBytes   = 16*bucketRecords + 24
)

// recordOf returns the record of an entry without Slot, whose computation would read the whole key.
func recordOf(e *Entry) UsageRecord {
	return UsageRecord{ID: ID(e.Space, e.Hash), lastUse: e.lastUse, frequency: e.frequency, Space: uint8(e.Space)}
}

// slotOf returns UsageRecord.Slot for a key.
func (p *policies) slotOf(space uint32, key []byte, row *datatype.Row) uint16 {
	slot := layout.Slot(key)
	if row.ExpireAt != 0 {
		slot |= expiresBit
	}
	if p.isPrefixed(space, key) {
		slot |= prefixedBit
	}
	return slot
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

// add adds a record whose id the history does not have. The first call allocates the given number of buckets. It
// returns the record that a full bucket has dropped.
func (h *usageHistory) add(r UsageRecord, buckets int, u *usage) (dropped UsageRecord) {
	if h.buckets == nil {
		h.buckets = make([][]UsageRecord, buckets)
	}
	bucket := &h.buckets[bucketOf(r.ID, len(h.buckets))]
	if len(*bucket) < bucketRecords {
		*bucket = append(*bucket, r)
		return dropped
	}
	var victim *UsageRecord
	highest := u.dispensability(&r)
	for i := range *bucket {
		if c := u.dispensability(&(*bucket)[i]); c >= highest {
			victim, highest = &(*bucket)[i], c
		}
	}
	if victim != nil {
		*victim, r = r, *victim
	}
	return r
}

// remember records the usage of an entry that leaves the cache though its key remains.
func (c *Cache) remember(s *shard, e *Entry) {
	if c.usage.policy(e.Space).MayEvict(e.Space, &e.Row) {
		r := recordOf(e)
		r.Slot = c.usage.policies.Load().slotOf(e.Space, e.Key, &e.Row)
		c.addRecord(s, r)
	}
}

// addRecord adds a record to the history, unless its key was never used.
func (c *Cache) addRecord(s *shard, r UsageRecord) {
	dropped := r
	if r.lastUse != 0 {
		dropped = s.history.add(r, c.buckets, &c.usage)
		s.lacking.reset(bucketOf(r.ID, c.buckets))
	}
	if dropped.Slot&prefixedBit != 0 {
		c.KnowsPrefixed.Store(false)
	}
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
