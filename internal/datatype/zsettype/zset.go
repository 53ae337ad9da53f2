// Package zsettype implements the sorted set data type. It also merges sets and sorted sets in hash order for union and
// intersection commands.
package zsettype

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

const (
	// scoreBytes is the size of a score.
	scoreBytes = 8
	// orderBytes is the size of the hash or the score at the beginning of a key.
	orderBytes = 8
	// packedScore is the largest overhead of a packed member.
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
// A packed set has its members in order, each with the bits of its score. A set in pages has two trees. The member tree
// is in hash order and maps members to scores. The score tree is ordered by score and member. Long members are stored
// outside the trees: see long.go.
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
	return OpenIn(new(Value), nil, store, key, row)
}

// OpenIn is like Open, but uses the preallocated z and trees, which must be zero. trees may be nil.
func OpenIn(z *Value, trees *datatype.Trees, store datatype.Store, key []byte, row *datatype.Row) *Value {
	z.store = store
	z.key = key
	if row == nil {
		return z
	}
	z.row = *row
	switch {
	case len(row.Value) == 0:
		store.Fail(datatype.Damaged(key))
	case row.CollectionID() != 0:
		z.trees, z.large = datatype.OpenTreesIn(trees, store, row.Value), row.Value[0]&datatype.FormLarge != 0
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
	count := datatype.CountPacked(b)
	z.packed = make([]ScoredMember, count, count+1)
	at := 0
	for i := range z.packed {
		member, score, end := datatype.PackedEntryAt(b, at)
		if len(score) != scoreBytes {
			z.packed = z.packed[:i]
			z.store.Fail(datatype.Damaged(z.key))
			return
		}
		z.packed[i] = ScoredMember{member, scoreOf(score)}
		at = end
	}
}

func scoreOf(b []byte) float64 { return math.Float64frombits(binary.BigEndian.Uint64(b)) }

func appendScore(dst []byte, score float64) []byte {
	return binary.BigEndian.AppendUint64(dst, math.Float64bits(score))
}

// appendKey appends m's key in the tree for elementOrders[by]: eight bytes that sort like the hash or the score, then
// the member. text is the page of a long member, or 0.
func appendKey(dst []byte, by int, m ScoredMember, text uint64) []byte {
	member := m.Member
	if text != 0 {
		member = member[:stemBytes[by]+1]
	}
	return append(binary.BigEndian.AppendUint64(slices.Grow(dst, orderBytes+len(member)), elementOrders[by](m)),
		member...)
}

// appendValue appends the value for such a key. The scores 0 and -0 have the same key, and the value distinguishes
// them.
func appendValue(dst []byte, by int, score float64, text uint64) []byte {
	switch {
	case text != 0:
		return binary.BigEndian.AppendUint64(appendScore(dst, score), text)
	case by == orderOfHashes:
		return appendScore(dst, score)
	case score == 0 && math.Signbit(score):
		return append(dst, 1)
	}
	return dst
}

// entryBuffer has room for an entry of the usual size.
type entryBuffer struct {
	key   [64]byte
	value [referenceBytes]byte
}

func (b *entryBuffer) entry(by int, m ScoredMember, text uint64) (key, value []byte) {
	return appendKey(b.key[:0], by, m, text), appendValue(b.value[:0], by, m.Score, text)
}

// scored returns the element of an entry in the score tree.
func (z *Value) scored(key, value []byte) ScoredMember {
	m := scoredKey(key)
	switch {
	case len(value) == referenceBytes:
		return ScoredMember{z.memberOf(m.Member, value), scoreOf(value)}
	case len(value) > 0:
		m.Score = math.Copysign(0, -1)
	}
	return m
}

// scoredKey returns the element for a key in the score tree, without the sign of zero. The bound in a branch may be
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

func (z *Value) byMember() *btree.Tree { return &z.trees.Tree[orderOfHashes] }

func (z *Value) byScore() *btree.Tree { return &z.trees.Tree[orderOfScores] }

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
		z.large = true
		z.dirty = true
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
	if !z.seekMember(&c, member) {
		return 0, false
	}
	return z.memberScoreAt(&c, member)
}

// seekMember moves c to the place of a member in the member tree, and reports whether it has an entry, which may be
// garbage.
func (z *Value) seekMember(c *btree.Cursor, member []byte) bool {
	return z.seek(c, orderOfHashes, ScoredMember{Member: member})
}

// memberScoreAt returns the score at a cursor in the member tree, and false if the entry is garbage.
func (z *Value) memberScoreAt(c *btree.Cursor, member []byte) (float64, bool) {
	score := z.treeScoreAt(c)
	if z.isTrimmed(ScoredMember{member, score}) {
		return 0, false
	}
	return score, true
}

// treeScoreAt returns the score at a cursor in the member tree.
func (z *Value) treeScoreAt(c *btree.Cursor) float64 {
	value := c.Value()
	if len(value) != scoreBytes && len(value) != referenceBytes {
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
	score, found = z.Score(member)
	if !found {
		return 0, 0, false
	}
	return z.CountBefore(ScoredMember{member, score}), score, true
}

// CountBefore returns the number of members that come before an element, which need not be in the set.
func (z *Value) CountBefore(m ScoredMember) int64 {
	if z.trees == nil {
		i, _ := slices.BinarySearchFunc(z.packed, m, ScoredMember.Compare)
		return int64(i)
	}
	var c btree.Cursor
	z.seek(&c, orderOfScores, m)
	return int64(c.Rank())
}

// CountBelow returns the number of members whose score is less than a limit or, with orEqual, not greater.
func (z *Value) CountBelow(limit float64, orEqual bool) int64 {
	switch {
	case orEqual && math.IsInf(limit, 1):
		return z.Len()
	case orEqual:
		limit = math.Nextafter(limit, math.Inf(1))
	case math.IsInf(limit, -1):
		return 0
	}
	return z.CountBefore(ScoredMember{Score: limit})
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
		if score, set := change(0, false); set {
			z.setNew(member, score)
		}
		return
	}
	z.updateTrees(member, change)
}

// setNew is Set for a member that the set does not have.
func (z *Value) setNew(member []byte, score float64) {
	if z.trees == nil {
		z.grow(member)
		size := z.bytes + len(member) + packedScore
		if size <= datatype.PackedLargeMax || !z.large && size <= datatype.PackedMax {
			z.bytes = size
			z.insert(ScoredMember{member, score})
			return
		}
		z.toTrees()
	}
	z.Set(member, score)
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
	z.packed = slices.Insert(z.packed, int(z.CountBefore(m)), m)
}

func (z *Value) updateTrees(member []byte, change func(old float64, found bool) (score float64, set bool)) {
	var c btree.Cursor
	old, found := 0.0, false
	listed := z.seekMember(&c, member)
	if listed {
		old, found = z.memberScoreAt(&c, member)
	}
	score, set := change(old, found)
	if !set || found && score == old {
		return
	}
	z.dirty = true
	if !found {
		z.grow(member)
		z.add(&c, listed, ScoredMember{member, z.normalize(score)})
		return
	}
	m, text := ScoredMember{member, z.normalize(score)}, textOf(c.Value())
	var buffer entryBuffer
	c.Overwrite(appendValue(buffer.value[:0], orderOfHashes, m.Score, text))
	switch {
	case !z.seek(&c, orderOfScores, ScoredMember{member, old}):
		z.store.Fail(datatype.ErrCollection)
	case z.isSorted(orderOfScores, member):
		c.Move(buffer.entry(orderOfScores, m, text))
	default:
		c.Remove()
		z.insertScore(&c, m, text)
	}
}

// add adds a new member. c must be at its position in the member tree. listed indicates that a garbage entry for the
// member is still there.
func (z *Value) add(c *btree.Cursor, listed bool, m ScoredMember) {
	long := isLong(z.store, m.Member)
	if listed { // the entry keeps its key, but a text belongs to the garbage
		long = textOf(c.Value()) != 0
	}
	text := uint64(0)
	if long {
		z.store.CheckSize(int64(len(m.Member)))
		text = z.newText()
		z.byScore().SetPage(text, btree.TextNode(m.Member))
	} else {
		z.store.CheckSize(3 * int64(len(m.Member))) // a copy in each tree, and one for the lookup
	}
	var buffer entryBuffer
	if value := appendValue(buffer.value[:0], orderOfHashes, m.Score, text); listed {
		c.Overwrite(value)
	} else {
		c.Push(appendKey(buffer.key[:0], orderOfHashes, m, text), value)
	}
	z.insertScore(c, m, text)
}

// insertScore inserts an element into the score tree. It uses c for the search.
func (z *Value) insertScore(c *btree.Cursor, m ScoredMember, text uint64) {
	z.seek(c, orderOfScores, m)
	var buffer entryBuffer
	c.Push(buffer.entry(orderOfScores, m, text))
}

// remove removes m from the tree for elementOrders[by], which must contain it.
func (z *Value) remove(by int, m ScoredMember) {
	z.dirty = true
	var c btree.Cursor
	if z.seek(&c, by, m) {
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
	var texts builtTexts
	z.buildTree(orderOfScores, members, func(m ScoredMember) uint64 {
		text := z.newText()
		z.byScore().AddPage(text, btree.TextNode(m.Member))
		texts = append(texts, builtTextOf(m, text))
		return text
	})
	slices.SortFunc(texts, builtText.compare)
	z.buildTree(orderOfHashes, members, texts.take)
}

// buildTree builds the tree for elementOrders[by]. textFor returns the page of a long member.
func (z *Value) buildTree(by int, members *ScoredMembers, textFor func(m ScoredMember) uint64) {
	var key, value []byte
	b := z.trees.Tree[by].Build()
	members.inOrder(by, func(m ScoredMember) {
		text := uint64(0)
		if isLong(z.store, m.Member) {
			text = textFor(m)
		}
		key, value = appendKey(key[:0], by, m, text), appendValue(value[:0], by, z.normalize(m.Score), text)
		b.Add(key, value)
	})
	b.End()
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
	if !z.seekMember(&c, member) {
		return false
	}
	score, found := z.memberScoreAt(&c, member)
	if found {
		text := textOf(c.Value())
		c.Remove()
		z.remove(orderOfScores, ScoredMember{member, score})
		z.deleteText(text)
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
	for _, m := range z.packed { // as datatype.AppendPacked, without copying the score twice
		b = append(binary.AppendUvarint(b, uint64(len(m.Member))), m.Member...)
		b = appendScore(append(b, scoreBytes), m.Score)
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
		if !fn(z.scored(c.Entry())) {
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
	for c.Back() && fn(z.scored(c.Entry())) {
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
	if z.hasTexts() {
		return max(from, z.firstByStems(is))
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
	return datatype.ScanTree(z.store, z.byMember(), from, func(rest, value []byte) bool {
		m := ScoredMember{z.memberOf(rest, value), scoreOf(value)}
		if z.isTrimmed(m) {
			passed++
			return passed < passedMax
		}
		return fn(m)
	})
}
