// Package eviction chooses the keys to evict when the data set or a database exceeds its limit. One node makes the
// choice and proposes the deletions, so it need not be deterministic.
//
// As in Redis, each eviction adds Limit.Samples random keys to a pool and removes the best candidate. This only
// protects hot keys if the samples are uniform. Adjacent keys in Pebble are not, since they are clustered by database,
// slot and expiry time, so samples are drawn from the cache and its usage history, which are in hash order.
//
// These do not cover keys that have been unused since startup, or the coldest keys once the history is full. To find
// such untracked keys, a scan over Pebble advances by one key per sample. An untracked key becomes the sample and ranks
// as colder than any tracked key; otherwise the sample comes from memory. After a full pass without untracked keys, the
// scan is suspended until the cache loses track of a key.
//
// Spread keys are evicted before home keys. If they share a database, they are not counted separately, so home keys are
// only evicted after neither memory nor a full scan has produced a spread key. That scan is not repeated while
// cache.Cache.KnowsPrefixed holds.
package eviction

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/storage/engine"
)

// Source is what a search reads.
type Source struct {
	Store  *store.Store
	Bounds *expiry.Bounds
}

// Candidate is a key to evict. The key stays if it was written after Version.
type Candidate struct {
	DB      int
	Key     []byte
	Version uint64
	Bytes   int64 // its part of the data set
}

// place is where the last search in a scope has ended.
type place struct {
	db      int                 // of the walk
	key     []byte              // the engine key at which the walk continues
	stratum int                 // the next stratum (hash bucket of known keys) to sample: see cache.Cache.AppendStrata
	pending []cache.UsageRecord // what is left of the last stratum
	pool    []sample            // the best so far, by ascending score

	losses   uint64 // cache.Cache.Losses when knownRun began
	knownRun int64  // how many known keys the walk has passed in a row
}

const (
	// poolSize is how many samples are kept for the next choices. Redis keeps 16, but here samples arrive one stratum
	// at a time, so many hot keys may arrive consecutively.
	poolSize = 256
	// nameBytesMax limits the total length of the chosen key names, because they go into one log entry.
	nameBytesMax = 1 << 20
	// The score of an unknown key is unknownScore minus the version of its row, which exceeds the score of any known
	// key.
	unknownScore = math.MaxInt64
)

// sample identifies a key without its name.
type sample struct {
	space uint32
	slot  uint16
	hash  uint64
	score int64 // the highest is evicted first
}

func (c sample) id() uint64 { return cache.ID(c.space, c.hash) }

// Choose selects eviction candidates by policy until they total size bytes. It returns at most limit keys, fewer if
// their names are long, and possibly none. r is a random number.
func Choose(src Source, cursor *Cursor, r uint64, size int64, limit int) (picked []Candidate, err error) {
	state := src.Store.RLock()
	byLimit := cursor.demands(&state.Keyspace, r)
	src.Store.RUnlock()
	for _, demands := range byLimit {
		for _, d := range demands {
			d.bytes = min(d.bytes, size)
			s, err := d.choose(src, cursor.placeIn(d.scope, layout.Mix(r+layout.Golden)), r, limit)
			if err != nil {
				return nil, err
			}
			if len(s.picked) > 0 {
				return s.picked, nil
			}
			if s.metSpread { // this limit waits for the end of their move
				break
			}
		}
	}
	return nil, nil
}

// choose implements Choose for one demand, and returns the search that produced the result.
func (d demand) choose(src Source, cursor *place, r uint64, limit int) (s *search, err error) {
	known := src.Store.Cache()
	// Try without writing the buffers first: that takes longer than a search, and the buffered keys are in memory.
	for _, written := range []bool{false, true} {
		s = &search{cursor: cursor, random: r, wanted: d.bytes, maxKeys: limit, ids: map[uint64]bool{}}
		walks := !known.Complete() && (!d.prefixed || !known.KnowsPrefixed.Load())
		proves := walks && written && d.prefixed
		if proves {
			known.KnowsPrefixed.Store(true) // before the snapshot, so that a key that is lost meanwhile clears it
		}
		if s.view, err = newView(src, d.scope, written); err != nil {
			return nil, err
		}
		if written && s.policy == keyspace.VolatileTTL {
			s.pickExpiringFirst()
		}
		if walks {
			s.beginWalk()
		}
		if len(s.picked) == 0 {
			s.pickSampled()
		}
		if proves && s.stepsLeft > 0 && s.turnsLeft > 0 {
			known.KnowsPrefixed.Store(false)
		}
		if err := errors.Join(s.closeWalk(), s.close()); err != nil {
			return nil, src.Store.Fail(fmt.Errorf("choose keys to evict: %w", engine.Classify(err)))
		}
		if len(s.picked) > 0 && !s.needsOrder || !walks {
			break
		}
	}
	return s, nil
}

// search holds the state of one search for eviction candidates.
type search struct {
	*view
	tableWalk
	cursor *place
	random uint64
	strata int // visited so far

	picked  []Candidate
	ids     map[uint64]bool // of picked
	wanted  int64           // bytes of the data set that are still to pick
	maxKeys int             // the limit for picked
	names   int             // bytes of the names in picked

	// needsOrder is set when VolatileTTL encounters an unknown key. The walk proceeds in expiry order and so cannot
	// sample such keys fairly; they have to be chosen in exact order instead.
	needsOrder bool
	// metSpread is set when a prefixed scope contains a key that is evictable now or will be after its slot move.
	metSpread bool
}

func (s *search) done() bool {
	return len(s.picked) >= s.maxKeys || s.wanted <= 0 || s.names >= nameBytesMax || s.err != nil
}

// pick adds a key to the result, unless the policy spares it.
func (s *search) pick(k storedKey) {
	id := cache.ID(k.space, k.hash)
	if !k.evictable || s.ids[id] {
		return
	}
	s.ids[id] = true
	s.picked = append(s.picked, k.Candidate)
	s.wanted -= k.Bytes
	s.names += len(k.Key)
}

// pickSampled picks the best keys among samples.
func (s *search) pickSampled() {
	c := s.cursor
	for !s.done() {
		for n := int64(0); (n < s.samples || len(c.pool) < poolSize/2) && s.addSample(); n++ {
		}
		if len(c.pool) == 0 || s.needsOrder {
			return
		}
		best := c.pool[len(c.pool)-1]
		c.pool = c.pool[:len(c.pool)-1]
		if k := s.find(best); k.evictable && !s.hasWarmed(best, &k) {
			s.pick(k)
		}
	}
}

// hasWarmed reports whether a key was used, or got a later expiry time, since it entered the pool.
func (s *search) hasWarmed(c sample, k *storedKey) bool {
	switch s.policy {
	case keyspace.AllKeysRandom, keyspace.VolatileRandom:
		return false
	case keyspace.VolatileTTL:
		return -k.expireAt < c.score
	}
	r, known := s.cache.Known(c.id())
	return known && s.cache.Coldness(&r, s.policy) < c.score
}

// addSample offers one more key to the pool. It returns false when all keys were visited.
func (s *search) addSample() bool {
	c, inScope, walked := s.nextWalked()
	if inScope && s.addUnknown(c) {
		return !s.needsOrder
	}
	r, found := s.nextKnown()
	for found && !s.addKnown(&r) {
		r, found = s.nextKnown()
	}
	return (walked || found) && s.err == nil
}

// addUnknown offers a key found by the walk to the pool if its usage is unknown, and reports whether it did.
func (s *search) addUnknown(c sample) bool {
	if _, known := s.cache.Known(c.id()); known {
		s.cursor.knownRun++
		return false
	}
	if s.prefixed {
		s.cache.KnowsPrefixed.Store(false)
	}
	if s.skipsFrozen(c) {
		s.cursor.knownRun = 0
		return false
	}
	k := s.find(c)
	if !k.evictable {
		return false
	}
	s.cursor.knownRun = 0
	switch s.policy {
	case keyspace.VolatileTTL:
		if !s.written {
			s.needsOrder = true
			return true
		}
	case keyspace.AllKeysRandom, keyspace.VolatileRandom:
		c.score = int64(s.rand() >> 1)
	default:
		c.score = unknownScore - int64(k.Version) // the last write is the only known use
	}
	s.addToPool(c)
	return true
}

// skipsFrozen updates metSpread for a key in a prefixed scope, and reports whether a slot move currently prevents its
// eviction.
func (s *search) skipsFrozen(c sample) bool {
	if !s.prefixed {
		return false
	}
	s.metSpread = s.metSpread || !s.ks.Ownership().Hides(c.slot)
	return s.ks.Ownership().Freezes(c.slot)
}

// nextKnown returns the next key of the cache or its history, or false when all were visited once.
func (s *search) nextKnown() (r cache.UsageRecord, found bool) {
	c, cache := s.cursor, s.cache
	for len(c.pending) == 0 {
		if s.strata >= cache.Strata() {
			return r, false
		}
		visited := 0
		c.stratum %= cache.Strata()
		c.pending, visited = cache.AppendStrata(c.pending, c.stratum, s.classes())
		c.stratum += visited
		s.strata += visited
	}
	last := len(c.pending) - 1
	r, c.pending = c.pending[last], c.pending[:last]
	return r, true
}

// addKnown offers a known key to the pool. A record only stores the low bits of its space, so it may match several
// databases, or none after a flush. It returns false for an out-of-scope key, which does not count as a sample.
func (s *search) addKnown(r *cache.UsageRecord) (isSample bool) {
	matches := false
	for db := range keyspace.Databases {
		d := &s.ks.DBs[db]
		if uint8(d.Space) != r.Space || d.Keys == 0 {
			continue
		}
		matches = true
		if !s.covers(db) {
			continue
		}
		isSample = true
		c := sample{space: d.Space, slot: r.Slot & layout.SlotMask, hash: r.ID ^ cache.ID(d.Space, 0)}
		if s.skipsFrozen(c) {
			continue
		}
		switch s.policy {
		case keyspace.AllKeysRandom, keyspace.VolatileRandom:
			c.score = int64(s.rand() >> 1)
		case keyspace.VolatileTTL:
			k := s.find(c)
			c.score = -k.expireAt
			if !k.evictable {
				continue
			}
		default:
			c.score = s.cache.Coldness(r, s.policy)
		}
		s.addToPool(c)
	}
	if !matches {
		s.cache.Forget(r.ID)
	}
	return isSample || !matches
}

// addToPool adds a sample to the pool if it is among the best and not there yet.
func (s *search) addToPool(c sample) {
	pool := s.cursor.pool
	if len(pool) == poolSize && c.score <= pool[0].score ||
		slices.ContainsFunc(pool, func(o sample) bool { return o.hash == c.hash && o.space == c.space }) {
		return
	}
	if len(pool) == poolSize {
		pool = slices.Delete(pool, 0, 1)
	}
	at, _ := slices.BinarySearchFunc(pool, c.score, func(o sample, score int64) int {
		return cmp.Compare(o.score, score)
	})
	s.cursor.pool = slices.Insert(pool, at, c)
}

func (s *search) rand() uint64 {
	s.random += layout.Golden
	return layout.Mix(s.random)
}

// pickExpiringFirst picks the keys that expire first.
func (s *search) pickExpiringFirst() {
	var first []sample
	for db := range keyspace.Databases {
		if s.covers(db) {
			first = s.appendExpiringFirst(first, db, s.maxKeys)
		}
	}
	slices.SortStableFunc(first, func(a, b sample) int { return cmp.Compare(b.score, a.score) })
	for i := 0; i < len(first) && !s.done(); i++ {
		s.pick(s.find(first[i]))
	}
}
