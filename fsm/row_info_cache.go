package fsm

import (
	"hash/maphash"
	"runtime"
)

// infoCache keeps the rowInfo of rows that may have left the cache, so that a write that replaces a row need
// not read the old one. A row takes 24 bytes here and some hundred in the cache.
//
// The content matches the last publish: each change of a row adds or removes its rowInfo. While the cache is
// complete, nobody needs this and nothing is added. Pages are left out. Of rows with pages, hashes whose fields expire, and
// rows whose expiry time does not fit, it knows only that they may exist. The state does not depend on what it contains.
//
// Once it has heard of all keys (see Machine.WarmInfos), a key that it lacks does not exist. That saves the search of the
// engine for new keys and for misses, until there is no room for a key.
//
// It is changed under both of the machine's locks, applying and mu, so that either is enough to read it.
type infoCache struct {
	seeds   [2]maphash.Seed // random for each process, so that clients cannot construct keys with equal fingerprints
	shards  []infoShard
	setsMax int // of a shard
	// long has the rows whose size does not fit into a packedInfo. It would take longest to read them.
	long map[fingerprint]rowInfo

	complete bool   // it has all keys
	overfull bool   // a key was left out for lack of room
	clears   uint64 // how often it was cleared
}

// longInfosMax is how many long rows are remembered at most.
const longInfosMax = 10_000

// infoShard grows on its own. A single table would stop clients for a noticeable time while it grows.
type infoShard struct {
	sets  []infoSet // none, or a power of two
	count int       // of fingerprints
}

// fingerprint stands for a key and its space. The first half selects the shard. The second half selects the
// set in the shard and identifies the key there. With 64 bits for both, a node that writes new keys all day
// would confuse two keys within some years.
type fingerprint [2]uint64

// infoSet has all keys of one place, and takes two pages of memory. Larger sets fill more evenly: with sets
// of a quarter of this size, one row in fifty was lost and had to be read again when nine tenths of the
// slots were in use. Within a set, a key has the first free slot from its own on, as in an idTable.
type infoSet struct {
	fingerprints [infoSlots]uint64 // 0: the slot is free
	rows         [infoSlots]packedInfo
	_            uint64
}

// packedInfo is a rowInfo. The zero value says only that the row may exist.
type packedInfo struct {
	sum  uint64
	rest uint64 // expireAt in the upper bits, bytes in the lower
}

const (
	infoSetBytes  = 8192
	infoSlots     = 341
	infoShardSets = 16 // at most
	infoBytesBits = 22 // up to 4 MB
)

// newInfoCache returns a cache that takes up to maxBytes. It starts small.
func newInfoCache(maxBytes int64) infoCache {
	sets := int(maxBytes / infoSetBytes)
	return infoCache{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		setsMax: min(sets, infoShardSets), shards: make([]infoShard, max(sets/infoShardSets, 1)),
		long: make(map[fingerprint]rowInfo), overfull: sets == 0}
}

func (c *infoCache) fingerprint(space uint32, key []byte) fingerprint {
	return fingerprint{maphash.Bytes(c.seeds[0], key), max(mix(maphash.Bytes(c.seeds[1], key)+uint64(space)*golden), 1)}
}

func (c *infoCache) shard(print fingerprint) *infoShard {
	return &c.shards[print[0]%uint64(len(c.shards))]
}

// set returns the set of a fingerprint. The shard must have sets.
func (s *infoShard) set(print fingerprint) *infoSet {
	return &s.sets[print[1]%uint64(len(s.sets))]
}

// firstSlot returns the slot at which the search for the second half of a fingerprint begins.
func firstSlot(print uint64) int { return int(print >> 32 % infoSlots) }

// slot returns the slot of the second half of a fingerprint, or the free one where it belongs, or -1 if there is neither.
func (s *infoSet) slot(print uint64) int {
	i := firstSlot(print)
	for range infoSlots {
		if s.fingerprints[i] == print || s.fingerprints[i] == 0 {
			return i
		}
		if i++; i == infoSlots {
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
			s.fingerprints[hole], s.rows[hole], s.fingerprints[i] = s.fingerprints[i], s.rows[i], 0
			hole = i
		}
	}
}

// preload reads the places of these fingerprints, so that the processor loads them at the same time. Nearly
// all are missing in its caches, and separate lookups would wait for each of them.
func (c *infoCache) preload(prints []fingerprint) {
	read := uint64(0)
	for _, print := range prints {
		if shard := c.shard(print); shard.count > 0 {
			set, i := shard.set(print), firstSlot(print[1])
			read |= set.fingerprints[i] | set.rows[i].sum
		}
	}
	runtime.KeepAlive(read)
}

// find returns the rowInfo of a row, if it is known. It may be that of a missing row.
func (c *infoCache) find(space uint32, key []byte) (rowInfo, bool) {
	if space&pageBit != 0 {
		return rowInfo{}, false
	}
	print := c.fingerprint(space, key)
	r, found := c.shard(print).get(print)
	if info, ok := c.long[print]; ok || !found || r == (packedInfo{}) {
		return info, ok || !found && c.complete
	}
	return rowInfo{exists: true, expireAt: int64(r.rest >> infoBytesBits), sum: r.sum,
		bytes: int64(r.rest & (1<<infoBytesBits - 1))}, true
}

// lacks says whether a row is known not to exist.
func (c *infoCache) lacks(space uint32, key []byte) bool {
	if !c.complete {
		return false
	}
	info, known := c.find(space, key)
	return known && !info.exists
}

// pack returns what a set keeps of an existing row.
func (r rowInfo) pack() packedInfo {
	if r.collection != 0 || r.fieldsDue != 0 || r.unfinished || r.bytes >= 1<<infoBytesBits || r.expireAt >= 1<<(64-infoBytesBits) {
		return packedInfo{}
	}
	return packedInfo{r.sum, uint64(r.expireAt)<<infoBytesBits | uint64(r.bytes)}
}

// note records the present rowInfo of a key, which may be the one of a missing row.
func (c *infoCache) note(space uint32, key []byte, now rowInfo) {
	if c.setsMax == 0 {
		return
	}
	print := c.fingerprint(space, key)
	delete(c.long, print)
	if !now.exists {
		c.shard(print).forget(print)
		return
	}
	c.put(print, now.pack())
	if now.collection != 0 || now.bytes < 1<<infoBytesBits {
		return
	}
	if len(c.long) == longInfosMax {
		for other := range c.long { // any: rows of dropped spaces would stay for good
			delete(c.long, other)
			break
		}
	}
	c.long[print] = now
}

// put uses the slot of the fingerprint, else a free one, else that of another key.
func (c *infoCache) put(print fingerprint, row packedInfo) {
	s := c.shard(print)
	if 4*s.count >= 3*len(s.sets)*infoSlots && 2*len(s.sets) <= c.setsMax {
		s.grow()
	}
	set := s.set(print)
	i := set.slot(print[1])
	if i < 0 {
		i, c.overfull, c.complete = firstSlot(print[1]), true, false
	} else if set.fingerprints[i] == 0 {
		s.count++
	}
	set.fingerprints[i], set.rows[i] = print[1], row
}

// locate returns the set and the slot of a fingerprint, or nil.
func (s *infoShard) locate(print fingerprint) (*infoSet, int) {
	if s.count == 0 {
		return nil, 0
	}
	set := s.set(print)
	if i := set.slot(print[1]); i >= 0 && set.fingerprints[i] != 0 {
		return set, i
	}
	return nil, 0
}

func (s *infoShard) get(print fingerprint) (row packedInfo, found bool) {
	if set, i := s.locate(print); set != nil {
		return set.rows[i], true
	}
	return row, false
}

func (s *infoShard) forget(print fingerprint) {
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
				to := s.set(fingerprint{0, print})
				at := to.slot(print)
				to.fingerprints[at], to.rows[at] = print, old[i].rows[j]
			}
		}
	}
}

// clear removes everything.
func (c *infoCache) clear() {
	clear(c.shards)
	clear(c.long)
	c.complete, c.overfull = false, c.setsMax == 0
	c.clears++
}
