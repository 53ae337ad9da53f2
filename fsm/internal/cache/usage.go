package cache

import (
	"encoding/binary"
	"math"
	"sync/atomic"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// Each node tracks a key's last access time and a Redis-style LFU counter. Both are stored in the cached row's header,
// or in a usageHistory once the key has left the cache.

const (
	lfuInitial = 5 // of a new key, so that it is not evicted at once
	lfuMax     = 255
	// usedAgain is the counter of a key that was used more than once, if the policy is not LFU. Other keys have 0.
	usedAgain = 1
	// usedOnceAging is how many times sooner a full history forgets the keys that were used once.
	usedOnceAging = 16
	// usageTick is the usage clock's resolution in milliseconds. Redis uses one second, but a small data set can turn
	// over completely in that time.
	usageTick      = 100
	ticksPerSecond = 1000 / usageTick
	ticksPerMinute = 60 * ticksPerSecond
	// clockOrigin is the clock's initial value. An imported key's idle time may exceed this node's uptime.
	clockOrigin = 365 * 24 * 60 * ticksPerMinute
)

// usage holds the rules for counting uses. The clock is set from outside.
type usage struct {
	start     atomic.Int64  // the first time passed to SetClock
	clock     atomic.Uint32 // clockOrigin, plus the ticks since the machine was opened
	policies  atomic.Pointer[policies]
	logFactor atomic.Uint64
	decayTime atomic.Uint32 // minutes
}

// policies holds the eviction policy of each space. It is immutable.
type policies struct {
	inherited keyspace.Policy
	others    []spacePolicy
	onlyLFU   bool // no database evicts by another policy
	dbs       [keyspace.Databases]spacePolicy
	prefixes  *slots.Placement // see keyspace.State.Prefixes
}

type spacePolicy struct {
	space  uint32
	policy keyspace.Policy
}

func (u *usage) configure(ks *keyspace.State) {
	l := ks.Settings.Limit.OrDefault()
	p := &policies{inherited: l.Policy, onlyLFU: true, prefixes: ks.Prefixes()}
	for db := range keyspace.Databases {
		policy := ks.PolicyOf(db)
		p.dbs[db] = spacePolicy{space: ks.DBs[db].Space, policy: policy}
		if policy != p.inherited {
			p.others = append(p.others, p.dbs[db])
		}
		p.onlyLFU = p.onlyLFU && (policy.LFU() || policy == keyspace.NoEviction)
	}
	u.policies.Store(p)
	u.logFactor.Store(uint64(min(l.LogFactor, math.MaxInt32)))
	u.decayTime.Store(uint32(min(l.DecayTime, math.MaxInt32)))
}

func (u *usage) policy(space uint32) keyspace.Policy {
	p := u.policies.Load()
	for _, other := range p.others {
		if other.space == space {
			return other.policy
		}
	}
	return p.inherited
}

// touch records an access. The higher the LFU counter, the less likely it is to be incremented. random is the PRNG
// state.
func (u *usage) touch(h *header, random *uint64) {
	now := max(u.clock.Load(), clockOrigin+1)
	switch {
	case !u.policy(h.space).LFU(): // a change to LFU finds counters near 0, as in Redis
		h.frequency = uint8(min(h.lastUse, usedAgain))
	case h.lastUse == 0:
		h.frequency = lfuInitial
	default:
		n := u.decayed(h.frequency, h.lastUse, now)
		*random += layout.Golden
		if n < lfuMax && layout.Mix(*random)%(uint64(max(n, lfuInitial)-lfuInitial)*u.logFactor.Load()+1) == 0 {
			n++
		}
		h.frequency = n
	}
	h.lastUse = now
}

// decayed returns an LFU counter's value at now, decremented once per DecayTime of idleness.
func (u *usage) decayed(frequency uint8, lastUse, now uint32) uint8 {
	decay := u.decayTime.Load()
	if decay == 0 {
		return frequency
	}
	minutes := (now/ticksPerMinute - min(lastUse, now)/ticksPerMinute) / decay
	return frequency - uint8(min(minutes, uint32(frequency)))
}

// coldness ranks keys for LRU or LFU eviction. LFU breaks ties by evicting the least recently used key. A key's
// coldness only decreases when it is accessed.
func (u *usage) coldness(r *UsageRecord, lfu bool) int64 {
	coldness := int64(math.MaxUint32 - r.lastUse)
	if lfu {
		coldness |= int64(lfuMax-u.decayed(r.frequency, r.lastUse, u.clock.Load())) << 32
	}
	return coldness
}

// dispensability ranks the keys that a full history drops first. Under LRU, most keys are only used once. If they
// displaced the others, a partial history would protect far fewer popular keys than Redis does. The history is shared
// by databases with different policies, so all use this ranking.
func (u *usage) dispensability(r *UsageRecord) int64 {
	if u.policies.Load().onlyLFU {
		return u.coldness(r, true)
	}
	idle := int64(max(u.clock.Load(), r.lastUse)-r.lastUse) + 1
	if r.frequency < usedAgain || r.frequency == lfuInitial {
		return idle * usedOnceAging
	}
	return idle
}

// Usage holds a node's access statistics for a key.
type Usage struct {
	Idle      int64 // since the last use, in tenths of a second
	Frequency uint8 // Redis's logarithmic LFU counter
}

// UsageOf returns what the cache or its history knows about the use of a key. An unknown key counts as unused since the
// clock was first set.
func (c *Cache) UsageOf(space uint32, hash uint64) Usage {
	r, _ := c.Known(ID(space, hash))
	now := max(c.usage.clock.Load(), r.lastUse)
	if r.lastUse == 0 {
		return Usage{Idle: int64(now - clockOrigin)}
	}
	return Usage{int64(now - r.lastUse), c.usage.decayed(r.frequency, r.lastUse, now)}
}

// SetClock sets the clock by which uses are recorded, in milliseconds.
func (c *Cache) SetClock(now int64) {
	c.usage.start.CompareAndSwap(0, now)
	c.usage.clock.Store(uint32(max(now-c.usage.start.Load(), 0)/usageTick) + clockOrigin + 1)
}

// SetPolicies loads the eviction policies and access-counting parameters from ks.
func (c *Cache) SetPolicies(ks *keyspace.State) {
	before := c.usage.policies.Load().prefixes
	c.usage.configure(ks)
	outdated := ks.Prefixes() != nil && !ks.Prefixes().Equal(before)
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.lacking = nil
		if outdated { // records may lack the names by which to correct their prefixedBit
			s.history = usageHistory{}
		}
		s.mu.Unlock()
	}
	c.KnowsPrefixed.Store(false)
	if !c.Complete() { // keys without a record may have become evictable
		c.losses.Add(1)
	}
}

// Coldness orders keys for LRU or LFU: the key with the highest result is evicted first.
func (c *Cache) Coldness(r *UsageRecord, p keyspace.Policy) int64 {
	return c.usage.coldness(r, p.LFU())
}

// arrival is the usage that a migrated key had on its source shard.
type arrival struct {
	id    uint64
	space uint32
	usage Usage
}

// Inherit queues a key's usage, to be applied by the next Batch.PublishInherited. Only the writer may call it.
func (c *Cache) Inherit(space uint32, hash uint64, u Usage) {
	c.arrivals = append(c.arrivals, arrival{ID(space, hash), space, u})
}

// PublishInherited applies pending Inherit calls. It must follow Publish, which counts a row's arrival as an access.
func (b *Batch) PublishInherited() {
	c := b.cache
	if c.arrivals == nil {
		return
	}
	now := c.usage.clock.Load()
	for _, a := range c.arrivals {
		lastUse := uint32(max(int64(now)-a.usage.Idle, 1))
		b.lock(a.id).changeUsage(a.id, a.space, func(h *header) {
			h.lastUse = lastUse
			h.frequency = a.usage.Frequency
		})
	}
	c.arrivals = nil
}

// ExportUsage returns a key's usage, to be passed to another cache's Inherit. The LFU counter is exported as of the
// last access, since the receiver applies the idle-time decay.
func (c *Cache) ExportUsage(space uint32, hash uint64) Usage {
	r, _ := c.Known(ID(space, hash))
	now := max(c.usage.clock.Load(), r.lastUse)
	if r.lastUse == 0 {
		return Usage{Idle: int64(now - clockOrigin)}
	}
	return Usage{Idle: int64(now - r.lastUse), Frequency: r.frequency}
}

// Only the leader evicts, so followers tell it which keys they have read. Their samples are a sequence of:
//
//	id 8 | space 4 | UsageRecord.Slot 2 | number of reads 1
const readSize = 8 + 4 + 2 + 1

// readsMax is how many keys each shard samples between two calls of TakeReads. A hot key takes only one place.
const readsMax = 128

// sampledReads holds the samples of one shard.
type sampledReads struct {
	encoded []byte
	ends    IDTable[int] // of the sample of each id
}

// SampleRead records a local read, if sampling is enabled and the key's eviction policy depends on accesses.
func (c *Cache) SampleRead(space uint32, key []byte, row *datatype.Row) {
	if !c.sampling.Load() {
		return
	}
	if p := c.usage.policy(space); !p.MayEvict(space, row) || !ranksByUse(p) {
		return
	}
	id := ID(space, layout.KeyHash(key))
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	reads := &s.reads
	if end := reads.ends.Get(id); end != 0 {
		reads.encoded[end-1] = min(reads.encoded[end-1], math.MaxUint8-1) + 1
	} else if reads.ends.count < readsMax {
		b := binary.BigEndian.AppendUint64(reads.encoded, id)
		b = binary.BigEndian.AppendUint32(b, space)
		b = binary.BigEndian.AppendUint16(b, c.usage.policies.Load().slotOf(space, key, row))
		reads.encoded = append(b, 1)
		reads.ends.Set(id, len(reads.encoded))
	}
}

func ranksByUse(p keyspace.Policy) bool {
	return p.LFU() || p == keyspace.AllKeysLRU || p == keyspace.VolatileLRU
}

// TakeReads returns the samples since its last call, and turns sampling on or off.
func (c *Cache) TakeReads(sampling bool) (samples []byte) {
	c.sampling.Store(sampling)
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		samples = append(samples, s.reads.encoded...)
		s.reads.encoded = s.reads.encoded[:0]
		s.reads.ends.Clear()
		s.mu.Unlock()
	}
	return samples
}

// CountReads records another node's sampled reads as accesses, without loading any rows. If a key no longer exists, an
// eviction search later discards its record.
func (c *Cache) CountReads(samples []byte) {
	for b := samples; len(b) >= readSize; b = b[readSize:] {
		c.countReads(binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:]), binary.BigEndian.Uint16(b[12:]), b[14])
	}
}

func (c *Cache) countReads(id uint64, space uint32, slot uint16, reads uint8) {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	touch := func(h *header) {
		for range reads {
			c.usage.touch(h, &s.random)
		}
	}
	if !s.changeUsage(id, space, touch) && !c.Complete() {
		h := header{id: id, space: space}
		c.usage.touch(&h, &s.random) // for the write of the row, as in Offer
		touch(&h)
		r := recordOf(&h)
		r.Slot = slot
		c.addRecord(s, r, nil)
	}
}
