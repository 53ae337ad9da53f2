package fsm

import (
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	cacheShards = 64
	// entryOverhead is the memory of an entry besides its key and value: the struct, the rounding of two
	// allocations, and its place in a shard's table. TestEntryOverhead measures it.
	entryOverhead = 200
	// cacheRowShare is the part of its shard that a row may take. Larger rows are not cached.
	cacheRowShare = 4
	// cacheEntriesMax is how many rows are cached, however small they are. Garbage collection visits each of
	// them: with 8 million, three nodes on two processors let clients wait for seconds. Other rows are found
	// in the blocks of the engine.
	cacheEntriesMax = 2 << 20
)

// cache holds rows that were read or written lately, so that hot keys are answered without Pebble. It holds
// committed rows only: the writer adds them while it publishes, readers add them while they hold the
// machine's lock.
//
// The cache evicts by SIEVE (Zhang et al., NSDI 2024): a hit only marks an entry, and a cursor moves from
// old to new entries and evicts the first unmarked one. A scan of cold keys does not evict the hot ones.
//
// While the cache is complete, it has every row that exists, so a key that is missing here does not exist.
// That ends with the first row that the cache refuses or evicts. It begins again when the machine is empty,
// or after a start: see Machine.WarmCache.
type cache struct {
	shards   [cacheShards]shard
	capacity int64 // bytes of all shards
	coverage atomic.Int32
	usage    usage
}

// What part of the existing rows is in the cache.
const (
	coversSome    int32 = iota
	coversChanged       // all that have changed since the machine was opened
	coversFilled        // all, but nobody relies on that yet: see Machine.publishChanges
	coversAll
)

func (c *cache) complete() bool { return c.coverage.Load() == coversAll }

// markIncomplete records that a row is missing in the cache.
func (c *cache) markIncomplete() {
	if c.coverage.Load() != coversSome {
		c.coverage.Store(coversSome)
	}
}

type shard struct {
	mu             sync.Mutex
	entries        idTable[*entry]
	queue          evictionQueue
	cursor         int32 // place of the next candidate; 0: start with the oldest entry
	used, capacity int64
	hits, misses   uint64
	random         uint64
	_              [8]byte // separates the cache lines of the shards
}

// evictionQueue has the ids of the entries from the newest to the oldest. Links between the entries
// themselves would lead the garbage collector through memory that no processor cache has.
type evictionQueue struct {
	links []queueLink // a ring; place 0 joins the newest and the oldest
	free  int32       // the first free place, 0: none; next links to the others
}

type queueLink struct {
	id         uint64
	prev, next int32 // newer, older
}

// add makes id the newest and returns its place.
func (q *evictionQueue) add(id uint64) int32 {
	if len(q.links) == 0 {
		q.links = make([]queueLink, 1, idTableMin)
	}
	at := q.free
	if at != 0 {
		q.free = q.links[at].next
	} else {
		at = int32(len(q.links))
		q.links = append(q.links, queueLink{})
	}
	ends := &q.links[0]
	q.links[at] = queueLink{id: id, next: ends.next}
	q.links[ends.next].prev = at
	ends.next = at
	return at
}

func (q *evictionQueue) remove(at int32) {
	l := &q.links[at]
	q.links[l.prev].next, q.links[l.next].prev = l.next, l.prev
	l.next, q.free = q.free, at
}

// newer returns the next place on the way from the oldest entry, which follows place 0, to the newest.
func (q *evictionQueue) newer(at int32) int32 { return q.links[at].prev }

func newCache(capacity int64) *cache {
	c := &cache{capacity: max(capacity, 0)}
	for i := range c.shards {
		c.shards[i].capacity = c.capacity / cacheShards
	}
	return c
}

func (c *cache) shard(id uint64) *shard { return &c.shards[id%cacheShards] }

// get returns the cached entry of a key, or nil. With noTouch it does not count as a use.
func (c *cache) get(space uint32, hash uint64, key []byte, noTouch bool) *entry {
	id := cacheID(space, hash)
	s := c.shard(id)
	s.mu.Lock()
	e := s.entries.get(id)
	if e == nil || !e.is(space, hash, key) {
		s.misses++
		s.mu.Unlock()
		return nil
	}
	if !noTouch {
		e.visited = true
		c.usage.touch(e, &s.random)
	}
	s.hits++
	s.mu.Unlock()
	return e
}

// peek returns the entry with an id, which may be that of another key, or nil.
func (c *cache) peek(id uint64) *entry {
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries.get(id)
}

// peekAll is peek for many ids, whose entries it appends if there are any. It locks all their shards first, since the processor
// would wait for memory at each lock otherwise. Many readers that did so would be in each other's way: it is for the writer.
func (c *cache) peekAll(entries []*entry, ids []uint64) []*entry {
	var locked [cacheShards]bool
	for _, id := range ids {
		if i := id % cacheShards; !locked[i] {
			c.shards[i].mu.Lock() // nobody else holds two of them
			locked[i] = true
		}
	}
	read := uint64(0)
	for _, id := range ids {
		if t := &c.shard(id).entries; t.count > 0 {
			read |= t.slots[t.place(id)].id
		}
	}
	runtime.KeepAlive(read)
	for _, id := range ids {
		if e := c.shard(id).entries.get(id); e != nil {
			entries = append(entries, e)
		}
	}
	for i := range locked {
		if locked[i] {
			c.shards[i].mu.Unlock()
		}
	}
	return entries
}

// put gives e the row, and makes e the entry of its key in the cache. It calls evicted with each entry that
// is evicted.
func (c *cache) put(e *entry, row *Row, evicted func(*entry)) {
	id := cacheID(e.space, e.hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.place != 0 {
		s.used += entryCost(e, row) - e.cost()
		e.row = *row
		e.visited = true
		c.enforceLimits(s, id, e, evicted)
		return
	}
	e.row = *row
	c.insert(s, id, e, evicted)
	if e.lastUse == 0 {
		c.usage.touch(e, &s.random)
	}
}

// offer caches an entry that a reader has loaded, unless another reader was faster. With noTouch it does not
// count as a use.
func (c *cache) offer(e *entry, noTouch bool) {
	id := cacheID(e.space, e.hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.entries.get(id); old == nil || !old.is(e.space, e.hash, e.key) {
		c.insert(s, id, e, func(*entry) {})
		if !noTouch {
			c.usage.touch(e, &s.random)
		}
	}
}

// insertIfRoom caches an entry, or returns false if others would have to be evicted.
func (c *cache) insertIfRoom(e *entry) bool {
	id := cacheID(e.space, e.hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.entries.get(id); old != nil && old.is(e.space, e.hash, e.key) {
		return true
	}
	if s.used+e.cost() > s.capacity || s.entries.count >= cacheEntriesMax/cacheShards {
		return false
	}
	c.insert(s, id, e, func(*entry) {})
	return true
}

// insert caches e in place of the entry with the same id.
func (c *cache) insert(s *shard, id uint64, e *entry, evicted func(*entry)) {
	if old := s.entries.get(id); old != nil {
		e.visited = old.visited
		s.unlink(id, old)
		if old.is(e.space, e.hash, e.key) {
			e.frequency, e.lastUse = old.frequency, old.lastUse
		} else {
			c.markIncomplete()
		}
	}
	s.entries.set(id, e)
	s.used += e.cost()
	e.place = s.queue.add(id)
	c.enforceLimits(s, id, e, evicted)
}

// takes says whether the cache keeps rows of this size.
func (c *cache) takes(size int64) bool { return size <= c.capacity/cacheShards/cacheRowShare }

// enforceLimits evicts entries after e was added or has got another row.
func (c *cache) enforceLimits(s *shard, id uint64, e *entry, evicted func(*entry)) {
	if e.cost() > s.capacity/cacheRowShare {
		c.markIncomplete()
		s.unlink(id, e)
	}
	for s.used > s.capacity || s.entries.count > cacheEntriesMax/cacheShards {
		c.markIncomplete()
		evicted(s.evict())
	}
}

// remove removes a key.
func (c *cache) remove(e *entry) {
	id := cacheID(e.space, e.hash)
	s := c.shard(id)
	s.mu.Lock()
	if old := s.entries.get(id); old != nil && old.is(e.space, e.hash, e.key) {
		s.unlink(id, old)
	}
	e.lastUse = 0 // a key that is created again starts anew
	s.mu.Unlock()
}

// clear removes everything, because no rows are left.
func (c *cache) clear() {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.entries, s.queue = idTable[*entry]{}, evictionQueue{}
		s.cursor, s.used = 0, 0
		s.mu.Unlock()
	}
	c.coverage.Store(coversAll)
}

// evict removes one entry and returns it. The shard must not be empty.
func (s *shard) evict() *entry {
	for {
		if s.cursor == 0 {
			s.cursor = s.queue.newer(0)
		}
		id := s.queue.links[s.cursor].id
		e := s.entries.get(id)
		if !e.visited {
			s.unlink(id, e)
			return e
		}
		e.visited = false
		s.cursor = s.queue.newer(s.cursor)
	}
}

func (s *shard) unlink(id uint64, e *entry) {
	if s.cursor == e.place {
		s.cursor = s.queue.newer(e.place)
	}
	s.queue.remove(e.place)
	e.place = 0
	s.entries.remove(id)
	s.used -= e.cost()
}

// addStats adds the statistics of all shards to st.
func (c *cache) addStats(st *Stats) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		st.CacheKeys += int64(s.entries.count)
		st.CacheBytes += s.used
		st.CacheCapacity += s.capacity
		st.CacheHits += s.hits
		st.CacheMisses += s.misses
		s.mu.Unlock()
	}
}
