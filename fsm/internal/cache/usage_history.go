package cache

import (
	"encoding/binary"
	"math"
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// usageHistory retains access statistics for a shard's uncached keys, so that eviction can tell hot keys from cold ones
// however small the cache is. A key is tracked either here or in the cache, never in both, and only evictable keys are
// recorded. The shard's lock protects the history.
//
// Space permitting, a record also stores the key name, which saves a Pebble seek when the key is evicted. A full bucket
// drops names first, and then records: see usage.dispensability.
type usageHistory struct {
	buckets []bucket // nil until the first record
}

// A bucket is a sequence of stored records.
type bucket []byte

// A storedRecord is a UsageRecord in a bucket, and is valid until that changes. The name may be left out.
//
//	ID 8 | lastUse 4 | Slot 2 | frequency 1 | Space 1 | length of the name 1 | name
type storedRecord []byte

func (s storedRecord) id() uint64   { return binary.LittleEndian.Uint64(s) }
func (s storedRecord) name() []byte { return s[recordBytes:] }

func (s storedRecord) decode() UsageRecord {
	return UsageRecord{s.id(), binary.LittleEndian.Uint32(s[8:]), binary.LittleEndian.Uint16(s[12:]), s[14], s[15]}
}

// encode overwrites everything but the name.
func (s storedRecord) encode(r UsageRecord) {
	binary.LittleEndian.PutUint64(s, r.ID)
	binary.LittleEndian.PutUint32(s[8:], r.lastUse)
	binary.LittleEndian.PutUint16(s[12:], r.Slot)
	s[14] = r.frequency
	s[15] = r.Space
}

func (b bucket) all(yield func(storedRecord) bool) {
	for len(b) > 0 {
		size := recordBytes + int(b[recordBytes-1])
		if !yield(storedRecord(b[:size])) {
			return
		}
		b = b[size:]
	}
}

// cut removes a subslice of the bucket.
func (b *bucket) cut(part []byte) {
	start := cap(*b) - cap(part)
	*b = slices.Delete(*b, start, start+len(part))
}

// dropName removes the name of the newest record that has one, since older ones are evicted sooner. It returns false if
// there are no names.
func (b *bucket) dropName() bool {
	var newest storedRecord
	for s := range b.all {
		if len(s.name()) > 0 {
			newest = s
		}
	}
	if newest != nil {
		newest[recordBytes-1] = 0
		b.cut(newest.name())
	}
	return newest != nil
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
	recordBytes = 17              // without the name
	// A bucket has up to bucketLength bytes, and grows by bucketStep. With its slice header, it then takes bucketBytes.
	bucketLength, bucketStep = 1024, 64
	bucketBytes              = bucketLength + 24
)

// recordOf returns the record of a row without Slot, whose computation would read the whole key.
func recordOf(h *header) UsageRecord {
	return UsageRecord{ID: h.id, lastUse: h.lastUse, frequency: h.frequency, Space: uint8(h.space)}
}

// slotOf returns UsageRecord.Slot for a key.
func (p *policies) slotOf(space uint32, key []byte, row *datatype.Row) uint16 {
	slot := slots.Of(key)
	if row.ExpireAt != 0 {
		slot |= expiresBit
	}
	if p.isPrefixed(space, key) {
		slot |= prefixedBit
	}
	return slot
}

// bucketOf maps an ID to one of n buckets by its upper half. The lower half selects the shard and table slot.
func bucketOf(id uint64, n int) int { return int(id >> 32 * uint64(n) >> 32) }

// find returns the record with an id, or nil.
func (h *usageHistory) find(id uint64) storedRecord {
	if h.buckets == nil {
		return nil
	}
	for s := range h.buckets[bucketOf(id, len(h.buckets))].all {
		if s.id() == id {
			return s
		}
	}
	return nil
}

// take removes the record with an id and returns it, or the zero value.
func (h *usageHistory) take(id uint64) (r UsageRecord) {
	if s := h.find(id); s != nil {
		r = s.decode()
		h.buckets[bucketOf(id, len(h.buckets))].cut(s)
	}
	return r
}

// add inserts a record whose ID is not yet in the bucket. If the bucket is full, it evicts and returns a record.
func (b *bucket) add(r UsageRecord, name []byte, u *usage) (dropped UsageRecord, full bool) {
	if len(name) > min(math.MaxUint8, bucketLength-len(*b)-recordBytes) {
		name = nil
	}
	for len(*b)+recordBytes > bucketLength {
		if !b.dropName() {
			return b.displace(r, u), true
		}
	}
	start, end := len(*b), len(*b)+recordBytes+len(name)
	if end > cap(*b) { // append would double the capacity
		*b = append(make(bucket, 0, (end+bucketStep-1)/bucketStep*bucketStep), *b...)
	}
	*b = (*b)[:end]
	s := storedRecord((*b)[start:])
	s.encode(r)
	s[recordBytes-1] = byte(copy(s.name(), name))
	return dropped, false
}

// displace replaces the most dispensable record with r and returns the dropped record, which may be r itself.
func (b bucket) displace(r UsageRecord, u *usage) UsageRecord {
	var victim storedRecord
	dropped, highest := r, u.dispensability(&r)
	for s := range b.all {
		other := s.decode()
		if d := u.dispensability(&other); d >= highest {
			victim = s
			dropped, highest = other, d
		}
	}
	if victim != nil {
		victim.encode(r)
	}
	return dropped
}

// remember records the usage of a row that leaves the cache though its key remains.
func (c *Cache) remember(s *shard, h *header, key []byte, row *datatype.Row) {
	if c.usage.policy(h.space).MayEvict(h.space, row) {
		r := recordOf(h)
		r.Slot = c.usage.policies.Load().slotOf(h.space, key, row)
		c.addRecord(s, r, key)
	}
}

// addRecord adds a record to the history, unless its key was never used. name may be nil.
func (c *Cache) addRecord(s *shard, r UsageRecord, name []byte) {
	dropped, lost := r, true
	if r.lastUse != 0 {
		if s.history.buckets == nil {
			s.history.buckets = make([]bucket, c.buckets)
		}
		i := bucketOf(r.ID, c.buckets)
		dropped, lost = s.history.buckets[i].add(r, name, &c.usage)
		s.lacking.reset(i)
	}
	if lost {
		c.losses.Add(1)
	}
	if dropped.Slot&prefixedBit != 0 {
		c.KnowsPrefixed.Store(false)
	}
}

// Losses returns a counter that increases whenever an evictable key may have become untracked by both the cache and the
// history. It is 0 if that has never happened.
func (c *Cache) Losses() uint64 { return c.losses.Load() }

// changeUsage calls change to update a key's lastUse and frequency in the cache or the history. It returns false if the
// key is in neither.
func (s *shard) changeUsage(id uint64, space uint32, change func(*header)) bool {
	if row := s.rows.get(id); row.exists() {
		change(row.header)
		return true
	}
	stored := s.history.find(id)
	if stored == nil {
		return false
	}
	r := stored.decode()
	h := header{space: space, lastUse: r.lastUse, frequency: r.frequency}
	change(&h)
	r.lastUse, r.frequency = h.lastUse, h.frequency
	stored.encode(r)
	return true
}

// Forget removes the record with an ID.
func (c *Cache) Forget(id uint64) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.take(id)
}

// Known returns the usage record for id from the cache or the history. A cached key may have no lastUse.
func (c *Cache) Known(id uint64) (r UsageRecord, found bool) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if row := s.rows.get(id); row.exists() {
		return recordOf(row.header), true
	}
	if stored := s.history.find(id); stored != nil {
		return stored.decode(), true
	}
	return r, false
}
