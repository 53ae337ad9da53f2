package cache

import (
	"encoding/binary"
	"math"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// Only the leader evicts, so followers tell it which keys they have read. Their samples are a sequence of:
//
//	id 8 | space 4 | UsageRecord.Slot 2 | number of reads 1
const readSize = 8 + 4 + 2 + 1

// readsMax is how many keys each shard samples between two calls of TakeReads. A hot key takes only one place.
const readsMax = 128

// sampledReads has the samples of one shard.
type sampledReads struct {
	encoded []byte
	ends    IDTable[int] // of the sample of each id
}

// SampleRead notes a read that no other node sees, if sampling is on and the eviction of the key depends on its uses.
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

// CountReads counts the samples of another node as uses. It loads no rows. A search forgets the record of a key that
// turns out to be gone.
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
