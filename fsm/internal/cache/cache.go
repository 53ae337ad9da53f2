package cache

import (
	"math/bits"
	"runtime"
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

const (
	shardCount = 64 // a Batch has a bit of a uint64 for each
	// EntryOverhead is the memory of an entry besides its key and value: the struct, the rounding of two
	// allocations, and its place in a shard's table. TestEntryOverhead measures it.
	EntryOverhead = 200
	// A row may take 1/rowShare of its shard. Larger rows are not cached.
	rowShare = 4
	// cacheEntriesMax limits the number of cached rows, however small they are. The garbage collector visits every
	// entry: with 8 million of them, three nodes on two processors stall clients for seconds.
	cacheEntriesMax = 2 << 20
)

// Cache holds rows that were read or written recently, so that hot keys are answered without Pebble. It holds
// committed rows only: the writer adds them while it publishes, readers add them while they hold the
// store's read lock.
//
// The cache evicts by SIEVE (Zhang et al., NSDI 2024): a hit only marks an entry, and a cursor moves from
// old to new entries and evicts the first unmarked one. A scan of cold keys does not evict the hot ones.
//
// While the cache is complete, it has every row that exists, so a key that is missing here does not exist.
// That ends with the first row that the cache refuses or evicts. The cache becomes complete again when the state is
// empty, or when it was filled after a start.
type Cache struct {
	shards   [shardCount]shard
	capacity int64 // bytes of all shards
	buckets  int   // of the history of each shard
	coverage atomic.Int32
	usage    usage
	arrivals []arrival   // see Inherit
	sampling atomic.Bool // see SampleRead

	// KnowsPrefixed means that the cache and the history have all keys of the class Prefixed. A search sets it before
	// it walks the engine to prove that, and the cache clears it whenever it loses track of such a key.
	KnowsPrefixed atomic.Bool
}

// The values of Cache.coverage say which of the existing rows are in the cache.
const (
	coversSome    int32 = iota
	coversChanged       // all that have changed since the machine was opened
	coversFilled        // all, but readers do not rely on that yet: see BecomeComplete
	coversAll
)

// Complete reports whether the cache has every row that exists.
func (c *Cache) Complete() bool { return c.coverage.Load() == coversAll }

// MarkIncomplete records that a row is missing in the cache.
func (c *Cache) MarkIncomplete() {
	if c.coverage.Load() != coversSome {
		c.coverage.Store(coversSome)
	}
}

type shard struct {
	mu             sync.Mutex
	entries        IDTable[*Entry]
	queue          evictionQueue
	cursor         int32 // place of the next candidate; 0: start with the oldest entry
	used, capacity int64
	hits, misses   uint64
	random         uint64
	history        usageHistory
	lacking        lacking
	lackingFor     int // the size of the table, on which the strata depend
	reads          sampledReads
	_              [48]byte // separates the cache lines of the shards
}

// evictionQueue orders the ids of entries from the newest to the oldest. It links indexes instead of entries, because
// the garbage collector would miss the CPU cache at every pointer of such a list.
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
	l.next = q.free
	q.free = at
}

// newer returns the next place on the way from the oldest entry, which follows place 0, to the newest.
func (q *evictionQueue) newer(at int32) int32 { return q.links[at].prev }

// New returns a cache for capacity bytes of rows, whose history takes up to historyBytes.
func New(capacity, historyBytes int64) *Cache {
	c := &Cache{capacity: max(capacity, 0), buckets: int(max(historyBytes/shardCount/bucketBytes, 1))}
	for i := range c.shards {
		c.shards[i].capacity = c.capacity / shardCount
	}
	c.usage.clock.Store(clockOrigin)
	c.usage.policies.Store(new(policies))
	return c
}

func (c *Cache) shard(id uint64) *shard { return &c.shards[id%shardCount] }

// Get returns the cached entry of a key, or nil. The lookup counts as a use of the key unless noTouch is set.
func (c *Cache) Get(space uint32, hash uint64, key []byte, noTouch bool) *Entry {
	id := ID(space, hash)
	s := c.shard(id)
	s.mu.Lock()
	e := s.entries.Get(id)
	if e == nil || !e.Is(space, hash, key) {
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

// Peek returns the entry with an ID, or nil. The entry may belong to another key with the same ID.
func (c *Cache) Peek(id uint64) *Entry {
	s := c.shard(id)
	s.mu.Lock()
	e := s.entries.Get(id)
	s.mu.Unlock()
	return e
}

// PeekAll appends the cached entries for many ids. It locks all their shards first, because each lock is a memory
// barrier that would serialize the cache misses. Readers that did so would contend, so only the writer may call it.
func (c *Cache) PeekAll(entries []*Entry, ids []uint64) []*Entry {
	b := c.Batch()
	defer b.Close()
	for _, id := range ids {
		b.lock(id)
	}
	read := uint64(0)
	for _, id := range ids {
		read |= c.shard(id).entries.Touch(id)
	}
	runtime.KeepAlive(read)
	for _, id := range ids {
		if e := c.shard(id).entries.Get(id); e != nil {
			entries = append(entries, e)
		}
	}
	return entries
}

// A Batch keeps the shards that it has used locked until Close, because locking takes as long as changing an entry.
// Only the writer may have one. It cannot deadlock, since no other goroutine holds two shards.
type Batch struct {
	cache  *Cache
	locked uint64 // a bit for each shard
}

// Batch begins a batch. Until it is closed, the caller must use the cache in no other way.
func (c *Cache) Batch() Batch { return Batch{cache: c} }

func (b *Batch) lock(id uint64) {
	if bit := uint64(1) << (id % shardCount); b.locked&bit == 0 {
		b.locked |= bit
		b.cache.shard(id).mu.Lock()
	}
}

// Close unlocks the shards.
func (b *Batch) Close() {
	for ; b.locked != 0; b.locked &= b.locked - 1 {
		b.cache.shards[bits.TrailingZeros64(b.locked)].mu.Unlock()
	}
}

// put gives e the row, and makes e the entry of its key in the cache. It calls evicted with each entry that
// is evicted. The caller has locked the shard.
func (c *Cache) put(e *Entry, row *datatype.Row, evicted func(*Entry)) {
	id := ID(e.Space, e.Hash)
	s := c.shard(id)
	if e.place != 0 {
		if e.Row.ExpireAt == 0 && row.ExpireAt != 0 || e.Row.Kind != row.Kind {
			s.noteCandidate(id)
		}
		s.used += int64(len(row.Value) - len(e.Row.Value))
		e.Row = *row
		e.visited = true
		c.enforceLimits(s, id, e, evicted)
		return
	}
	e.Row = *row
	if wasCached := c.insert(s, id, e); !wasCached || e.lastUse == 0 {
		// Otherwise the lookup before the write has counted as the use.
		c.usage.touch(e, &s.random)
	}
	c.enforceLimits(s, id, e, evicted)
}

// Offer caches an entry that a reader has loaded, unless another reader was faster. That counts as a use of the key
// unless noTouch is set.
func (c *Cache) Offer(e *Entry, noTouch bool) {
	id := ID(e.Space, e.Hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.entries.Get(id); old == nil || !old.Is(e.Space, e.Hash, e.Key) {
		c.insert(s, id, e)
		if !noTouch {
			if e.lastUse == 0 { // count the write of the row, which was not recorded
				c.usage.touch(e, &s.random)
			}
			c.usage.touch(e, &s.random)
		}
		c.enforceLimits(s, id, e, func(*Entry) {})
	}
}

// InsertWithoutEviction caches an entry, or returns false if others would have to be evicted.
func (c *Cache) InsertWithoutEviction(e *Entry) bool {
	id := ID(e.Space, e.Hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.entries.Get(id); old != nil && old.Is(e.Space, e.Hash, e.Key) {
		return true
	}
	if s.used+e.Cost() > s.capacity || s.entries.count >= cacheEntriesMax/shardCount {
		return false
	}
	c.insert(s, id, e)
	c.enforceLimits(s, id, e, func(*Entry) {})
	return true
}

// insert caches e in place of the entry with the same id, and reports whether that entry had the same key. The caller
// enforces the limits.
func (c *Cache) insert(s *shard, id uint64, e *Entry) (wasCached bool) {
	old := s.entries.Get(id)
	wasCached = old != nil && old.Is(e.Space, e.Hash, e.Key)
	switch {
	case wasCached: // e takes the place in the queue, as if the row had been changed in place
		e.visited = true
		e.frequency = old.frequency
		e.lastUse = old.lastUse
		e.place = old.place
		old.place = 0
		s.used -= old.Cost()
	case old != nil:
		c.MarkIncomplete()
		s.unlink(id, old)
		e.place = s.queue.add(id)
	default:
		if r, found := s.history.take(id); found {
			e.frequency = r.frequency
			e.lastUse = r.lastUse
		}
		e.place = s.queue.add(id)
	}
	s.entries.Set(id, e)
	s.noteCandidate(id)
	s.used += e.Cost()
	return wasCached
}

// Admits reports whether the cache keeps rows of this size.
func (c *Cache) Admits(size int64) bool { return size <= c.capacity/shardCount/rowShare }

// enforceLimits evicts entries after e was added or has got another row.
func (c *Cache) enforceLimits(s *shard, id uint64, e *Entry, evicted func(*Entry)) {
	if tooLarge := e.Cost() > s.capacity/rowShare; tooLarge || e.Row.IsInParts() {
		if tooLarge { // a string that a lookup has left on disk may still be cached as a whole
			c.MarkIncomplete()
		}
		s.unlink(id, e)
		c.remember(s, e)
	}
	for s.used > s.capacity || s.entries.count > cacheEntriesMax/shardCount {
		c.MarkIncomplete()
		old := s.evict()
		c.remember(s, old)
		evicted(old)
	}
}

// remove removes a key. The caller has locked the shard.
func (c *Cache) remove(e *Entry) {
	id := ID(e.Space, e.Hash)
	s := c.shard(id)
	if old := s.entries.Get(id); old != nil && old.Is(e.Space, e.Hash, e.Key) {
		s.unlink(id, old)
	} else {
		s.history.take(id)
	}
	e.lastUse = 0 // a key that is created again starts anew
}

// Clear removes everything, because no rows are left.
func (c *Cache) Clear() {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.entries = IDTable[*Entry]{}
		s.queue = evictionQueue{}
		s.history = usageHistory{}
		s.lacking = nil
		s.cursor = 0
		s.used = 0
		s.mu.Unlock()
	}
	c.coverage.Store(coversAll)
}

// evict removes one entry and returns it. The shard must not be empty.
func (s *shard) evict() *Entry {
	for {
		if s.cursor == 0 {
			s.cursor = s.queue.newer(0)
		}
		id := s.queue.links[s.cursor].id
		e := s.entries.Get(id)
		if !e.visited {
			s.unlink(id, e)
			return e
		}
		e.visited = false
		s.cursor = s.queue.newer(s.cursor)
	}
}

func (s *shard) unlink(id uint64, e *Entry) {
	if s.cursor == e.place {
		s.cursor = s.queue.newer(e.place)
	}
	s.queue.remove(e.place)
	e.place = 0
	s.entries.Remove(id)
	s.used -= e.Cost()
}

// All iterates over the entries in the order of their hashes, and holds the lock of each one's shard meanwhile.
func (c *Cache) All(yield func(*Entry) bool) {
	for i, more := 0, true; i < shardCount && more; i++ {
		s := &c.shards[i]
		s.mu.Lock()
		for _, slot := range s.entries.slots {
			more = slot.value == nil || yield(slot.value)
			if !more {
				break
			}
		}
		s.mu.Unlock()
	}
}

// Start tells a new cache whether the state is empty, in which case the cache is complete.
func (c *Cache) Start(empty bool) {
	c.coverage.Store(coversChanged)
	if empty {
		c.coverage.Store(coversAll)
	}
}

// MarkFilled records that every row of the engine was offered to the cache.
func (c *Cache) MarkFilled() { c.coverage.CompareAndSwap(coversChanged, coversFilled) }

// BecomeComplete makes a filled cache complete, and reports whether it did. Readers must be excluded meanwhile.
func (c *Cache) BecomeComplete() bool { return c.coverage.CompareAndSwap(coversFilled, coversAll) }

// Partial reports whether the cache has refused or evicted a row, so that it cannot become complete.
func (c *Cache) Partial() bool { return c.coverage.Load() == coversSome }

// Publish gives e a new row with the given sum, and makes e the entry of its key. A row of Kind 0 removes the key.
// Unless the cache is complete, infos gets the info of the row. It also gets the infos of evicted rows that it lacks.
func (b *Batch) Publish(e *Entry, row *datatype.Row, sum uint64, infos *Infos) {
	c := b.cache
	b.lock(ID(e.Space, e.Hash))
	e.Sum = sum
	e.infoKnown = e.Space&layout.PageBit == 0 && !c.Complete()
	if e.infoKnown {
		infos.note(e.Space, e.Key, layout.InfoWithSum(e.Space, len(e.Key), row, sum))
	}
	if row.Kind == 0 {
		c.remove(e)
		e.Row = datatype.Row{}
		return
	}
	c.put(e, row, func(evicted *Entry) {
		if !evicted.infoKnown && evicted.Space&layout.PageBit == 0 {
			infos.note(evicted.Space, evicted.Key, evicted.Info())
		}
	})
}

// Capacity returns how many bytes the entries may take.
func (c *Cache) Capacity() int64 { return c.capacity }

// Stats are the statistics of a Cache.
type Stats struct {
	Keys, Bytes, Capacity int64
	Hits, Misses          uint64
}

// Stats adds up the statistics of all shards.
func (c *Cache) Stats() (st Stats) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		st = Stats{
			st.Keys + int64(s.entries.count), st.Bytes + s.used, st.Capacity + s.capacity, st.Hits + s.hits,
			st.Misses + s.misses,
		}
		s.mu.Unlock()
	}
	return st
}
