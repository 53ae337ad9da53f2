package cache

import (
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// Eviction samples keys by stratum: one bucket of a shard's usage history plus the corresponding part of its row table.
// Both are selected by hash, so a stratum is a uniform sample of the tracked keys, regardless of database, slot and
// expiry time.
//
// Evictable keys may be a handful among millions. Each visit therefore records which classes of key the stratum lacks,
// and searches for those classes skip it until it gains a key.

// Classes is a set of classes of evictable keys. Its low bits are a keyspace.DatabaseSet.
type Classes uint32

// Prefixed is the class of the spread keys in a database that also has home keys.
const Prefixed Classes = 1 << keyspace.Databases

// lacking holds the classes that each stratum of a shard is known to lack. It is nil until the first search.
type lacking []Classes

func (l lacking) reset(stratum int) {
	if l != nil {
		l[stratum] = 0
	}
}

// noteCandidate records that a cached row may have become evictable.
func (s *shard) noteCandidate(id uint64) {
	if s.lackingFor != len(s.rows.index.slots) { // the table may return to that size before the next search
		s.lacking = nil
	}
	if s.lacking != nil {
		s.lacking.reset(s.rows.index.partOf(id, len(s.lacking)))
	}
}

func (p *policies) isPrefixed(space uint32, key []byte) bool {
	return p.prefixes != nil && space == p.dbs[p.prefixes.DB].space && p.prefixes.Spreads(p.prefixes.DB, key)
}

func (p *policies) classesOfRow(c cell) (classes Classes) {
	var row datatype.Row
	c.view(&row)
	for db, d := range &p.dbs {
		if d.space == c.space && d.policy.MayEvict(c.space, &row) {
			classes = 1 << db
		}
	}
	if classes != 0 && p.isPrefixed(c.space, c.key()) {
		classes |= Prefixed
	}
	return classes
}

// classesOfRecord puts the records of a flushed database into all classes, so that any search forgets them.
func (p *policies) classesOfRecord(r *UsageRecord) (classes Classes) {
	flushed := true
	for db, d := range &p.dbs {
		if uint8(d.space) == r.Space {
			flushed = false
			if !d.policy.Volatile() || r.Slot&expiresBit != 0 {
				classes |= 1 << db
			}
		}
	}
	switch {
	case flushed:
		return ^Classes(0)
	case classes != 0 && r.Slot&prefixedBit != 0:
		return classes | Prefixed
	}
	return classes
}

// Strata returns the number of strata in all shards.
func (c *Cache) Strata() int { return shardCount * c.buckets }

// strataAtOnce is how many strata are visited at most under one lock, apart from those that are skipped.
const strataAtOnce = 64

// AppendStrata scans strata, starting at from, until it finds keys of the wanted classes, and appends their records to
// dst. It may give up before finding any. It also returns the number of strata scanned.
func (c *Cache) AppendStrata(dst []UsageRecord, from int, wanted Classes) (records []UsageRecord, passed int) {
	s := &c.shards[from/c.buckets]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lacking == nil || s.lackingFor != len(s.rows.index.slots) {
		s.lacking = make(lacking, c.buckets)
		s.lackingFor = len(s.rows.index.slots)
	}
	first := from % c.buckets
	before, visited := len(dst), 0
	for i, lacks := range s.lacking[first:] {
		if wanted&^lacks == 0 {
			continue
		}
		dst = c.appendStratum(dst, s, first+i, wanted)
		visited++
		if len(dst) > before || visited == strataAtOnce {
			return dst, i + 1
		}
	}
	return dst, c.buckets - first
}

func (c *Cache) appendStratum(dst []UsageRecord, s *shard, stratum int, wanted Classes) []UsageRecord {
	p := c.usage.policies.Load()
	var present Classes
	s.rows.index.eachInPart(stratum, c.buckets, func(ref cellRef) {
		row := s.rows.at(ref)
		classes := p.classesOfRow(row)
		present |= classes
		if classes&wanted != 0 {
			r := recordOf(row.header)
			r.Slot = slots.Of(row.key())
			dst = append(dst, r)
		}
	})
	if s.history.buckets != nil {
		for stored := range s.history.buckets[stratum].all {
			r := stored.decode()
			classes := p.classesOfRecord(&r)
			present |= classes
			if classes&wanted != 0 {
				dst = append(dst, r)
			}
		}
	}
	s.lacking[stratum] = ^present
	return dst
}
