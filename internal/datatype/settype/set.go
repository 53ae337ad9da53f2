// Package settype implements sets, with the three encodings of Redis: intset, listpack and hash table.
package settype

import (
	"encoding/binary"
	"iter"
	"slices"
	"sort"
	"strconv"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/dict"
)

// intBytes is the size of a member of an intset.
const intBytes = 8

// Value is the set at a key. Save stores changes.
type Value struct {
	dict   dict.Dict // the members, unless they are in ints
	intset bool      // all members are integers, and are kept in ascending order
	ints   []byte    // a packed intset: big-endian with an inverted sign bit, so that the bytes sort like the numbers
	shared bool      // ints is the memory of the row
}

// Open returns the set at a key. row is its row, of Kind Set, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Value {
	return OpenIn(new(Value), nil, store, key, row)
}

// OpenIn is like Open, but uses the preallocated s and trees, which must be zero. trees may be nil.
func OpenIn(s *Value, trees *datatype.Trees, store datatype.Store, key []byte, row *datatype.Row) *Value {
	p := store.Packing()
	s.dict.Init(store, key, datatype.Set, p.SetEntries, p.SetValue)
	s.dict.Open(trees, row)
	s.intset = row == nil
	if row != nil && len(row.Value) > 0 && row.Value[0]&datatype.FormInts != 0 {
		s.intset = true
		if s.dict.Trees != nil {
			s.dict.Position = intPosition
		} else {
			s.ints = row.Value[1:]
			s.shared = true
			s.dict.Count = uint64(len(s.ints) / intBytes)
		}
	}
	return s
}

// intPosition is the Position of an intset. It sorts the members by their numeric values.
func intPosition(member []byte) uint64 {
	n, _ := datatype.ParseInt(member)
	return uint64(n) ^ 1<<63
}

// treeInt returns the key of a member in the tree of an intset.
func treeInt(member []byte) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, intBytes+len(member)), intPosition(member)), member...)
}

func appendInt(dst []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(n)^1<<63)
}

// Key returns the key of the set.
func (s *Value) Key() []byte { return s.dict.Key }

// Len returns the number of members.
func (s *Value) Len() int64 { return s.dict.Len() }

// Large reports whether Redis would keep the set in a hash table.
func (s *Value) Large() bool { return s.dict.Large }

// Intset reports whether Redis would keep the set in an intset.
func (s *Value) Intset() bool { return s.intset }

func (s *Value) int(i int) int64 {
	return int64(binary.BigEndian.Uint64(s.ints[i*intBytes:]) ^ 1<<63)
}

// searchInt returns the index that an integer has, or would have, in a packed intset.
func (s *Value) searchInt(n int64) (i int, found bool) {
	count := len(s.ints) / intBytes
	i = sort.Search(count, func(i int) bool { return s.int(i) >= n })
	return i, i < count && s.int(i) == n
}

// packedInts reports whether the members are in ints.
func (s *Value) packedInts() bool { return s.intset && s.dict.Trees == nil }

// Has reports whether the set has a member.
func (s *Value) Has(member []byte) bool {
	if s.intset {
		n, ok := datatype.ParseInt(member)
		if !ok {
			return false
		}
		if s.packedInts() {
			_, ok = s.searchInt(n)
			return ok
		}
	}
	return s.dict.Has(member)
}

// Add adds a member, and reports whether it is new.
func (s *Value) Add(member []byte) bool {
	if !s.intset {
		return s.dict.Add(member)
	}
	n, ok := datatype.ParseInt(member)
	switch {
	case !ok:
		s.convert(s.exceedsListpack())
		return s.dict.Set(member, nil)
	case s.packedInts():
		i, found := s.searchInt(n)
		if found {
			return false
		}
		s.spliceInts(i, i, appendInt(make([]byte, 0, intBytes), n))
		s.dict.Count++
	case s.Has(member):
		return false
	default:
		s.insertInt(member)
		s.dict.Count++
	}
	s.dict.Dirty = true
	if int64(s.dict.Count) > s.dict.Store.Packing().IntsetEntries {
		s.convert(true)
	} else if len(s.ints) > datatype.PackedMax {
		s.intsToTree()
	}
	return true
}

// spliceInts replaces the members [i, j) of a packed intset.
func (s *Value) spliceInts(i, j int, ints []byte) {
	if s.shared {
		s.ints = append(make([]byte, 0, len(s.ints)+len(ints)), s.ints...)
		s.shared = false
	}
	s.ints = slices.Replace(s.ints, i*intBytes, j*intBytes, ints...)
}

// longestInt returns the length of the longest member of an intset, which is the first or the last one.
func (s *Value) longestInt() int64 {
	if s.Len() == 0 {
		return 0
	}
	return int64(max(len(s.At(0)), len(s.At(s.Len()-1))))
}

// insertInt inserts an integer into the tree of an intset.
func (s *Value) insertInt(member []byte) {
	var c btree.Cursor
	at := treeInt(member)
	s.dict.Tree().Seek(&c, at)
	c.Insert(at, nil)
}

// intsToTree moves a packed intset to a tree. The set remains an intset.
func (s *Value) intsToTree() {
	members := *s
	s.dict.Trees = datatype.NewTrees(s.dict.Store)
	s.dict.Position = intPosition
	s.ints = nil
	b := s.dict.Tree().Build()
	for member := range members.All {
		b.Add(treeInt(member), nil)
	}
	b.End()
}

// Fill adds all members of an empty set, with the same result as Add. Each page is written once.
func (s *Value) Fill(members iter.Seq[[]byte]) {
	for member := range members {
		s.appendFill(member)
	}
	if !s.intset {
		s.dict.FinishFill()
	}
}

// appendFill adds a member, which may be a duplicate: see dict.Dict.AppendFill.
func (s *Value) appendFill(member []byte) {
	if s.intset {
		_, isInt := datatype.ParseInt(member)
		if isInt && (int64(s.dict.Count) < s.dict.Store.Packing().IntsetEntries || s.Has(member)) {
			s.Add(member)
			return
		}
		large := isInt || s.exceedsListpack()
		s.toPacked()
		s.dict.Large = s.dict.Large || large
	}
	s.dict.AppendFill(member, nil)
}

// FillSorted is Fill for distinct members in hash order. Each page is stored as soon as it is full, so the members need
// not fit into memory.
func (s *Value) FillSorted(members iter.Seq[[]byte]) {
	var tree *btree.Builder
	var at []byte
	for member := range members {
		if tree == nil {
			s.appendFill(member)
			if !s.intset && s.dict.OutgrowsRow(len(s.dict.Packed)) {
				tree = s.dict.StartTree()
			}
			continue
		}
		s.dict.Large = s.dict.Large || s.dict.OutgrowsListpack(0, member, nil)
		at = datatype.AppendNameKey(at[:0], member)
		tree.Add(at, nil)
	}
	if tree != nil {
		tree.End()
		s.dict.Count = s.dict.Tree().Count
		s.dict.Large = s.dict.Large || s.Len() > s.dict.MaxEntries
	} else if !s.intset {
		s.dict.FinishFill()
	}
}

// exceedsListpack reports whether an intset is too large for a listpack when it gets a member that is not an integer.
func (s *Value) exceedsListpack() bool {
	return int64(s.dict.Count) >= s.dict.MaxEntries || s.longestInt() > s.dict.MaxLength
}

// convert turns an intset into an ordinary set. With large, the set gets the encoding of a hash table.
func (s *Value) convert(large bool) {
	s.toPacked()
	s.enlarge(large)
}

// toPacked makes an intset an ordinary packed set.
func (s *Value) toPacked() {
	var packed []byte
	for member := range s.All {
		packed = datatype.AppendPacked(packed, member, nil)
	}
	s.dict.Trees.DropUnsaved(&s.dict.Row)
	s.dict.Packed = packed
	s.dict.Trees = nil
	s.dict.Position = datatype.NameHash
	s.intset = false
	s.ints = nil
}

func (s *Value) enlarge(large bool) {
	s.dict.Dirty = true
	s.dict.Large = s.dict.Large || large
	if s.dict.Trees == nil && s.dict.OutgrowsRow(len(s.dict.Packed)) {
		s.dict.ToTree()
	}
}

// Expect declares that count members will be added, starting with first. Redis creates a hash table if count exceeds
// the limits of its compact encodings, even if some of the members already exist.
func (s *Value) Expect(first []byte, count int) {
	limit := s.dict.MaxEntries
	if _, isInt := datatype.ParseInt(first); s.intset && (s.Len() > 0 || isInt) {
		limit = s.dict.Store.Packing().IntsetEntries
	}
	switch n := int64(count); {
	case s.dict.Large || n <= limit:
	case s.intset && s.Len() == 0:
		s.intset = false // even if they would fit into an intset
		s.enlarge(n > s.dict.MaxEntries)
	case s.intset:
		s.convert(true)
	default:
		s.enlarge(true)
	}
}

// ExpectRestored announces the number of members that RESTORE will add to an empty set, unless they come from a
// listpack.
func (s *Value) ExpectRestored(count int) {
	if int64(count) > s.dict.Store.Packing().IntsetEntries {
		s.convert(true)
	}
}

// ToIntset makes a set of integers an intset if there are not too many members.
func (s *Value) ToIntset() {
	if s.intset || s.Len() > s.dict.Store.Packing().IntsetEntries {
		return
	}
	next := &Value{dict: s.fresh(), intset: true}
	for member := range s.All {
		next.Add(member)
	}
	if s.dict.Trees != nil {
		s.dict.Trees.Drop()
	}
	*s = *next
}

// fresh returns an empty Dict that will replace the set at its key.
func (s *Value) fresh() dict.Dict {
	var d dict.Dict
	d.Init(s.dict.Store, s.dict.Key, datatype.Set, s.dict.MaxEntries, s.dict.MaxLength)
	d.Row = s.dict.Row
	d.Dirty = true
	return d
}

// AnyLength makes the set ignore the lengths of members, as Redis does when it restores a listpack.
func (s *Value) AnyLength() { s.dict.AnyLength() }

// KeepOrder makes an empty set keep the order in which members are added, even if they are integers.
func (s *Value) KeepOrder() { s.intset = false }

// Delete deletes a member, and reports whether it existed.
func (s *Value) Delete(member []byte) bool {
	if !s.intset {
		return s.dict.Delete(member)
	}
	n, ok := datatype.ParseInt(member)
	switch {
	case !ok:
		return false
	case !s.packedInts():
		return s.dict.Delete(member)
	}
	i, found := s.searchInt(n)
	if !found {
		return false
	}
	s.spliceInts(i, i+1, nil)
	s.dict.Count--
	s.dict.Dirty = true
	return true
}

// DeleteAll deletes distinct members, all of which must exist.
func (s *Value) DeleteAll(members [][]byte) {
	if !s.intset {
		s.dict.DeleteAll(members)
		return
	}
	for _, member := range members {
		s.Delete(member)
	}
}

// Retain deletes all members except those of the given ranks, which must ascend and be below Len. It calls fn with each
// deleted member. With fresh, the set gets the encoding that a new set of the remaining members would have.
func (s *Value) Retain(ranks []int64, fresh bool, fn func(member []byte)) {
	old := *s
	s.dict = s.fresh()
	s.ints = nil
	s.dict.Large = old.dict.Large && !fresh
	kept := func(yield func(member []byte) bool) {
		rank := int64(0)
		old.All(func(member []byte) bool {
			rank++
			if len(ranks) == 0 || ranks[0] != rank-1 {
				fn(member)
				return true
			}
			ranks = ranks[1:]
			return yield(member)
		})
	}
	if s.dict.Store.Version() >= gate.PagesOnce && old.Long() {
		s.FillSorted(kept)
		return
	}
	for member := range kept {
		s.Add(member)
	}
}

// bulkyBytes is the threshold on a set's total page size for streaming a reply with many members.
const bulkyBytes = 1 << 20

// Bulky reports whether a reply with many members may be too large for memory.
func (s *Value) Bulky() bool {
	return s.Long() || s.dict.Trees != nil && !s.intset && s.dict.Trees.Bytes() > s.dict.Store.Scaled(bulkyBytes)
}

// DeleteRanks deletes the members of ascending ranks from a Bulky set, and calls fn with each of them.
func (s *Value) DeleteRanks(ranks []int64, fn func(member []byte)) {
	s.dict.Tree().RemoveRanks(ranks, func(at, _ []byte) { fn(at[8:]) })
	s.dict.Count = s.dict.Tree().Count
	s.dict.Dirty = true
}

// Save stores the changes. It deletes the key of an empty set.
func (s *Value) Save() {
	if !s.intset || !s.dict.Dirty || s.dict.Count == 0 {
		s.dict.Save()
		return
	}
	if s.packedInts() {
		s.dict.Row.Value = append(append(make([]byte, 0, 1+len(s.ints)), datatype.FormInts), s.ints...)
	} else {
		s.dict.Row.Value = s.dict.Trees.Value(datatype.FormInts)
	}
	s.dict.Store.PutShared(s.dict.Key, s.dict.Row)
}

// All calls fn with all members until fn returns false.
func (s *Value) All(fn func(member []byte) bool) { s.From(0, fn) }

// From calls fn with the members from a rank on until fn returns false.
func (s *Value) From(rank int64, fn func(member []byte) bool) {
	if !s.packedInts() {
		s.dict.From(rank, func(member, _ []byte) bool { return fn(member) })
		return
	}
	var text []byte // one allocation for many members
	for i := int(rank); i < len(s.ints)/intBytes; i++ {
		start := len(text)
		text = strconv.AppendInt(text, s.int(i), 10)
		if !fn(slices.Clip(text[start:])) {
			return
		}
	}
}

// At returns the member of a rank below Len, in the order of All.
func (s *Value) At(rank int64) (member []byte) {
	if s.packedInts() {
		return strconv.AppendInt(nil, s.int(int(rank)), 10)
	}
	member, _ = s.dict.At(rank)
	return member
}

// AtRanks iterates over the members of these ranks. If the ranks ascend, each page is read once.
func (s *Value) AtRanks(ranks []int64) iter.Seq[[]byte] {
	return func(yield func(member []byte) bool) {
		if !s.packedInts() {
			s.dict.AtRanks(ranks, func(member, _ []byte) bool { return yield(member) })
			return
		}
		for _, rank := range ranks {
			if !yield(s.At(rank)) {
				return
			}
		}
	}
}

// Scan is dict.Dict.Scan for members.
func (s *Value) Scan(from uint64, fn func(member []byte) bool) (next uint64) {
	if !s.packedInts() {
		return s.dict.Scan(from, func(member, _ []byte) bool { return fn(member) })
	}
	s.All(func(member []byte) bool {
		fn(member)
		return true
	})
	return 0
}
