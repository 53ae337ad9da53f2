package fsm

// While the cache has every row, the search for keys to evict takes place there. The engine would read values to find
// their keys, and lacks the latest changes.

// cachedShare: one in so many cached rows must be a candidate, or the search would take too long. The others are pages of
// collections, and keys that do not expire.
const cachedShare = 4

// cachePlace is a slot in the table of a shard.
type cachePlace struct{ shard, slot int }

// sampleCached is sample in the cache. It picks nothing if the cache is not suitable.
func (m *Machine) sampleCached(cursor *EvictionCursor, r uint64, wanted int64, limit int) []EvictionCandidate {
	if !m.cache.complete() {
		return nil
	}
	m.mu.RLock()
	s := &evictionSearch{m: m, ks: m.ks, limit: m.ks.settings.Limit.OrDefault(), cursor: cursor, random: r}
	m.mu.RUnlock()
	if s.unseen = m.cache.count(); s.unseen > cachedShare*s.candidates() {
		return nil
	}
	if cursor.cached == (cachePlace{}) {
		cursor.cached.shard = int(s.rand() % cacheShards)
	}
	s.sampled = s.nextCached
	s.reviewPool()
	picked := s.sample(wanted, limit)
	cursor.pool = s.pool
	return picked
}

// reviewPool takes over the candidates that the last search has left, as far as they are still what they were. Most searches
// are for one or two keys, and would choose among few without them.
func (s *evictionSearch) reviewPool() {
	s.m.mu.RLock()
	defer s.m.mu.RUnlock()
	for _, old := range s.cursor.pool {
		space, hash := s.ks.dbs[old.DB].space, keyHash(old.Key)
		e := s.m.cache.peek(cacheID(space, hash))
		if e == nil || !e.is(space, hash, old.Key) || e.row.Version != old.Version {
			continue
		}
		if c := s.cachedCandidate(e); c != nil {
			s.addToPool(c)
		}
	}
}

// nextCached returns the next candidate in the cache, or nil when all rows were seen once.
func (s *evictionSearch) nextCached() *scoredCandidate {
	s.m.mu.RLock()
	defer s.m.mu.RUnlock()
	for s.unseen > 0 && s.shards <= cacheShards { // rows may go meanwhile
		e := s.m.cache.next(&s.cursor.cached)
		if e == nil {
			s.shards++
			continue
		}
		s.unseen--
		if c := s.cachedCandidate(e); c != nil {
			return c
		}
	}
	return nil
}

// cachedCandidate returns the candidate for a cached row, or nil if the policy spares it. It is valid until the next call.
func (s *evictionSearch) cachedCandidate(e *entry) *scoredCandidate {
	db := s.ks.numberOf(e.space)
	if db < 0 || e.row.Kind == Unfinished || e.row.ExpireAt == 0 && s.limit.Policy.Volatile() {
		return nil
	}
	s.last = scoredCandidate{EvictionCandidate{db, e.key, e.row.Version, e.row.bytes(e.space, len(e.key))}, s.score(e.space, e.key)}
	return &s.last
}

// count returns the number of cached rows and pages.
func (c *cache) count() (n int64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		n += int64(s.entries.count)
		s.mu.Unlock()
	}
	return n
}

// next returns the entry at a place or behind it, and moves the place on. At the end of a shard it returns nil.
func (c *cache) next(p *cachePlace) *entry {
	s := &c.shards[p.shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	for p.slot < len(s.entries.slots) {
		e := s.entries.slots[p.slot].value
		if p.slot++; e != nil {
			return e
		}
	}
	*p = cachePlace{shard: (p.shard + 1) % cacheShards}
	return nil
}
