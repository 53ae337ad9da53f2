// Package listtype implements the list data type. A short list is packed into its row, and a long one is stored in a
// B+tree indexed by rank.
package listtype

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// The value of a packed list, with sizes in bytes:
//
//	form 1 | number of elements 4 | their size in a listpack 4 | each element after its length
//
// A list in a tree stores its listpack size in Trees.Extra.
const (
	listHead = 1 + 4 + 4
	// listRepackBytes is the listpack size at which a paged list is packed again.
	listRepackBytes = datatype.PackedLargeMax / 4
	// listBatch is how many elements are moved to another tree at a time.
	listBatch = 10_000
	// listpackBytesMax is the size of the largest listpack that a setting allows.
	listpackBytesMax = 64 << 10
)

// Redis keeps a list in a listpack until the listpack exceeds Packing.ListSize, and returns to a listpack when the list
// has shrunk to half of that size. OBJECT ENCODING shows the difference, so a Value tracks the size that its listpack
// would have.
const (
	listpackBytesMin  = 4 << 10 // for size class -1; each of the next four classes doubles it
	listClasses       = 5
	listpackBytesSafe = 8 << 10 // applies if the setting limits the number of elements
)

// listLimits returns how many bytes and elements Redis keeps in the listpack of a list.
func listLimits(size int64) (bytes, elements uint64) {
	if size < 0 {
		return listpackBytesMin << (min(-size, listClasses) - 1), math.MaxUint64
	}
	return math.MaxUint64, uint64(max(size, 1))
}

// Value is the list at a key. Save stores changes.
type Value struct {
	store datatype.Store
	key   []byte
	row   datatype.Row // has Kind 0 if the key did not exist
	large bool
	value []byte // value of a packed list; Save writes its head
	count uint64
	size  uint64          // size of the elements in a listpack, including garbage
	trees *datatype.Trees // nil if packed
	dirty bool
}

// Open returns the list at a key. row is its row, of Kind List, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Value {
	return OpenIn(new(Value), nil, store, key, row)
}

// OpenIn is like Open, but uses the preallocated l and trees, which must be zero. trees may be nil.
func OpenIn(l *Value, trees *datatype.Trees, store datatype.Store, key []byte, row *datatype.Row) *Value {
	l.store = store
	l.key = key
	if row == nil {
		l.value = make([]byte, listHead)
		return l
	}
	l.row = *row
	switch {
	case len(row.Value) < listHead:
		store.Fail(datatype.Damaged(key))
		l.value = make([]byte, listHead)
	case row.CollectionID() != 0:
		l.trees = datatype.OpenTreesIn(trees, store, row.Value)
		l.count = l.tree().Count
		if len(l.trees.Extra) != 8 {
			store.Fail(datatype.Damaged(key))
			return l
		}
		l.size = binary.BigEndian.Uint64(l.trees.Extra)
		l.large = row.Value[0]&datatype.FormLarge != 0
	default:
		l.value = row.Value
		l.large = row.Value[0]&datatype.FormLarge != 0
		l.count = uint64(binary.BigEndian.Uint32(row.Value[1:]))
		l.size = uint64(binary.BigEndian.Uint32(row.Value[5:]))
	}
	return l
}

func (l *Value) tree() *btree.Tree { return &l.trees.Tree[0] }

func (l *Value) packed() []byte { return l.value[listHead:] }

// Len returns the number of elements.
func (l *Value) Len() int64 { return int64(l.count) }

// Large reports whether the list is too large for Redis's listpack.
func (l *Value) Large() bool { return l.large }

// Reserve announces the number and the total size of the elements that a client will add. Redis decides whether to
// leave the listpack before it adds the elements.
func (l *Value) Reserve(elements, bytes int) {
	maxBytes, maxElements := listLimits(l.store.Packing().ListSize)
	if maxBytes == math.MaxUint64 {
		maxBytes = listpackBytesSafe
	}
	if !l.large &&
		(datatype.ListpackOverhead+l.size+uint64(bytes) > maxBytes || l.count+uint64(elements) > maxElements) {
		l.SetLarge()
	}
}

// SetLarge marks the list as too large for Redis's listpack.
func (l *Value) SetLarge() {
	l.large = true
	l.dirty = true
}

// shrunk is called when elements were removed: the list may fit into a listpack again.
func (l *Value) shrunk() {
	maxBytes, maxElements := listLimits(l.store.Packing().ListSize)
	if maxBytes == math.MaxUint64 && l.count > 1 {
		maxBytes = 2 * listpackBytesSafe
	}
	if l.large && datatype.ListpackOverhead+l.size <= maxBytes/2 && l.count <= maxElements/2 {
		l.large = false
		l.dirty = true
	}
}

// packedElements iterates over a packed list. It yields the offsets at which each element begins and ends, and the
// element.
func packedElements(b []byte) func(yield func(place [2]int, value []byte) bool) {
	return func(yield func(place [2]int, value []byte) bool) {
		for at := 0; at < len(b); {
			value, n := datatype.PackedBytesAt(b[at:])
			if n == 0 || !yield([2]int{at, at + n}, value) {
				return
			}
			at += n
		}
	}
}

// place returns the offset of an element in a packed list. For the index Len, it returns the end of the last element.
func (l *Value) place(index uint64) int {
	switch index {
	case 0:
		return 0
	case l.count:
		return len(l.packed())
	}
	for place := range packedElements(l.packed()) {
		if index == 0 {
			return place[0]
		}
		index--
	}
	return len(l.packed())
}

// splice replaces the bytes [i, j) of a packed list with values. If the list would get too large, it does nothing and
// returns false.
func (l *Value) splice(i, j int, values ...[]byte) bool {
	old := l.packed()
	size := len(old) - (j - i)
	for _, v := range values {
		size += len(v) + 1
		if len(v) >= 1<<7 {
			size++
		}
	}
	if size > datatype.PackedLargeMax && len(values) > 0 {
		return false
	}
	out := append(make([]byte, listHead, listHead+size), old[:i]...)
	for _, v := range values {
		out = append(binary.AppendUvarint(out, uint64(len(v))), v...)
	}
	l.value = append(out, old[j:]...)
	return true
}

// toTree moves a packed list to a tree.
func (l *Value) toTree() {
	values := make([][]byte, 0, l.count)
	for _, value := range packedElements(l.packed()) {
		values = append(values, value)
	}
	l.trees = datatype.NewTrees(l.store)
	l.value = nil
	if len(values) > 0 {
		var c btree.Cursor
		l.tree().SeekRank(&c, 0)
		c.InsertValues(values)
	}
}

// toPacked packs a small list again. The list always fits into the row, because an element takes little more than twice
// its size in a listpack.
func (l *Value) toPacked() {
	var values [][]byte
	l.Each(0, false, func(_ int64, value []byte) bool {
		values = append(values, value)
		return true
	})
	l.setTrees(nil)
	l.value = make([]byte, listHead)
	l.splice(0, 0, values...)
}

// setTrees replaces the trees of the list.
func (l *Value) setTrees(trees *datatype.Trees) {
	l.trees.DropUnsaved(&l.row)
	l.trees = trees
}

// insert inserts values before the element at index.
func (l *Value) insert(index uint64, values [][]byte) {
	l.dirty = true
	if l.trees == nil {
		place := l.place(index)
		if !l.splice(place, place, values...) {
			l.toTree()
		}
	}
	switch {
	case l.trees == nil:
	case l.count == 0 && l.store.Version() >= gate.PagesOnce: // each page is written once, and a draft keeps none
		b := l.tree().Build()
		for _, v := range values {
			b.Add(nil, v)
		}
		b.End()
	default:
		var c btree.Cursor
		l.tree().SeekRank(&c, index)
		c.InsertValues(values)
	}
	for _, v := range values {
		l.size += datatype.ListpackBytes(v)
	}
	l.count += uint64(len(values))
}

// Push adds elements one after the other at the head or at the tail.
func (l *Value) Push(head bool, values ...[]byte) {
	bytes := 0
	for _, v := range values {
		bytes += len(v)
	}
	l.Reserve(len(values), bytes)
	if !head {
		l.insert(l.count, values)
		return
	}
	if len(values) > 1 {
		values = slices.Clone(values)
		slices.Reverse(values)
	}
	l.insert(0, values)
}

// At returns the element at index, which must be below Len.
func (l *Value) At(index int64) (value []byte) {
	l.Each(index, false, func(_ int64, v []byte) bool {
		value = v
		return false
	})
	return value
}

// Each calls fn with the elements from an index on, towards the tail or back to the head, until fn returns
// false.
func (l *Value) Each(from int64, back bool, fn func(index int64, value []byte) bool) {
	if from < 0 || from >= l.Len() {
		return
	}
	if l.trees == nil {
		l.eachPacked(from, back, fn)
		return
	}
	var c btree.Cursor
	l.tree().SeekRank(&c, uint64(from))
	if !back {
		for ; c.Valid() && fn(from, c.Value()); from++ {
			c.Forward()
		}
		return
	}
	for ok := c.Valid(); ok && fn(from, c.Value()); from-- {
		ok = c.Back()
	}
}

func (l *Value) eachPacked(from int64, back bool, fn func(index int64, value []byte) bool) {
	if !back {
		for _, value := range packedElements(l.packed()[l.place(uint64(from)):]) {
			if !fn(from, value) {
				return
			}
			from++
		}
		return
	}
	values := make([][]byte, 0, from+1)
	for _, value := range packedElements(l.packed()) {
		values = append(values, value)
		if len(values) > int(from) {
			break
		}
	}
	for i := len(values) - 1; i >= 0 && fn(int64(i), values[i]); i-- {
	}
}

// Set replaces the element at index, which must be below Len.
func (l *Value) Set(index int64, value []byte) {
	l.Reserve(1, len(value))
	l.dirty = true
	var old []byte
	if l.trees == nil {
		from, n := l.place(uint64(index)), 0
		old, n = datatype.PackedBytesAt(l.packed()[from:])
		if !l.splice(from, from+n, value) {
			l.toTree()
		}
	}
	if l.trees != nil {
		var c btree.Cursor
		l.tree().SeekRank(&c, uint64(index))
		if c.Valid() {
			old = c.Value()
			c.Set(value)
		}
	}
	l.size += datatype.ListpackBytes(value) - datatype.ListpackBytes(old)
	l.shrunk()
}

// Append adds elements to the end of a new list, as SORT with STORE does. The encoding then depends on the final
// content only: Redis builds the list from listpacks of the default size, and converts it to a listpack if one is
// enough.
func (l *Value) Append(values ...[]byte) {
	l.insert(l.count, values)
	l.Reserve(0, 0)
	if datatype.ListpackOverhead+l.size > listpackBytesSafe {
		l.SetLarge()
	}
}

// Fill adds all elements of an empty list. The caller has to call Reserve.
func (l *Value) Fill(elements [][]byte) { l.insert(0, elements) }

// FillFrom is Fill for elements that need not fit into memory: each page is stored as soon as it is full.
func (l *Value) FillFrom(elements iter.Seq[[]byte]) {
	var first [][]byte // the elements so far, while they may still fit into the row
	var tree *btree.Builder
	add := func(element []byte) {
		tree.Add(nil, element)
		l.size += datatype.ListpackBytes(element)
		l.count++
	}
	size := 0
	for element := range elements {
		if tree != nil {
			add(element)
			continue
		}
		first = append(first, element)
		size += len(element) + 1
		if size > datatype.PackedLargeMax && l.store.Version() >= gate.PagesOnce {
			l.toTree()
			tree = l.tree().Build()
			l.dirty = true
			for _, element := range first {
				add(element)
			}
		}
	}
	if tree == nil {
		l.Fill(first)
	} else {
		tree.End()
	}
}

// Insert inserts an element before the one at index, or at the end. The caller has to call Reserve.
func (l *Value) Insert(index int64, value []byte) { l.insert(uint64(index), [][]byte{value}) }

// Pop removes and returns the first or the last element of a list that is not empty.
func (l *Value) Pop(head bool) (value []byte) {
	index := uint64(0)
	if !head {
		index = l.count - 1
	}
	if l.trees != nil {
		var c btree.Cursor
		l.tree().SeekRank(&c, index)
		if !c.Valid() {
			return nil
		}
		value = c.Value()
		c.Remove()
	} else {
		from, n := l.place(index), 0
		value, n = datatype.PackedBytesAt(l.packed()[from:])
		l.splice(from, from+n)
	}
	l.count--
	l.size -= datatype.ListpackBytes(value)
	l.dirty = true
	l.shrunk()
	return value
}

// Touch makes an existing list count as changed, for clients that watch its key.
func (l *Value) Touch() { l.dirty = l.dirty || l.count > 0 }

// Trim keeps the elements [from, to). Both are at most Len.
func (l *Value) Trim(from, to int64) {
	kept := uint64(to - from)
	l.dirty = l.dirty || kept < l.count
	switch {
	case kept == l.count:
	case kept == 0:
		l.setTrees(nil)
		l.value = make([]byte, listHead)
		l.count = 0
		l.size = 0
	case l.trees == nil:
		i, j := l.place(uint64(from)), l.place(uint64(to))
		b := l.packed()
		for _, part := range [][]byte{b[:i], b[j:]} {
			for _, value := range packedElements(part) {
				l.size -= datatype.ListpackBytes(value)
			}
		}
		l.value = append(make([]byte, listHead, listHead+j-i), b[i:j]...)
		l.count = kept
	case kept < l.count-kept && l.count-kept > listBatch && l.store.Version() < gate.BoundedCalls:
		l.move(from, to)
	default:
		l.trees.Trim(l.tree(), uint64(to), l.count, 0, l.subtract)
		l.trees.Trim(l.tree(), 0, uint64(from), 0, l.subtract)
		l.count = l.tree().Count
		if l.trees.HasGarbage() && l.mayFitListpack() { // the encoding depends on the size without garbage
			l.move(0, l.Len())
		}
	}
	l.shrunk()
}

// subtract removes the size of a trimmed element from the size of the list.
func (l *Value) subtract(_, value []byte) { l.size -= datatype.ListpackBytes(value) }

// mayFitListpack reports whether the elements fit into the largest listpack.
func (l *Value) mayFitListpack() bool {
	return l.count <= listpackBytesMax && l.sizeUpTo(listpackBytesMax) <= listpackBytesMax
}

// sizeUpTo returns the size of the elements in a listpack. It stops adding when the size exceeds a limit.
func (l *Value) sizeUpTo(limit uint64) (size uint64) {
	l.Each(0, false, func(_ int64, value []byte) bool {
		size += datatype.ListpackBytes(value)
		return size <= limit
	})
	return size
}

// treeValue returns the value of the row of a list in pages.
func (l *Value) treeValue() []byte {
	return l.trees.ValueWith(datatype.FormOf(l.large), binary.BigEndian.AppendUint64(make([]byte, 0, 8), l.size))
}

// move copies elements to a new tree. Save drops the pages of the old one, all at once.
func (l *Value) move(from, to int64) {
	next := Value{store: l.store, trees: datatype.NewTrees(l.store)}
	var values [][]byte
	l.Each(from, false, func(index int64, value []byte) bool {
		values = append(values, value)
		if len(values) == listBatch || index == to-1 {
			next.insert(next.count, values)
			values = values[:0]
		}
		return index < to-1
	})
	l.setTrees(next.trees)
	l.count = next.count
	l.size = next.size
}

// Save stores the changes. It deletes the key of an empty list.
func (l *Value) Save() {
	switch {
	case !l.dirty:
		return
	case l.count == 0:
		l.setTrees(nil)
		l.store.Delete(l.key)
		return
	}
	if l.trees != nil && l.size <= listRepackBytes {
		l.toPacked()
	}
	l.row.Kind = datatype.List
	if l.trees != nil {
		l.row.Value = l.treeValue()
	} else {
		if len(l.row.Value) > 0 && &l.value[0] == &l.row.Value[0] {
			l.value = bytes.Clone(l.value) // only the form changes
		}
		l.value[0] = datatype.FormOf(l.large)
		binary.BigEndian.PutUint32(l.value[1:], uint32(l.count))
		binary.BigEndian.PutUint32(l.value[5:], uint32(l.size))
		l.row.Value = l.value
	}
	l.store.PutShared(l.key, l.row)
}
