package cache

import (
	"hash/maphash"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/prefetch"
)

// Infos is what the manual calls the key index. It keeps the layout.RowInfo (size, hash, version and expiry time) of
// rows that may have left the Cache, so that a write or an eviction need not read the row. A row takes 32 bytes here.
//
// The contents match the last publish: each change of a row adds or removes its info. Nothing is added while the Cache
// holds every row, and pages are left out. For a row with pages, a hash with expiring fields, and a row whose expiry
// time does not fit, Infos records only that the row may exist.
//
// Once all keys were added, a key that Infos lacks does not exist. That saves the lookup in the engine for new keys
// and for misses, until a key is dropped for lack of space.
//
// Infos has no lock. The store changes it only while it excludes both the writer and the readers.
type Infos struct {
	seeds   [2]maphash.Seed // random for each process, so that clients cannot construct keys with equal fingerprints
	shards  []infoShard
	setsMax int // of a shard
	// long holds the rows whose size does not fit into a PackedInfo. These rows are the slowest to read.
	long map[Fingerprint]layout.RowInfo

	complete   bool   // all keys were added
	overfull   bool   // a key was left out for lack of space
	generation uint64 // see Generation
}

// longInfosMax is the maximum number of entries in Infos.long.
const longInfosMax = 10_000

// infoShard grows independently of the other shards. Growing one large table would stall clients noticeably.
type infoShard struct {
	sets  []infoSet // none, or a power of two
	count int       // of fingerprints
}

// Fingerprint identifies a key and its space. The first word selects the shard; the second selects the set within the
// shard and identifies the key there. With only 64 bits in total, a node that constantly writes new keys would see a
// collision within a few years.
type Fingerprint [2]uint64

// infoSet is one bucket of a shard, and takes two pages of memory. Small buckets would fill unevenly, and drop rows
// while the shard has room. Collisions within a set use linear probing.
type infoSet struct {
	fingerprints [infoSlots]uint64 // 0: the slot is free
	rows         [infoSlots]PackedInfo
}

// PackedInfo is a layout.RowInfo packed into 24 bytes. The zero value says only that the row may exist.
type PackedInfo struct {
	sum     uint64
	version uint64
	rest    uint64 // expireAt in the upper bits, bytes in the lower
}

const (
	infoSetBytes  = 8192
	infoSlots     = 256
	infoShardSets = 16 // at most
	infoBytesBits = 22 // up to 4 MB
)

// NewInfos returns a cache that takes up to maxBytes. It starts small.
func NewInfos(maxBytes int64) *Infos {
	sets := int(maxBytes / infoSetBytes)
	return &Infos{
		seeds:    [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		setsMax:  min(sets, infoShardSets),
		shards:   make([]infoShard, max(sets/infoShardSets, 1)),
		long:     make(map[Fingerprint]layout.RowInfo),
		overfull: sets == 0,
	}
}

// Fingerprint returns the fingerprint of a key. It may be called without any lock.
func (c *Infos) Fingerprint(space uint32, key []byte) Fingerprint {
	return Fingerprint{
		maphash.Bytes(c.seeds[0], key), max(layout.Mix(maphash.Bytes(c.seeds[1], key)+uint64(space)*layout.Golden), 1),
	}
}

func (c *Infos) shard(print Fingerprint) *infoShard {
	return &c.shards[print[0]%uint64(len(c.shards))]
}

// set returns the set of a fingerprint. The shard must have sets.
func (s *infoShard) set(print Fingerprint) *infoSet {
	return &s.sets[print[1]%uint64(len(s.sets))]
}

// firstSlot returns the slot at which the search for the second half of a fingerprint begins.
func firstSlot(print uint64) int { return int(print >> 32 % infoSlots) }

// slot returns the slot that holds a fingerprint's second word, or else the free slot in which to insert it. It returns
// -1 if there is neither.
func (s *infoSet) slot(print uint64) int {
	i := firstSlot(print)
	for range infoSlots {
		if s.fingerprints[i] == print || s.fingerprints[i] == 0 {
			return i
		}
		i++
		if i == infoSlots {
			i = 0
		}
	}
	return -1
}

// free empties a slot and closes the gap, so that searches still find the keys behind it.
func (s *infoSet) free(hole int) {
	s.fingerprints[hole] = 0
	for i := (hole + 1) % infoSlots; s.fingerprints[i] != 0; i = (i + 1) % infoSlots {
		if (i+infoSlots-firstSlot(s.fingerprints[i]))%infoSlots >= (i+infoSlots-hole)%infoSlots {
			s.fingerprints[hole] = s.fingerprints[i]
			s.rows[hole] = s.rows[i]
			s.fingerprints[i] = 0
			hole = i
		}
	}
}

// Preload prefetches the slots of these fingerprints. Nearly all of them miss the CPU cache, and separate lookups
// would wait for each miss in turn.
func (c *Infos) Preload(prints []Fingerprint) {
	for _, print := range prints {
		if shard := c.shard(print); shard.count > 0 {
			set := shard.set(print)
			i := firstSlot(print[1])
			prefetch.Value(&set.fingerprints[i])
			prefetch.Value(&set.rows[i])
		}
	}
}

// Find returns a row's info and whether it is known. The info may indicate that the row does not exist.
func (c *Infos) Find(space uint32, key []byte) (layout.RowInfo, bool) {
	if space&layout.PageBit != 0 {
		return layout.RowInfo{}, false
	}
	print := c.Fingerprint(space, key)
	r, found := c.shard(print).get(print)
	if info, ok := c.long[print]; ok || !found || r == (PackedInfo{}) {
		return info, ok || !found && c.complete
	}
	return layout.RowInfo{
		Exists:   true,
		ExpireAt: int64(r.rest >> infoBytesBits),
		Sum:      r.sum,
		Version:  r.version,
		Bytes:    int64(r.rest & (1<<infoBytesBits - 1)),
	}, true
}

// Lacks reports whether a row is known not to exist.
func (c *Infos) Lacks(space uint32, key []byte) bool {
	if !c.complete {
		return false
	}
	info, known := c.Find(space, key)
	return known && !info.Exists
}

// Pack returns the packed form of an existing row's info.
func Pack(r layout.RowInfo) PackedInfo {
	if r.Collection != 0 || r.FieldsDue != 0 || r.System || r.Bytes >= 1<<infoBytesBits ||
		r.ExpireAt >= 1<<(64-infoBytesBits) {
		return PackedInfo{}
	}
	return PackedInfo{r.Sum, r.Version, uint64(r.ExpireAt)<<infoBytesBits | uint64(r.Bytes)}
}

// note records the current info of a key, which may say that the row does not exist.
func (c *Infos) note(space uint32, key []byte, now layout.RowInfo) {
	if c.setsMax == 0 {
		return
	}
	print := c.Fingerprint(space, key)
	delete(c.long, print)
	if !now.Exists {
		c.shard(print).forget(print)
		return
	}
	c.put(print, Pack(now))
	if now.Collection != 0 || now.Bytes < 1<<infoBytesBits {
		return
	}
	if len(c.long) == longInfosMax {
		for other := range c.long { // drop an arbitrary row, or rows of dropped spaces would stay forever
			delete(c.long, other)
			break
		}
	}
	c.long[print] = now
}

// put stores an info in the slot of its fingerprint, or in a free slot. If the set is full, it replaces another key.
func (c *Infos) put(print Fingerprint, row PackedInfo) {
	s := c.shard(print)
	if 4*s.count >= 3*len(s.sets)*infoSlots && 2*len(s.sets) <= c.setsMax {
		s.grow()
	}
	set := s.set(print)
	i := set.slot(print[1])
	if i < 0 {
		i = firstSlot(print[1])
		c.overfull = true
		c.complete = false
	} else if set.fingerprints[i] == 0 {
		s.count++
	}
	set.fingerprints[i] = print[1]
	set.rows[i] = row
}

// locate returns the set and the slot of a fingerprint, or nil.
func (s *infoShard) locate(print Fingerprint) (*infoSet, int) {
	if s.count == 0 {
		return nil, 0
	}
	set := s.set(print)
	if i := set.slot(print[1]); i >= 0 && set.fingerprints[i] != 0 {
		return set, i
	}
	return nil, 0
}

func (s *infoShard) get(print Fingerprint) (row PackedInfo, found bool) {
	if set, i := s.locate(print); set != nil {
		return set.rows[i], true
	}
	return row, false
}

func (s *infoShard) forget(print Fingerprint) {
	if set, i := s.locate(print); set != nil {
		set.free(i)
		s.count--
	}
}

// grow doubles the number of sets and divides the content of each set between two.
func (s *infoShard) grow() {
	old := s.sets
	s.sets = make([]infoSet, max(2*len(old), 1))
	for i := range old {
		for j, print := range &old[i].fingerprints {
			if print != 0 {
				to := s.set(Fingerprint{0, print})
				at := to.slot(print)
				to.fingerprints[at], to.rows[at] = print, old[i].rows[j]
			}
		}
	}
}

// Clear removes everything.
func (c *Infos) Clear() {
	clear(c.shards)
	clear(c.long)
	c.complete = false
	c.overfull = c.setsMax == 0
	c.generation++
}

// AddIfAbsent adds the info of an existing row, unless there is one for the fingerprint already.
func (c *Infos) AddIfAbsent(print Fingerprint, info PackedInfo) {
	if _, found := c.shard(print).get(print); !found {
		c.put(print, info)
	}
}

// MarkComplete records that every key was added. It has no effect if a key was dropped for lack of space.
func (c *Infos) MarkComplete() { c.complete = !c.overfull }

// MayBecomeComplete reports whether keys are missing, and none was dropped for lack of space.
func (c *Infos) MayBecomeComplete() bool { return !c.complete && !c.overfull }

// Generation returns how often Clear was called.
func (c *Infos) Generation() uint64 { return c.generation }
