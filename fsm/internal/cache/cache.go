package cache

import (
	"bytes"
	"math/bits"
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

const (
	shardCount = 64 // a Batch tracks the shards in a uint64 bitmask
	// A row may take 1/rowShare of its shard. Larger rows are not cached.
	rowShare = 4
	// shrinkStep is how many bytes a shard gives up with each new row after its limit was lowered.
	shrinkStep = 4 << 10
	// A slab takes about 1/slabShare of its shard, within these limits. Each class leaves about one slab unused.
	slabShare, slabBytesMin, slabBytesMax = 256, 1 << 10, 16 << 10
)

// Cache holds recently read or written rows, so that hot keys are served without a Pebble lookup. It only holds
// committed rows: the writer adds them while publishing, and readers add them under the store's read lock.
//
// A miss normally says nothing about whether a key exists. The cache therefore tracks whether it is complete, meaning
// that it holds every row, in which case a miss is authoritative. Rejecting or evicting a row makes it incomplete. It
// becomes complete again when the state is empty, or when warming at startup has loaded every row.
//
// Only publishing may add rows to a complete cache, or remove any: see Preload.
type Cache struct {
	shards   [shardCount]shard
	capacity int64         // bytes of all shards
	reserved atomic.Int64  // see Reserve
	losses   atomic.Uint64 // see Losses
	buckets  int           // of the history of each shard
	coverage atomic.Int32
	usage    usage
	arrivals []arrival   // see Inherit
	sampling atomic.Bool // see SampleRead

	// RowBytesMax is the size of the largest row that is cached. It must not change once the cache is in use.
	RowBytesMax int64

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

// MarkIncomplete records that a row is missing in both the cache and the history.
func (c *Cache) MarkIncomplete() {
	c.losses.Add(1)
	c.markPartial()
}

func (c *Cache) markPartial() {
	if c.coverage.Load() != coversSome {
		c.coverage.Store(coversSome)
	}
}

type shard struct {
	mu           sync.Mutex
	rows         rowTable
	hand         uint64 // see victim
	hits, misses uint64
	random       uint64
	history      usageHistory
	lacking      lacking
	lackingFor   int // the size of the table, on which the strata depend
	reads        sampledReads
	_            [48]byte // separates the cache lines of the shards
}

// New returns a cache for capacity bytes of rows, whose history takes up to historyBytes.
func New(capacity, historyBytes int64) *Cache {
	c := &Cache{capacity: max(capacity, 0), buckets: int(max(historyBytes/shardCount/bucketBytes, 1))}
	c.RowBytesMax = c.capacity / shardCount / rowShare
	slabBytes := 1 << bits.Len64(uint64(c.capacity/shardCount/slabShare/2))
	for i := range c.shards {
		c.shards[i].rows.slabBytes = min(max(slabBytes, slabBytesMin), slabBytesMax)
	}
	c.usage.clock.Store(clockOrigin)
	c.usage.policies.Store(new(policies))
	return c
}

func (c *Cache) shard(id uint64) *shard { return &c.shards[id%shardCount] }

// Lookup holds the options of Get.
type Lookup struct {
	Copies  *Arena // for a short value
	NoCopy  bool   // leave the row unset if its value would have to be copied
	NoTouch bool   // do not count a use of the key
}

// Get reports whether a key is cached. If so, it sets row, and info unless that is nil.
func (c *Cache) Get(space uint32, hash uint64, key []byte, l Lookup, row *datatype.Row, info *layout.RowInfo) bool {
	id := ID(space, hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.rows.get(id)
	if !found.has(space, key) {
		s.misses++
		return false
	}
	s.hits++
	if !l.NoTouch {
		found.credit = min(found.credit+1, creditMax)
		c.usage.touch(found.header, &s.random)
	}
	if !l.NoCopy || found.shared != nil {
		found.export(row, l.Copies)
	}
	if info != nil {
		found.describe(info)
	}
	return true
}

// Has reports whether a row is cached. It counts neither as a hit nor as a use.
func (c *Cache) Has(n *Name) bool {
	s := c.shard(n.ID())
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has(n)
}

// Identify returns a copy of the key with the given hash, or nil if neither the cache nor the history stores its name.
// If the row is cached, it also returns the row's info.
func (c *Cache) Identify(space uint32, hash uint64) (key []byte, info layout.RowInfo) {
	id := ID(space, hash)
	s := c.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.rows.get(id); found.exists() && found.space == space {
		found.describe(&info)
		key = found.key()
	} else if r := s.history.find(id); r != nil && layout.KeyHash(r.name()) == hash {
		key = r.name()
	}
	return bytes.Clone(key), info
}

// A Batch keeps each shard that it touches locked until Close, because locking costs as much as updating a row. Only
// the writer may use a Batch. It cannot deadlock, since no other goroutine holds two shard locks at once.
type Batch struct {
	cache  *Cache
	locked uint64 // a bit for each shard
}

// Batch starts a batch. The caller must not otherwise use the cache until the batch is closed.
func (c *Cache) Batch() Batch { return Batch{cache: c} }

func (b *Batch) lock(id uint64) *shard {
	s := b.cache.shard(id)
	if bit := uint64(1) << (id % shardCount); b.locked&bit == 0 {
		b.locked |= bit
		s.mu.Lock()
	}
	return s
}

// RemovePage removes a page, and reports whether it was cached.
func (b *Batch) RemovePage(n Name) bool {
	s := b.lock(n.ID())
	cached := s.has(&n)
	if cached {
		s.rows.remove(n.ID())
	}
	return cached
}

// Close unlocks the shards.
func (b *Batch) Close() {
	for ; b.locked != 0; b.locked &= b.locked - 1 {
		b.cache.shards[bits.TrailingZeros64(b.locked)].mu.Unlock()
	}
}

// Offer caches a row loaded by a reader, unless another reader has already done so. This counts as an access unless
// noTouch is set. awaited indicates that the row is about to be used.
func (c *Cache) Offer(n *Name, row *datatype.Row, noTouch, awaited bool) {
	s := c.shard(n.ID())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.has(n) {
		return
	}
	h := c.newHeader(s, n)
	if awaited {
		h.credit = 1
	}
	if !noTouch {
		if h.lastUse == 0 { // count the write of the row, which was not recorded
			c.usage.touch(&h, &s.random)
		}
		c.usage.touch(&h, &s.random)
	}
	c.put(s, &h, n.Key, row, 0, nil)
}

// InsertWithoutEviction caches a copy of a row, or returns false if others would have to be evicted.
func (c *Cache) InsertWithoutEviction(n *Name, row datatype.Row) bool {
	if isShared(&row) {
		row.Value = bytes.Clone(row.Value)
	}
	s := c.shard(n.ID())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.has(n) {
		return true
	}
	if c.isOverfull(s, footprint(n.Key, &row)) {
		return false
	}
	h := c.newHeader(s, n)
	c.put(s, &h, n.Key, &row, 0, nil)
	return true
}

func (s *shard) has(n *Name) bool { return s.rows.get(n.ID()).has(n.Space, n.Key) }

// newHeader returns a header for an uncached key, moving its usage out of the history. The caller must then call put.
func (c *Cache) newHeader(s *shard, n *Name) header {
	id := n.ID()
	if s.rows.index.Get(id) != 0 { // another key with this ID has to go
		c.MarkIncomplete()
	}
	r := s.history.take(id)
	return header{id: id, space: n.Space, lastUse: r.lastUse, frequency: r.frequency}
}

// put stores a row in a new cell, or only records its usage if it cannot be cached. infos is for makeRoom.
func (c *Cache) put(s *shard, h *header, key []byte, row *datatype.Row, sum uint64, infos *Infos) {
	if tooLarge := len(key) > keyMax || !c.Admits(int64(len(key)+len(row.Value))); tooLarge || row.IsInParts() {
		if tooLarge { // a string that a lookup has left on disk may still be cached as a whole
			c.markPartial()
		}
		s.rows.remove(h.id)
		c.remember(s, h, key, row)
		return
	}
	before := s.rows.bytes
	s.rows.add(h, key, row, sum)
	s.noteCandidate(h.id)
	c.makeRoom(s, h.id, before, infos)
}

// makeRoom evicts rows after row id has been stored in s. before is the shard's previous size in bytes. If infos is not
// nil, the evicted rows are recorded in it.
func (c *Cache) makeRoom(s *shard, id uint64, before int64, infos *Infos) {
	for c.isOverfull(s, 0) && s.rows.bytes > before-shrinkStep && s.rows.index.count > 1 {
		c.evict(s, s.victim(id), infos)
	}
}

// Admits reports whether the cache keeps rows of this size.
func (c *Cache) Admits(size int64) bool {
	return int64(headerBytes)+size <= c.RowBytesMax
}

// Reserve sets aside part of the capacity for other caches. Each shard shrinks gradually as rows are added to it.
func (c *Cache) Reserve(bytes int64) { c.reserved.Store(bytes) }

// isOverfull reports whether adding more bytes would take a shard over its limits.
func (c *Cache) isOverfull(s *shard, more int64) bool {
	return s.rows.bytes+more > (c.capacity-c.reserved.Load())/shardCount || s.rows.index.count >= rowsMax
}

func (c *Cache) evict(s *shard, victim cell, infos *Infos) {
	c.markPartial()
	if infos != nil && !victim.infoKnown && victim.space&layout.PageBit == 0 {
		var info layout.RowInfo
		victim.describe(&info)
		infos.note(victim.space, victim.key(), info)
	}
	var row datatype.Row
	victim.view(&row)
	c.remember(s, victim.header, victim.key(), &row)
	s.rows.remove(victim.id)
}

const (
	// creditMax is the number of CLOCK sweeps that a hot row survives without being accessed.
	creditMax = 15
	// passedMax bounds the time of an eviction when all rows have credit.
	passedMax = 16
)

// victim chooses a row to evict, other than the one with the spared ID, by the generalized CLOCK algorithm. A row
// gains a credit with each hit, and loses one whenever the hand passes. Cold rows therefore mostly displace each other.
//
// The hand visits the slots of the index in a scattered order. Otherwise the slots ahead of it would fill up, and make
// linear probing slow.
func (s *shard) victim(spared uint64) (poorest cell) {
	slots := s.rows.index.slots
	stride := uint64(layout.Golden)>>bits.LeadingZeros64(uint64(len(slots)-1)) | 1
	for passed := 0; passed < passedMax; {
		s.hand += stride
		c := s.rows.at(slots[s.hand&uint64(len(slots)-1)].value)
		if !c.exists() || c.id == spared {
			continue
		}
		if c.credit == 0 {
			return c
		}
		c.credit--
		passed++
		if !poorest.exists() || c.credit < poorest.credit {
			poorest = c
		}
	}
	return poorest
}

// Clear removes everything, because no rows are left.
func (c *Cache) Clear() {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.rows = rowTable{slabBytes: s.rows.slabBytes}
		s.history = usageHistory{}
		s.lacking = nil
		s.mu.Unlock()
	}
	c.coverage.Store(coversAll)
}

// Expiries yields the space and expiry time of each non-system row, in hash order. yield runs with a shard lock held.
func (c *Cache) Expiries(yield func(space uint32, at int64) bool) {
	for i, more := 0, true; i < shardCount && more; i++ {
		s := &c.shards[i]
		s.mu.Lock()
		for _, slot := range s.rows.index.slots {
			row := s.rows.at(slot.value)
			more = !row.exists() || row.kind == datatype.System || yield(row.space, row.expireAt)
			if !more {
				break
			}
		}
		s.mu.Unlock()
	}
}

// Start tells a new cache whether the state is empty, in which case the cache is complete.
func (c *Cache) Start(empty bool) {
	c.coverage.Store(coversAll)
	if !empty {
		c.coverage.Store(coversChanged)
		c.losses.Add(1)
	}
}

// MarkFilled records that every row of the engine was offered to the cache.
func (c *Cache) MarkFilled() { c.coverage.CompareAndSwap(coversChanged, coversFilled) }

// BecomeComplete makes a filled cache complete, and reports whether it did. Readers must be excluded meanwhile.
func (c *Cache) BecomeComplete() bool { return c.coverage.CompareAndSwap(coversFilled, coversAll) }

// Partial reports whether the cache has rejected or evicted a row, so that it cannot become complete.
func (c *Cache) Partial() bool { return c.coverage.Load() == coversSome }

// Publish stores a key's new row and checksum. A row of Kind 0 removes the key. Unless the cache is complete, the row
// is also recorded in infos, as are any evicted rows that are missing from it.
func (b *Batch) Publish(n *Name, row *datatype.Row, sum uint64, infos *Infos) {
	c, id := b.cache, n.ID()
	s := b.lock(id)
	infoKnown := n.Space&layout.PageBit == 0 && !c.Complete()
	if infoKnown {
		infos.note(n.Space, n.Key, layout.InfoWithSum(n.Space, len(n.Key), row, sum))
	}
	ref := s.rows.index.Get(id)
	old := s.rows.at(ref)
	switch cached := old.has(n.Space, n.Key); {
	case row.Kind == 0 && cached:
		s.rows.remove(id)
	case row.Kind == 0:
		s.history.take(id)
	case cached: // the lookup before the write has counted as the use
		old.infoKnown = infoKnown
		if old.kind != row.Kind || old.expireAt == 0 && row.ExpireAt != 0 {
			s.noteCandidate(id)
		}
		if before := s.rows.bytes; c.Admits(int64(len(n.Key)+len(row.Value))) && s.rows.overwrite(ref, old, row, sum) {
			c.makeRoom(s, id, before, infos)
		} else {
			c.put(s, new(*old.header), n.Key, row, sum, infos)
		}
	default:
		h := c.newHeader(s, n)
		h.infoKnown = infoKnown
		h.credit = 1 // evicting it would free nothing while a write buffer shares its value
		c.usage.touch(&h, &s.random)
		c.put(s, &h, n.Key, row, sum, infos)
	}
}

// Capacity returns how many bytes the rows may take.
func (c *Cache) Capacity() int64 { return c.capacity }

// Stats are the statistics of a Cache.
type Stats struct {
	Keys, Bytes, Capacity int64
	Hits, Misses          uint64
}

// Stats adds up the statistics of all shards.
func (c *Cache) Stats() (st Stats) {
	st.Capacity = c.capacity
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		st.Keys += int64(s.rows.index.count)
		st.Bytes += s.rows.bytes
		st.Hits += s.hits
		st.Misses += s.misses
		s.mu.Unlock()
	}
	return st
}
