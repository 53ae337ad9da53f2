package command

import (
	"bytes"
	"hash/maphash"
	"iter"
	"slices"
)

// copier copies short strings into shared blocks. A member of a collection points into a page, and would otherwise pin
// the whole page.
type copier struct{ free []byte }

const (
	copierBytes = 64 << 10
	copierMax   = 4 << 10 // longer texts get memory of their own
)

// clone returns a copy, which is not nil.
func (c *copier) clone(b []byte) []byte {
	if len(b) > copierMax {
		return bytes.Clone(b)
	}
	if c.free == nil || len(b) > cap(c.free)-len(c.free) {
		c.free = make([]byte, 0, min(max(2*cap(c.free), copierMax), copierBytes))
	}
	start := len(c.free)
	c.free = append(c.free, b...)
	return c.free[start:len(c.free):len(c.free)]
}

// members is a set of strings in insertion order. A map of strings would take twice the memory.
type members struct {
	all    [][]byte
	slots  []uint32 // hash table of indexes in all, plus one; the length is a power of two
	copier copier
}

var memberSeed = maphash.MakeSeed() // nothing depends on it but speed

// slot returns the place of a member in slots, or where it would be.
func (m *members) slot(member []byte) *uint32 {
	at := maphash.Bytes(memberSeed, member)
	for ; ; at++ {
		slot := &m.slots[at&uint64(len(m.slots)-1)]
		if *slot == 0 || bytes.Equal(m.all[*slot-1], member) {
			return slot
		}
	}
}

// add adds a copy of a member unless it is known, and returns its index.
func (m *members) add(member []byte) (index int, added bool) {
	if 2*len(m.all) >= len(m.slots) {
		m.slots = make([]uint32, max(16, 2*len(m.slots)))
		for i := range m.all {
			*m.slot(m.all[i]) = uint32(i + 1)
		}
	}
	slot := m.slot(member)
	if *slot != 0 {
		return int(*slot - 1), false
	}
	m.all = append(m.all, m.copier.clone(member))
	*slot = uint32(len(m.all))
	return len(m.all) - 1, true
}

func (m *members) has(member []byte) bool { return len(m.all) > 0 && *m.slot(member) != 0 }

// collect returns copies of the elements of an iteration.
func collect(all iter.Seq[[]byte]) (out [][]byte) {
	var c copier
	for member := range all {
		out = append(out, c.clone(member))
	}
	return slices.Clip(out)
}
