package fsm

import (
	"sync"

	"github.com/cespare/xxhash/v2"
)

// Every logical database keeps the sum of the hashes of its rows. The sum does not depend on the order of
// rows, and every write updates it: it adds the hash of the new row and subtracts that of the old one.
// Replicas that have applied the same entries have the same sums, whatever their files and caches look like.
// Wrong rows show up as different sums, or do not add up to the sum of their database: see Machine.Hash and
// Machine.Check.

// rowSum returns what a row adds to the sum of its database. hash is that of its key.
func rowSum(hash uint64, r *Row) uint64 { return rowSumOf(hash, r, xxhash.Sum64(r.Value)) }

// rowSumOf is rowSum of a row whose value has this hash.
func rowSumOf(hash uint64, r *Row, value uint64) uint64 {
	s := mix(hash + uint64(r.Kind)*golden)
	s = mix(s + uint64(r.ExpireAt))
	s = mix(s + r.Version)
	return mix(s + value)
}

// hash returns a hash of the whole logical state at a time of the log. An empty database adds nothing, so that
// this is cheap enough for every entry.
func (ks *keyspace) hash(time int64) uint64 {
	h := mix(uint64(time) + golden)
	if ks.settings != (Settings{Packing: DefaultPacking}) {
		h += xxhash.Sum64(ks.settings.encode())
	}
	if ks.version != 0 {
		h += mix(ks.version ^ golden)
	}
	if s := &ks.settings; s.Version > 1 {
		h += mix((uint64(s.UnitMB)<<32 | uint64(s.Version)) * golden)
		h += mix(ks.metaSum+golden) + mix(ks.spacesSum()) + uint64(s.Fsync)*golden + s.Following.sum()
	}
	if ks.ahead != 0 {
		h += mix(uint64(ks.ahead) - golden)
	}
	for i := range ks.dbs {
		if d := &ks.dbs[i]; d.keys != 0 {
			h += mix(mix(mix(mix(d.sum+uint64(i+1)*golden)+uint64(d.keys))+uint64(d.expires)) + uint64(d.bytes))
		}
	}
	return h
}

// spacesSum returns a hash of the numbers of all spaces. They are only names, but nodes that disagree on them have
// executed different things, even if all databases are empty.
func (ks *keyspace) spacesSum() uint64 {
	h := uint64(ks.nextSpace)
	for i := range ks.dbs {
		h = h*golden + uint64(ks.dbs[i].space)
	}
	return h
}

// hashesKept is the number of entries whose hashes are remembered. Replicas that keep up with each other are
// less far apart.
const hashesKept = 4096

// hashRing remembers the hashes of the state after the latest entries.
type hashRing struct {
	mu sync.Mutex
	at [hashesKept]stateHash
}

type stateHash struct{ index, hash uint64 }

func (r *hashRing) note(index, hash uint64) {
	r.mu.Lock()
	r.at[index%hashesKept] = stateHash{index, hash}
	r.mu.Unlock()
}

func (r *hashRing) find(index uint64) (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.at[index%hashesKept]
	return s.hash, s.index == index && index != 0
}

// Hash returns the hash of the logical state (keys, values, expiry times, versions, time of the log, and from
// cluster version 2 on Meta and the numbers of spaces) right after an entry. It is the same on all replicas. ok is false if the entry was not applied yet, or too long
// ago.
func (m *Machine) Hash(index uint64) (hash uint64, ok bool) { return m.hashes.find(index) }
