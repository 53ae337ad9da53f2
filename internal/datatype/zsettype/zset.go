// Package zsettype implements sorted sets, and the merge of sets and sorted sets in hash order.
package zsettype

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// scoreBytes is the size of a score. packedScore is the largest overhead of a packed member.
const (
	scoreBytes  = 8
	packedScore = 1 + scoreBytes + binary.MaxVarintLen32
)

// ScoredMember is an element of a sorted set.
type ScoredMember struct {
	Member []byte
	Score  float64
}

// Compare orders elements by score, then by the bytes of the member. The scores 0 and -0 are equal.
func (m ScoredMember) Compare(other ScoredMember) int {
	switch {
	case m.Score < other.Score:
		return -1
	case m.Score > other.Score:
		return 1
	}
	return bytes.Compare(m.Member, other.Member)
}

// Value is the sorted set at a key. Save stores changes.
//
// A packed set has its members in order, each with the bits of its score. A set in pages has two trees. The tree of
// members is in hash order and maps members to scores. The tree of scores is ordered by score and member.
type Value struct {
	store  datatype.Store
	key    []byte
	row    datatype.Row // has Kind 0 if the key did not exist
	large  bool
	packed []ScoredMember  // in order; unused if in trees
	bytes  int             // upper limit for the size of packed
	trees  *datatype.Trees // nil if packed
	dirty  bool

	anyLength bool // see AnyLength
}

// Open returns the sorted set at a key. row is its row, of Kind ZSet, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Value {
	z := &Value{store: store, key: key}
	if row == nil {
		return z
	}
	z.row = *row
	switch {
	case len(row.Value) == 0:
		store.Fail(datatype.Damaged(key))
	case row.CollectionID() != 0:
		z.trees, z.large = datatype.OpenTrees(store, row.Value), row.Value[0]&datatype.FormLarge != 0
	default:
		z.large = row.Value[0]&datatype.FormLarge != 0
		z.unpack(row.Value[1:])
	}
	return z
}

// Replace replaces the value at a key with a new sorted set, or deletes the key if there are no members. The members
// must be distinct. Replace reorders the list.
func Replace(store datatype.Store, key []byte, members *ScoredMembers) {
	z := &Value{store: store, key: key, dirty: true}
	z.Expect(members.Len())
	z.large = z.large || int64(members.long) > store.Packing().ZSetValue
	z.bytes = members.text + members.Len()*packedScore
	if z.bytes > datatype.PackedLargeMax && (z.large || z.bytes > datatype.PackedMax) {
		z.buildTrees(members)
	} else {
		members.inOrder(orderOfScores, func(m ScoredMember) {
			z.packed = append(z.packed, ScoredMember{m.Member, z.normalize(m.Score)})
		})
	}
	z.Save()
}

func (z *Value) unpack(b []byte) {
	z.bytes = len(b)
	count := 0
	for range datatype.PackedEntries(b) {
		count++
	}
	z.packed = make([]ScoredMember, 0, count+1)
	for _, kv := range datatype.PackedEntries(b) {
		if len(kv[1]) != scoreBytes {
			z.store.Fail(datatype.Damaged(z.key))
			return
		}
		z.packed = append(z.packed, ScoredMember{kv[0], scoreOf(kv[1])})
	}
}

func scoreOf(b []byte) float64 { return math.Float64frombits(binary.BigEndian.Uint64(b)) }

func appendScore(dst []byte, score float64) []byte {
	return binary.BigEndian.AppendUint64(dst, math.Float64bits(score))
}

// treeScore returns the key of a member in the tree of scores: eight bytes that sort like the score, then the member.
// The scores 0 and -0 have the same key, and the value of the entry distinguishes them.
func treeScore(m ScoredMember) []byte {
	return appendTreeScore(make([]byte, 0, scoreBytes+len(m.Member)), m)
}

func appendTreeScore(dst []byte, m ScoredMember) []byte {
	return append(binary.BigEndian.AppendUint64(dst, scoreOrder(m.Score)), m.Member...)
}

// zeroSign returns the value of a member in the tree of scores, which distinguishes -0 from 0.
func zeroSign(score float64) []byte {
	if score == 0 && math.Signbit(score) {
		return negativeZero
	}
	return nil
}

var negativeZero = []byte{1}

// scoredAt returns the element at a cursor in the tree of scores.
func scoredAt(c *btree.Cursor) ScoredMember {
	key, value := c.Entry()
	m := scoredKey(key)
	if len(value) > 0 {
		m.Score = math.Copysign(0, -1)
	}
	return m
}

// scoredKey returns the element for a key in the tree of scores, without the sign of zero. The bound in a branch may be
// only a prefix of a key. It then stands for the first element that can have this prefix.
func scoredKey(key []byte) ScoredMember {
	var score [scoreBytes]byte
	n := copy(score[:], key)
	bits := binary.BigEndian.Uint64(score[:])
	if bits>>63 != 0 {
		bits &^= 1 << 63
	} else {
		bits = ^bits
	}
	return ScoredMember{key[n:], math.Float64frombits(bits)}
}

func (z *Value) byMember() *btree.Tree { return &z.trees.Tree[0] }

func (z *Value) byScore() *btree.Tree { return &z.trees.Tree[1] }

// Len returns the number of members.
func (z *Value) Len() int64 {
	if z.trees != nil {
		return int64(z.byScore().Count)
	}
	return int64(len(z.packed))
}

// Large reports whether the set has outgrown Redis's listpack.
func (z *Value) Large() bool { return z.large }

// Expect announces how many members will be set, some of which may exist. Redis does not use a listpack for
// a set that it expects to become large.
func (z *Value) Expect(members int) {
	if int64(members) > z.store.Packing().ZSetEntries && !z.large {
		z.large, z.dirty = true, true
	}
}

// AnyLength makes an empty set ignore the lengths of members, as Redis does when it restores a listpack.
func (z *Value) AnyLength() { z.anyLength = true }

// Score returns the score of a member, and whether the member exists.
func (z *Value) Score(member []byte) (float64, bool) {
	if z.trees == nil {
		if i := z.find(member); i >= 0 {
			return z.packed[i].Score, true
		}
		return 0, false
	}
	var c btree.Cursor
	if !z.byMember().Seek(&c, datatype.NameKey(member)) {
		return 0, false
	}
	return z.memberScoreAt(&c, member)
}

// memberScoreAt returns the score at a cursor in the tree of members, and false if the entry is garbage.
func (z *Value) memberScoreAt(c *btree.Cursor, member []byte) (float64, bool) {
	score := z.treeScoreAt(c)
	if z.isTrimmed(ScoredMember{member, score}) {
		return 0, false
	}
	return score, true
}

// treeScoreAt returns the score at a cursor in the tree of members.
func (z *Value) treeScoreAt(c *btree.Cursor) float64 {
	value := c.Value()
	if len(value) != scoreBytes {
		z.store.Fail(datatype.ErrCollection)
		return 0
	}
	return scoreOf(value)
}

// find returns the place of a packed member, or -1.
func (z *Value) find(member []byte) int {
	return slices.IndexFunc(z.packed, func(m ScoredMember) bool { return bytes.Equal(m.Member, member) })
}

// Rank returns the rank of a member, counted from 0, and its score.
func (z *Value) Rank(member []byte) (rank int64, score float64, found bool) {
	if z.trees == nil {
		i := z.find(member)
		if i < 0 {
			return 0, 0, false
		}
		return int64(i), z.packed[i].Score, true
	}
	if score, found = z.Score(member); !found {
		return 0, 0, false
	}
	var c btree.Cursor
	z.byScore().Seek(&c, treeScore(ScoredMember{member, score}))
	return int64(c.Rank()), score, true
}

// Set sets the score of a member. The score must not be NaN.
func (z *Value) Set(member []byte, score float64) {
	z.Update(member, func(float64, bool) (float64, bool) { return score, true })
}

// Update sets the score of a member to the result of change, unless change returns set = false. change gets the current
// score if the member exists. Setting an equal score changes nothing.
func (z *Value) Update(member []byte, change func(old float64, found bool) (score float64, set bool)) {
	if z.trees == nil {
		if i := z.find(member); i >= 0 {
			old := z.packed[i]
			if score, set := change(old.Score, true); set && score != old.Score {
				z.packed = slices.Delete(z.packed, i, i+1)
				z.insert(ScoredMember{old.Member, score})
			}
			return
		}
		score, set := change(0, false)
		if !set {
			return
		}
		z.grow(member)
		size := z.bytes + len(member) + packedScore
		if size <= datatype.PackedLargeMax || !z.large && size <= datatype.PackedMax {
			z.bytes = size
			z.insert(ScoredMember{member, score})
			return
		}
		z.toTrees()
		change = func(float64, bool) (float64, bool) { return score, true }
	}
	z.updateTrees(member, change)
}

// grow marks the set as large if the member that is about to be added exceeds Redis's listpack.
func (z *Value) grow(member []byte) {
	p := z.store.Packing()
	z.large = z.large || z.Len() >= p.ZSetEntries || !z.anyLength && int64(len(member)) > p.ZSetValue
}

// normalize returns a score as the set keeps it: a listpack has no -0.
func (z *Value) normalize(score float64) float64 {
	if score == 0 && !z.large {
		return 0
	}
	return score
}

// insert inserts an element among the packed ones.
func (z *Value) insert(m ScoredMember) {
	z.dirty = true
	m.Score = z.normalize(m.Score)
	i := sort.Search(len(z.packed), func(i int) bool { return z.packed[i].Compare(m) > 0 })
	z.packed = slices.Insert(z.packed, i, m)
}

func (z *Value) updateTrees(member []byte, change func(old float64, found bool) (score float64, set bool)) {
	var c btree.Cursor
	field := datatype.NameKey(member)
	old, found := 0.0, false
	listed := z.byMember().Seek(&c, field)
	if listed {
		old, found = z.memberScoreAt(&c, member)
	}
	if !found {
		score, set := change(0, false)
		if !set {
			return
		}
		z.store.CheckSize(3 * int64(len(member))) // a copy in each tree, and one for the lookup
		z.grow(member)
		if score = z.normalize(score); listed {
			c.Set(appendScore(nil, score))
		} else {
			c.Insert(field, appendScore(nil, score))
		}
		z.insertScore(ScoredMember{member, score})
		return
	}
	score, set := change(old, true)
	if !set || score == old {
		return
	}
	score = z.normalize(score)
	c.Set(appendScore(nil, score))
	z.dirty = true
	if !z.byScore().Seek(&c, treeScore(ScoredMember{member, old})) {
		z.store.Fail(datatype.ErrCollection)
		return
	}
	c.Move(treeScore(ScoredMember{member, score}), zeroSign(score))
}

func (z *Value) insertScore(m ScoredMember) {
	z.dirty = true
	var c btree.Cursor
	key := treeScore(m)
	z.byScore().Seek(&c, key)
	c.Insert(key, zeroSign(m.Score))
}

// remove removes an entry that one of the trees must have.
func (z *Value) remove(from *btree.Tree, key []byte) {
	z.dirty = true
	var c btree.Cursor
	if from.Seek(&c, key) {
		c.Remove()
	} else {
		z.store.Fail(datatype.ErrCollection)
	}
}

// toTrees moves a packed set to trees.
func (z *Value) toTrees() {
	var members ScoredMembers
	for _, m := range z.packed {
		members.Add(m)
	}
	z.buildTrees(&members)
	z.packed = nil
}

// buildTrees stores the members in new trees. It reorders the list.
func (z *Value) buildTrees(members *ScoredMembers) {
	z.trees = datatype.NewTrees(z.store)
	var key, value []byte
	scores := z.byScore().Build()
	members.inOrder(orderOfScores, func(m ScoredMember) {
		m.Score = z.normalize(m.Score)
		key = appendTreeScore(key[:0], m)
		scores.Add(key, zeroSign(m.Score))
	})
	scores.End()
	names := z.byMember().Build()
	members.inOrder(orderOfHashes, func(m ScoredMember) {
		key = datatype.AppendNameKey(key[:0], m.Member)
		value = appendScore(value[:0], z.normalize(m.Score))
		names.Add(key, value)
	})
	names.End()
}

// Delete deletes a member, and reports whether it existed.
func (z *Value) Delete(member []byte) bool {
	if z.trees == nil {
		i := z.find(member)
		if i >= 0 {
			z.deletePacked(i, i+1)
		}
		return i >= 0
	}
	var c btree.Cursor
	if !z.byMember().Seek(&c, datatype.NameKey(member)) {
		return false
	}
	score, found := z.memberScoreAt(&c, member)
	if found {
		c.Remove()
		z.remove(z.byScore(), treeScore(ScoredMember{member, score}))
	}
	return found
}

func (z *Value) deletePacked(from, to int) {
	for _, m := range z.packed[from:to] {
		z.bytes -= len(m.Member) + 1 + scoreBytes
	}
	z.packed = slices.Delete(z.packed, from, to)
	z.dirty = true
}

// Save stores the changes. It deletes the key of an empty set.
func (z *Value) Save() {
	switch {
	case !z.dirty:
		return
	case z.Len() == 0:
		z.trees.DropUnsaved(&z.row)
		z.store.Delete(z.key)
		return
	}
	z.row.Kind = datatype.ZSet
	form := datatype.FormOf(z.large)
	if z.trees != nil {
		z.row.Value = z.trees.Value(form)
	} else {
		z.row.Value = z.pack(form)
	}
	z.store.PutShared(z.key, z.row)
}

func (z *Value) pack(form byte) []byte {
	b := append(make([]byte, 0, 1+z.bytes), form)
	var score [scoreBytes]byte
	for _, m := range z.packed {
		b = datatype.AppendPacked(b, m.Member, appendScore(score[:0], m.Score))
	}
	return b
}

// Ascend calls fn with the members from a rank on until fn returns false.
func (z *Value) Ascend(from int64, fn func(m ScoredMember) bool) {
	if z.trees == nil {
		for i := from; i < z.Len(); i++ {
			if !fn(z.packed[i]) {
				return
			}
		}
		return
	}
	var c btree.Cursor
	for z.byScore().SeekRank(&c, uint64(from)); c.Valid(); c.Forward() {
		if !fn(scoredAt(&c)) {
			return
		}
	}
}

// Descend calls fn with the members from a rank on, in descending order, until fn returns false.
func (z *Value) Descend(from int64, fn func(m ScoredMember) bool) {
	if z.trees == nil {
		for i := from; i >= 0; i-- {
			if !fn(z.packed[i]) {
				return
			}
		}
		return
	}
	var c btree.Cursor
	z.byScore().SeekRank(&c, uint64(from+1))
	for c.Back() && fn(scoredAt(&c)) {
	}
}

// First returns the lowest rank, not below from, of a member that matches, or Len. All members after a
// matching one must match, too.
func (z *Value) First(from int64, is func(m ScoredMember) bool) int64 {
	if z.trees == nil {
		for from < z.Len() && !is(z.packed[from]) {
			from++
		}
		return from
	}
	var c btree.Cursor
	z.byScore().SeekFirst(&c, func(key []byte) bool { return is(scoredKey(key)) })
	return max(from, int64(c.Rank()))
}

// Last returns the highest rank, below before, of a member that matches, or -1. All members before a
// matching one must match, too.
func (z *Value) Last(before int64, is func(m ScoredMember) bool) int64 {
	if z.trees == nil {
		for before--; before >= 0 && !is(z.packed[before]); before-- {
		}
		return before
	}
	return min(before, z.First(0, func(m ScoredMember) bool { return !is(m) })) - 1
}

// Scan calls fn with members from a cursor on until fn returns false, as dict.Dict.Scan does.
func (z *Value) Scan(from uint64, fn func(m ScoredMember) bool) (next uint64) {
	if z.trees == nil {
		for _, m := range z.packed {
			fn(m)
		}
		return 0
	}
	const passedMax = 1000
	passed := 0
	return datatype.ScanTree(z.store, z.byMember(), from, func(member, score []byte) bool {
		m := ScoredMember{member, scoreOf(score)}
		if z.isTrimmed(m) {
			passed++
			return passed < passedMax
		}
		return fn(m)
	})
}
