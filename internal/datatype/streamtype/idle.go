package streamtype

import (
	"cmp"
	"encoding/binary"
	"iter"
)

// The idle index orders a group's pending entries by last delivery time. It is built lazily, so that only groups that
// claim idle entries pay for it: the first claims extend it incrementally in ID order, and Group.indexed is the highest
// ID covered so far.

// indexedAtOnce is how many pending entries one call adds to the index.
const indexedAtOnce = 100_000

// idleKey returns the key of a pending entry in the index.
func (g *Group) idleKey(p Pending) []byte {
	const signBit = 1 << 63 // so that negative times come first
	return p.ID.appendTo(binary.BigEndian.AppendUint64(numberedKey(idleKey, g.number),
		cmp.Or(p.turn, g.s.pageTime(p.Time)^signBit)))
}

// indexes reports whether the index covers an id.
func (g *Group) indexes(id ID) bool {
	return g.indexed != ID{} && id.Compare(g.indexed) <= 0
}

// IsIndexed reports whether Idle finds all entries.
func (g *Group) IsIndexed() bool { return g.indexed == MaxID }

// Index takes the next step in building the index, unless the index is complete.
func (g *Group) Index() {
	if g.IsIndexed() {
		return
	}
	from, _ := g.indexed.Next()
	var keys [][]byte
	g.indexed = MaxID
	for p := range g.Pending(from) {
		keys = append(keys, g.idleKey(p))
		if int64(len(keys)) == g.s.store.Scaled(indexedAtOnce) {
			g.indexed = p.ID
			break
		}
	}
	for _, key := range keys {
		g.s.put(key, nil)
	}
	g.Save()
}

// Idle iterates over the entries in the index, beginning with the least recently delivered. The group must not change
// meanwhile.
func (g *Group) Idle() iter.Seq[Pending] {
	prefix := numberedKey(idleKey, g.number)
	return g.listedPending(prefix, prefix)
}

// HideIdle removes a pending entry from the index. It is for entries that were deleted from the stream, and so cannot
// be claimed.
func (g *Group) HideIdle(p Pending) { g.s.drop(g.idleKey(p)) }

// indexDelivery records a delivery in the index. old is the previous state of the entry, or zero if the entry was not
// pending.
func (g *Group) indexDelivery(old, p Pending) {
	if !g.indexes(p.ID) {
		return
	}
	if old.consumer != 0 {
		g.s.drop(g.idleKey(old))
	}
	g.s.put(g.idleKey(p), nil)
}
