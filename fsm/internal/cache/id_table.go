package cache

import (
	"encoding/binary"

	"redoubt/fsm/internal/prefetch"
)

// IDTable is a hash table for keys that are already hashes. An id's bits select its slot directly, and collisions are
// resolved by linear probing (Knuth vol. 3, 6.4). Most lookups touch one cache line, whereas a Go map touches two. The
// zero value of V represents a missing entry.
type IDTable[V comparable] struct {
	slots []tableSlot[V] // a power of two, at least a quarter of them free
	count int
}

type tableSlot[V comparable] struct {
	packedID [8]byte // a uint64 would pad the slot of a 32-bit value by a third
	value    V
}

func (s *tableSlot[V]) id() uint64 { return binary.LittleEndian.Uint64(s.packedID[:]) }

const idTableMin = 16 // slots

// place returns the first slot to probe for id. It skips the low bits, which select the cache shard.
func (t *IDTable[V]) place(id uint64) int { return int(id/shardCount) & (len(t.slots) - 1) }

// partOf returns which of n equal partitions contains id's first probe slot. It is stable until the table is resized.
func (t *IDTable[V]) partOf(id uint64, n int) int { return t.place(id) * n / len(t.slots) }

// eachInPart visits the values of one of n parts, including those that collisions have pushed beyond its end.
func (t *IDTable[V]) eachInPart(part, n int, visit func(V)) {
	var none V
	size := len(t.slots)
	first, end := (part*size+n-1)/n, ((part+1)*size+n-1)/n
	for i := first; first < end && i < first+size; i++ {
		s := &t.slots[i&(size-1)]
		if s.value == none && i >= end {
			return
		}
		if place := t.place(s.id()); s.value != none && first <= place && place < end {
			visit(s.value)
		}
	}
}

// find returns the slot of id, or the free slot where it belongs. The table must have slots.
func (t *IDTable[V]) find(id uint64) int {
	var none V
	i := t.place(id)
	for t.slots[i].id() != id && t.slots[i].value != none {
		i = (i + 1) & (len(t.slots) - 1)
	}
	return i
}

// Get returns the value of id, or the zero value.
func (t *IDTable[V]) Get(id uint64) (value V) {
	if t.count == 0 {
		return value
	}
	return t.slots[t.find(id)].value
}

// Prefetch prefetches the slot for an ID.
func (t *IDTable[V]) Prefetch(id uint64) {
	if t.count > 0 {
		prefetch.Value(&t.slots[t.place(id)])
	}
}

// Set stores a non-zero value for id and returns the previous value.
func (t *IDTable[V]) Set(id uint64, value V) (previous V) {
	if 4*t.count >= 3*len(t.slots) {
		t.moveTo(make([]tableSlot[V], max(2*len(t.slots), idTableMin)))
	}
	var none V
	s := &t.slots[t.find(id)]
	if s.value == none {
		t.count++
	}
	previous = s.value
	binary.LittleEndian.PutUint64(s.packedID[:], id)
	s.value = value
	return previous
}

// shrink halves the table if it is nearly empty.
func (t *IDTable[V]) shrink() {
	if len(t.slots) > max(8*t.count, idTableMin) {
		t.moveTo(make([]tableSlot[V], len(t.slots)/2))
	}
}

// IsSparse reports whether removing each id is faster than Clear.
func (t *IDTable[V]) IsSparse() bool { return 32*t.count < len(t.slots) }

// Clear removes all ids, and keeps the memory.
func (t *IDTable[V]) Clear() {
	clear(t.slots)
	t.count = 0
}

// Inherit empties another table, and takes over its memory if that is larger.
func (t *IDTable[V]) Inherit(from *IDTable[V]) {
	if len(from.slots) > len(t.slots) {
		clear(from.slots)
		t.moveTo(from.slots)
	}
	*from = IDTable[V]{}
}

// moveTo moves the contents to other slots, which are all free.
func (t *IDTable[V]) moveTo(slots []tableSlot[V]) {
	old := t.slots
	t.slots = slots
	var none V
	for _, s := range old {
		if s.value != none {
			t.slots[t.find(s.id())] = s
		}
	}
}

// Remove removes id and closes the gap, so that lookups still find the ids behind it.
func (t *IDTable[V]) Remove(id uint64) {
	if t.count == 0 {
		return
	}
	var none V
	mask := len(t.slots) - 1
	hole := t.find(id)
	if t.slots[hole].value == none {
		return
	}
	for i := (hole + 1) & mask; t.slots[i].value != none; i = (i + 1) & mask {
		if (i-t.place(t.slots[i].id()))&mask >= (i-hole)&mask {
			t.slots[hole] = t.slots[i]
			hole = i
		}
	}
	t.slots[hole] = tableSlot[V]{}
	t.count--
}
