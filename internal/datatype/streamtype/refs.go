package streamtype

import (
	"math"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// References determines which entries the consumer groups of a stream still need. A query takes one lookup in each
// group, however many entries are pending.
type References struct {
	groups []*Group
	read   ID // every group has read the entries up to here
}

// References returns the references of the current groups. The result is valid until a group is created, is deleted or
// reads more entries.
func (s *Value) References() *References {
	r := &References{read: MaxID}
	for g := range s.Groups() {
		r.groups = append(r.groups, g)
		if g.LastID.Compare(r.read) < 0 {
			r.read = g.LastID
		}
	}
	return r
}

// Need reports whether some group has not yet read or not yet acknowledged an entry.
func (r *References) Need(id ID) bool {
	if id.Compare(r.read) > 0 {
		return true
	}
	for _, g := range r.groups {
		if _, pending := g.FindPending(id); pending {
			return true
		}
	}
	return false
}

// Forget removes an entry from the pending entries of all groups, and reports whether it was pending in any.
func (r *References) Forget(id ID) (forgotten bool) {
	for _, g := range r.groups {
		forgotten = g.Forget(id) || forgotten
	}
	return forgotten
}

// first returns the lowest id that is pending in a group. With unread, entries that a group has not read count, too.
func (r *References) first(unread bool) ID {
	first := MaxID
	if next, ok := r.read.Next(); ok && unread {
		first = next
	}
	for _, g := range r.groups {
		for p := range g.Pending(ID{}) {
			if p.ID.Compare(first) < 0 {
				first = p.ID
			}
			break
		}
	}
	return first
}

// TrimOptions describes which entries TrimReferences deletes from the beginning of a stream.
type TrimOptions struct {
	// Below, Length and Limit have the same meaning as in TrimBlocks.
	Below         ID
	Length, Limit int64
	// Acked keeps the entries that a group still needs. Without it, deleted entries also cease to be pending.
	Acked bool
	// KeptMax is how many entries a call may examine without deleting them.
	KeptMax int64
}

// trimmedMax limits the entries that TrimReferences deletes one at a time, although it always finishes a block.
// trimmedCostMax limits the cost of that, since each entry may be pending in every group.
const trimmedMax, trimmedCostMax = 100_000, 25_000_000

// TrimReferences is like Trim, but takes consumer groups into account. As in Redis, it visits the blocks in order, and
// stops at the first block that does not have to be deleted entirely. If it reaches a limit, the next call continues
// after the entries that were kept. It returns the number of deleted entries, and whether the stream has to be saved.
func (s *Value) TrimReferences(t TrimOptions) (removed int64, changed bool) {
	refs := s.References()
	at := ID{}
	kept := int64(0)
	if t.Acked {
		at = s.trimmedTo()
	}
	costMax := int64(math.MaxInt64)
	if s.store.Version() >= gate.BoundedCalls {
		removed = s.trimUnreferenced(refs, &t)
		costMax = s.store.Cost() + s.store.Scaled(trimmedCostMax)
	}
	for limit := removed + trimmedMax; removed < limit && kept < t.KeptMax && s.store.Cost() < costMax; {
		ids := s.blockFrom(at)
		n, length := int64(len(ids)), s.Len()
		at = ID{}
		if n == 0 || t.Limit > 0 && removed+n > t.Limit || t.Below == at && length <= t.Length {
			break
		}
		last := ids[n-1]
		whole := length-n >= t.Length || last.Compare(t.Below) < 0
		gone := ids[:0]
		for _, id := range ids {
			if id.Compare(t.Below) >= 0 && length <= t.Length {
				break
			}
			if t.Acked && refs.Need(id) {
				kept++
				continue
			}
			if !t.Acked {
				refs.Forget(id)
			}
			gone = append(gone, id)
			length--
		}
		removed += int64(s.entries().RemoveKeys(len(gone), func(i int) []byte { return gone[i].appendTo(nil) }))
		s.replicateRemoval(gone)
		if !whole || t.Acked && last.Compare(refs.read) > 0 {
			break
		}
		at, _ = last.Next()
	}
	changed = removed > 0
	if t.Acked && at != s.trimmedTo() {
		s.setTrimmedTo(at)
		changed = true
	}
	return removed, changed
}

// trimUnreferenced deletes the leading blocks that no group refers to, and returns the number of their entries.
func (s *Value) trimUnreferenced(refs *References, t *TrimOptions) int64 {
	n := s.excess(t.Below, t.Length, t.Limit)
	if n > 0 {
		n = s.blockStart(min(n, s.rankOf(refs.first(t.Acked))))
	}
	s.trees.Trim(s.entries(), 0, uint64(n), 0, nil)
	s.replicateTrim(n)
	return n
}

// blockFrom returns the ids from the first entry at or after id to the end of that entry's block.
func (s *Value) blockFrom(id ID) (ids []ID) {
	var c btree.Cursor
	first := uint64(0)
	for s.entries().Seek(&c, id.appendTo(nil)); c.Valid() && len(ids) < trimmedMax; c.Forward() {
		number, _ := s.blockOf(c.Value())
		if len(ids) == 0 {
			first = number
		}
		if number != first {
			break
		}
		ids = append(ids, idAtEnd(c.Key()))
	}
	return ids
}

// trimmedTo returns where TrimReferences continues.
func (s *Value) trimmedTo() ID {
	var c btree.Cursor
	if !s.groups().Seek(&c, []byte{trimmedKey}) {
		return ID{}
	}
	return idAtEnd(c.Value())
}

func (s *Value) setTrimmedTo(id ID) {
	if id == (ID{}) {
		s.drop([]byte{trimmedKey})
	} else {
		s.put([]byte{trimmedKey}, id.appendTo(nil))
	}
}
