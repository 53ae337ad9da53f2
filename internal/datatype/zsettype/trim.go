package zsettype

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// A sorted set range is contiguous only in the score tree. When a trim detaches a range from that tree, its members
// stay in the member tree until a sweep deletes them. While a set has garbage, the score tree is therefore the
// authority on membership.

const (
	// memberEffort is the effort of trimming one member, which has to be looked up in the other tree.
	memberEffort = 256
	// A draft that removes more than 1/movedShare of a set builds new trees from the remaining members.
	movedShare = 16
	// rebuiltMax is the number of members up to which a trimmed set is rebuilt, which disposes of its garbage at once.
	rebuiltMax = datatype.TrimEffort / memberEffort
)

// DeleteRange deletes the members of the ranks [from, to).
func (z *Value) DeleteRange(from, to int64) {
	if from >= to {
		return
	}
	z.dirty = true
	cuts := z.store.Version() >= gate.BoundedCalls
	switch {
	case z.trees == nil:
		z.deletePacked(int(from), int(to))
	case cuts && to-from == z.Len():
		z.trees.DropUnsaved(&z.row)
		z.trees = datatype.NewTrees(z.store) // Save deletes the key
	case !cuts && z.store.InDraft() && (to-from)*movedShare > z.Len():
		z.moveRest(from, to)
	case z.hasTexts():
		texts := freedTexts{z: z, effort: &btree.Effort{Left: z.store.Scaled(datatype.TrimEffort)}}
		z.trees.Trim(z.byScore(), uint64(from), uint64(to), memberEffort, func(key, value []byte) {
			if member, ok := texts.take(key, value); ok {
				z.remove(orderOfHashes, ScoredMember{Member: member})
			}
		})
		texts.end()
	case datatype.RemovesInBulk(z.store, int(to-from)):
		removed := removedMembers{z: z}
		z.trees.Trim(z.byScore(), uint64(from), uint64(to), memberEffort, removed.add)
		datatype.RemoveNames(z.byMember(), removed.hashes, removed.at)
	default:
		z.trees.Trim(z.byScore(), uint64(from), uint64(to), memberEffort, func(key, _ []byte) {
			z.remove(orderOfHashes, scoredKey(key))
		})
	}
	if z.trees != nil && z.trees.HasGarbage() && z.Len() <= rebuiltMax {
		z.rebuild()
	}
}

// rebuild moves the members to new trees, unless they are too large. Save drops the pages of the old trees.
func (z *Value) rebuild() {
	var members ScoredMembers
	bytes, limit := int64(0), z.store.Scaled(datatype.TrimEffort)
	z.Ascend(0, func(m ScoredMember) bool {
		bytes += int64(len(m.Member))
		if bytes <= limit {
			members.Add(m)
		}
		return bytes <= limit
	})
	if bytes <= limit {
		z.trees.DropUnsaved(&z.row)
		z.buildTrees(&members)
	}
}

// copyTrimmed builds new trees from the members. A copy of the pages would need the garbage, because the member tree
// still has its entries.
func copyTrimmed(from, to datatype.Store, key []byte, row *datatype.Row) []byte {
	z := Open(from, key, row)
	next := Value{store: to, large: z.large}
	next.buildTrees(Collect(to, func(yield func(ScoredMember) bool) { z.Ascend(0, yield) }))
	return next.trees.Value(row.Value[0])
}

// moveRest moves all members but those of the ranks [from, to) to new trees, because a draft cannot change existing
// trees.
func (z *Value) moveRest(from, to int64) {
	old := *z
	var first, last ScoredMember // the ends of the removed range
	old.Ascend(from, func(m ScoredMember) bool {
		first = m
		return false
	})
	old.Ascend(to-1, func(m ScoredMember) bool {
		last = m
		return false
	})
	z.trees = datatype.NewTrees(z.store)
	scores := z.byScore().Build()
	var key []byte
	move := func(m ScoredMember) bool {
		key = appendKey(key[:0], orderOfScores, m, 0)
		scores.Add(key, appendValue(nil, orderOfScores, m.Score, 0))
		return true
	}
	old.Ascend(0, func(m ScoredMember) bool { return m.Compare(first) < 0 && move(m) })
	old.Ascend(to, move)
	scores.End()
	names := z.byMember().Build()
	for w := old.HashWalk(); !w.done; w.next() {
		if w.member.Compare(first) < 0 || w.member.Compare(last) > 0 {
			key = append(binary.BigEndian.AppendUint64(key[:0], w.hash), w.member.Member...)
			names.Add(key, appendScore(nil, w.member.Score))
		}
	}
	names.End()
}

// isTrimmed reports whether an entry of the member tree is garbage.
func (z *Value) isTrimmed(m ScoredMember) bool {
	return z.trees.HasGarbage() && !z.hasScored(m)
}

func (z *Value) hasScored(m ScoredMember) bool {
	var c btree.Cursor
	return z.seek(&c, orderOfScores, m)
}

// freeGarbage also deletes the freed members from the member tree. A member of the garbage may have been added again
// since the trim, and may even have been deleted again.
func freeGarbage(store datatype.Store, key []byte, row *datatype.Row, effort *btree.Effort) []byte {
	z := Open(store, key, row)
	var members [][]byte
	var hashes []datatype.HashedName
	effort.PerEntry = memberEffort
	texts := freedTexts{z: z, effort: effort}
	z.trees.Garbage.Free(effort, func(key, value []byte) {
		if member, ok := texts.take(key, value); ok {
			hashes = append(hashes, datatype.Hashed(member, len(members)))
			members = append(members, member)
		}
	})
	for _, h := range datatype.SortByHash(hashes, func(h datatype.HashedName) []byte { return members[h.At] }) {
		var c btree.Cursor
		if z.seekMember(&c, members[h.At]) && !z.hasScored(ScoredMember{members[h.At], z.treeScoreAt(&c)}) {
			c.Remove()
		}
	}
	texts.end()
	return z.trees.Value(z.row.Value[0])
}

// freedTexts deletes the long-member pages of entries removed from the score tree or the garbage. A leaf's size does
// not reflect the size of those pages, so they are charged separately. Once the effort is spent, remaining entries with
// long members become new garbage.
type freedTexts struct {
	z      *Value
	effort *btree.Effort
	pages  []uint64
	rest   *btree.Tree // the new garbage, or nil
	build  *btree.Builder
}

// take returns the member of an entry, or false if the entry becomes garbage.
func (f *freedTexts) take(key, value []byte) (member []byte, ok bool) {
	text := textOf(value)
	if text != 0 && len(f.pages) > 0 && f.effort.Left <= 0 {
		if f.rest == nil {
			f.rest = &btree.Tree{Pages: f.z.byScore().Pages}
			f.build = f.rest.Build()
		}
		f.build.Add(key, value)
		return nil, false
	}
	member = f.z.memberOf(key[orderBytes:], value)
	if text != 0 {
		f.pages = append(f.pages, text)
		f.effort.Left -= int64(len(member))
	}
	return member, true
}

// end must be called when the member tree no longer refers to the texts.
func (f *freedTexts) end() {
	for _, text := range f.pages {
		f.z.deleteText(text)
	}
	if f.rest != nil {
		f.build.End()
		f.z.trees.Garbage.Add([]uint64{f.rest.Top})
	}
}

// removedMembers collects the members that have left the score tree but not yet the member tree. Before
// gate.BoundedCalls their number is unlimited, so long members are not kept in memory but looked up again.
type removedMembers struct {
	z            *Value
	hashes       []datatype.HashedName
	members      [][]byte       // nil for a long member
	fingerprints map[int]uint64 // a second hash of each long member, which identifies it
}

// keptMemberMax is the length up to which removedMembers keeps a member.
const keptMemberMax = btree.PageBytes

var fingerprintSeed = maphash.MakeSeed()

// add adds the member of an entry of the score tree.
func (r *removedMembers) add(key, _ []byte) {
	member, at := key[scoreBytes:], len(r.members)
	r.hashes = append(r.hashes, datatype.Hashed(member, at))
	if len(member) > keptMemberMax && r.z.store.Version() < gate.BoundedCalls {
		if r.fingerprints == nil {
			r.fingerprints = map[int]uint64{}
		}
		r.fingerprints[at] = maphash.Bytes(fingerprintSeed, member)
		member = nil
	}
	r.members = append(r.members, member)
}

// at returns a collected member. Looking up a long member adds nothing to the cost of the call.
func (r *removedMembers) at(h datatype.HashedName) []byte {
	wanted, long := r.fingerprints[h.At]
	if !long {
		return r.members[h.At]
	}
	defer r.z.store.WaiveCost()()
	var c btree.Cursor
	hash := binary.BigEndian.AppendUint64(nil, h.Key)
	for r.z.byMember().Seek(&c, hash); c.Valid() && bytes.HasPrefix(c.Key(), hash); c.Forward() {
		if member := c.Key()[datatype.HashBytes:]; maphash.Bytes(fingerprintSeed, member) == wanted {
			return member
		}
	}
	return nil
}
