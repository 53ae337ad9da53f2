// Package dict implements the name-to-value map that underlies both hashes and sets.
package dict

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Dict is a collection whose entries are found by name. It is packed into its row while it is small, in the order in
// which the entries were added, and is a tree in hash order otherwise. Save stores changes.
//
// The fields are exported because hashes and sets extend the representation, with expiry times and with sorted
// integers. Both keep their Dict private.
type Dict struct {
	Store  datatype.Store
	Key    []byte
	Row    datatype.Row // has no value if the key did not exist
	Large  bool         // the collection has outgrown Redis's listpack
	Packed []byte       // nil if in a tree
	Count  uint64
	Trees  *datatype.Trees // nil if packed
	Dirty  bool
	Form   byte   // bits for the form, besides those that Save sets
	Head   []byte // precedes the packed entries in the row

	buffer []byte // a byte for the form, then Packed and its spare capacity: see packed.go
	last   mark   // where Find begins, since calls tend to ask for the same entry again, or for the next one

	// MaxEntries and MaxLength are the limits of Redis's listpack: its number of entries, and the bytes of a name or
	// value.
	MaxEntries, MaxLength int64
	// Position returns the 8 bytes that precede the name in the key of an entry in the tree.
	Position func(name []byte) uint64
}

// Init makes a zero Dict the empty collection at a key.
func (d *Dict) Init(store datatype.Store, key []byte, kind datatype.Kind, maxEntries, maxLength int64) {
	d.Store = store
	d.Key = key
	d.Row.Kind = kind
	d.MaxEntries = maxEntries
	d.MaxLength = maxLength
	d.Position = datatype.NameHash
}

// Open decodes row, which may be nil. Init must be called first. For trees, see datatype.OpenTreesIn.
func (d *Dict) Open(trees *datatype.Trees, row *datatype.Row) {
	if row == nil {
		return
	}
	d.Row = *row
	switch {
	case len(row.Value) == 0:
		d.Store.Fail(datatype.Damaged(d.Key))
	case row.CollectionID() != 0:
		d.Trees, d.Large = datatype.OpenTreesIn(trees, d.Store, row.Value), row.Value[0]&datatype.FormLarge != 0
		d.Count = d.Tree().Count
	case row.Value[0]&datatype.FormInts == 0:
		_, times := datatype.PackedTimes(row.Value)
		d.Large, d.Packed = row.Value[0]&datatype.FormLarge != 0, row.Value[1+times:]
		d.Count = uint64(datatype.CountPacked(d.Packed))
	}
}

// keyBuffer has room for the key of an entry with a name of the usual length.
type keyBuffer [64]byte

// treeKey returns the key of an entry in the tree.
func (d *Dict) treeKey(buffer *keyBuffer, name []byte) []byte {
	return append(binary.BigEndian.AppendUint64(buffer[:0], d.Position(name)), name...)
}

// Tree returns the tree of a collection that is not packed.
func (d *Dict) Tree() *btree.Tree { return &d.Trees.Tree[0] }

// Len returns the number of entries.
func (d *Dict) Len() int64 { return int64(d.Count) }

// Get returns the value of a name, and whether it exists.
func (d *Dict) Get(name []byte) ([]byte, bool) {
	if d.Trees != nil {
		var c btree.Cursor
		if d.Tree().Seek(&c, d.treeKey(new(keyBuffer), name)) {
			return c.Value(), true
		}
		return nil, false
	}
	place, _, found := d.Find(name)
	if !found {
		return nil, false
	}
	d.buffer = nil
	_, value := d.entryAt(place[0])
	return value, true
}

// Has reports whether a name exists. Unlike Get, it does not force the next change to copy a packed collection.
func (d *Dict) Has(name []byte) (found bool) {
	if d.Trees != nil {
		_, found = d.Get(name)
	} else {
		_, _, found = d.Find(name)
	}
	return found
}

// Set sets the value of a name, and reports whether the name is new.
func (d *Dict) Set(name, value []byte) (created bool) {
	d.Dirty = true
	if d.Trees == nil {
		if created, done := d.setPacked(name, value); done {
			return created
		}
		d.ToTree()
	}
	var c btree.Cursor
	at := d.treeKey(new(keyBuffer), name)
	found := d.Tree().Seek(&c, at)
	if found {
		c.Overwrite(value)
	} else {
		c.Push(at, value)
		d.Count++
	}
	d.Large = d.Large || d.OutgrowsListpack(d.Count, name, value)
	return !found
}

// OutgrowsListpack reports whether Redis would leave the listpack encoding for this number of entries, or for this
// entry.
func (d *Dict) OutgrowsListpack(count uint64, name, value []byte) bool {
	return int64(count) > d.MaxEntries || int64(max(len(name), len(value))) > d.MaxLength
}

// OutgrowsRow reports whether packed entries of this size belong in a tree.
func (d *Dict) OutgrowsRow(size int) bool {
	return size > datatype.PackedLargeMax && (d.Large || size > datatype.PackedMax)
}

// Add adds a name without a value, and reports whether it is new.
func (d *Dict) Add(name []byte) (created bool) {
	if d.Trees == nil {
		return !d.Has(name) && d.Set(name, nil)
	}
	var c btree.Cursor
	at := d.treeKey(new(keyBuffer), name)
	if d.Tree().Seek(&c, at) {
		return false
	}
	c.Push(at, nil)
	d.Count++
	d.Dirty = true
	d.Large = d.Large || d.OutgrowsListpack(d.Count, name, nil)
	return true
}

// setPacked is Set for a packed collection. It returns done = false if the collection gets too large for its
// row.
func (d *Dict) setPacked(name, value []byte) (created, done bool) {
	place, _, found := d.Find(name)
	count := d.Count
	if !found {
		d.last = mark{offset: len(d.Packed), rank: int(count)}
		count++
		place = [2]int{len(d.Packed), len(d.Packed)}
	}
	size := len(d.Packed) - (place[1] - place[0]) +
		btree.LengthBytes(len(name)) + len(name) + btree.LengthBytes(len(value)) + len(value)
	d.Large = d.Large || d.OutgrowsListpack(count, name, value)
	if d.OutgrowsRow(size) {
		return false, false
	}
	if d.Store.Version() >= gate.PagesOnce { // a call may set the same name a million times
		d.Store.AddByteCost(int64(size))
	}
	d.splice(place, datatype.AppendPacked(make([]byte, 0, usualEntryBytes), name, value))
	d.Count = count
	return !found, true
}

// Fill adds all entries of an empty collection. Each page is written once. If a name occurs twice, the first
// entry counts.
func (d *Dict) Fill(entries iter.Seq2[[]byte, []byte]) {
	for name, value := range entries {
		d.AppendFill(name, value)
	}
	d.FinishFill()
}

// fillGrowth is the size from which the buffer of packed entries grows by a large factor. Capacity that is never
// written takes no physical memory.
const fillGrowth = 8 << 20

// AppendFill packs an entry without checking for duplicates or for the size of the row. FinishFill must follow.
func (d *Dict) AppendFill(name, value []byte) {
	d.Large = d.Large || d.OutgrowsListpack(0, name, value)
	if n := len(d.Packed); int64(n) >= d.Store.Scaled(fillGrowth) &&
		cap(d.Packed)-n < len(name)+len(value)+2*binary.MaxVarintLen32 {
		capacity := 4 * n // append would leave several times as much garbage
		if limit := int(d.Store.SizeLimit()); limit > 0 {
			capacity = min(capacity, max(limit, n)+len(name)+len(value)+2*binary.MaxVarintLen32)
		}
		d.Packed = append(make([]byte, 0, capacity), d.Packed...)
	}
	d.Packed = datatype.AppendPacked(d.Packed, name, value)
	d.Count++
	d.Dirty = true
	if limit := d.Store.SizeLimit(); limit > 0 && int64(len(d.Packed)) > limit {
		d.removeDuplicates()
		if int64(len(d.Packed)) > limit-limit/8 {
			// With less headroom, the search for duplicates would run again and again.
			d.Store.CheckSize(math.MaxInt64)
		}
	}
}

// removeDuplicates keeps only the first entry of each name in a packed collection. It returns the remaining entries in
// hash order.
func (d *Dict) removeDuplicates() []datatype.HashedName {
	all := d.byHash()
	if count := uint64(len(all)); count < d.Count {
		d.keepOnly(all)
		d.Count, all = count, d.byHash()
	}
	return all
}

// FinishFill removes the duplicates that AppendFill has packed, and moves the entries to a tree if necessary.
func (d *Dict) FinishFill() {
	all := d.removeDuplicates()
	d.Large = d.Large || int64(d.Count) > d.MaxEntries
	if d.OutgrowsRow(len(d.Packed)) {
		d.buildTree(all).End()
	}
}

// byHash returns the entries of a packed collection in hash order.
func (d *Dict) byHash() []datatype.HashedName {
	all := make([]datatype.HashedName, 0, d.Count)
	for place, kv := range datatype.PackedEntries(d.Packed) {
		all = append(all, datatype.Hashed(kv[0], place[0]))
	}
	return datatype.SortByHash(all, func(h datatype.HashedName) []byte {
		name, _ := datatype.PackedBytesAt(d.Packed[h.At:])
		return name
	})
}

// keepOnly removes all entries but the given ones from a packed collection.
func (d *Dict) keepOnly(some []datatype.HashedName) {
	slices.SortFunc(some, func(a, b datatype.HashedName) int { return cmp.Compare(a.At, b.At) })
	kept := make([]byte, 0, len(d.Packed))
	for _, h := range some {
		name, value := d.entryAt(h.At)
		kept = datatype.AppendPacked(kept, name, value)
	}
	d.Packed = kept
	d.last = mark{}
}

// entryAt returns the entry at an offset in a packed collection.
func (d *Dict) entryAt(at int) (name, value []byte) {
	name, value, _ = datatype.PackedEntryAt(d.Packed, at)
	return name, value
}

// ToTree moves a packed collection to a tree.
func (d *Dict) ToTree() { d.StartTree().End() }

// StartTree is ToTree for a tree that gets more entries. The caller has to end the builder.
func (d *Dict) StartTree() *btree.Builder { return d.buildTree(d.byHash()) }

// buildTree is StartTree for entries that are sorted already.
func (d *Dict) buildTree(all []datatype.HashedName) *btree.Builder {
	d.Trees.DropUnsaved(&d.Row) // SINTERSTORE fills a set twice
	d.Trees = datatype.NewTrees(d.Store)
	b := d.Tree().Build()
	var field []byte
	for _, h := range all {
		name, value := d.entryAt(h.At)
		field = h.AppendKey(field[:0], name)
		b.Add(field, value)
	}
	d.Packed = nil
	d.last = mark{}
	return b
}

// Delete deletes an entry, and reports whether it existed.
func (d *Dict) Delete(name []byte) bool {
	if d.Trees != nil {
		var c btree.Cursor
		if !d.Tree().Seek(&c, d.treeKey(new(keyBuffer), name)) {
			return false
		}
		c.Remove()
	} else {
		place, _, found := d.Find(name)
		if !found {
			return false
		}
		d.splice(place, nil)
	}
	d.Count--
	d.Dirty = true
	return true
}

// DeleteAll deletes the named entries. The names must be distinct and must all exist.
func (d *Dict) DeleteAll(names [][]byte) {
	if !datatype.RemovesInBulk(d.Store, len(names)) || d.Trees == nil {
		for _, name := range names {
			d.Delete(name)
		}
		return
	}
	all := make([]datatype.HashedName, len(names))
	for i, name := range names {
		all[i] = datatype.Hashed(name, i)
	}
	datatype.RemoveNames(d.Tree(), all, func(h datatype.HashedName) []byte { return names[h.At] })
	d.Count = d.Tree().Count
	d.Dirty = true
}

// Save stores the changes. It deletes the key of an empty collection.
func (d *Dict) Save() {
	switch {
	case !d.Dirty:
		return
	case d.Count == 0:
		d.Store.Delete(d.Key)
		return
	}
	form := datatype.FormOf(d.Large) | d.Form
	if d.Trees != nil {
		d.Row.Value = d.Trees.Value(form)
	} else {
		d.Row.Value = d.packedValue(form)
	}
	d.Store.PutShared(d.Key, d.Row)
}

// From calls fn with the entries from a rank on until fn returns false.
func (d *Dict) From(rank int64, fn func(name, value []byte) bool) {
	if d.Trees == nil {
		d.buffer = nil
		for _, kv := range datatype.PackedEntries(d.Packed) {
			rank--
			if rank < 0 && !fn(kv[0], kv[1]) {
				return
			}
		}
		return
	}
	var c btree.Cursor
	for d.Tree().SeekRank(&c, uint64(rank)); c.Valid(); c.Forward() {
		if key, value := c.Entry(); !fn(key[datatype.HashBytes:], value) {
			return
		}
	}
}

// At returns the entry of a rank below Len, in the order of From.
func (d *Dict) At(rank int64) (name, value []byte) {
	d.From(rank, func(n, v []byte) bool {
		name, value = n, v
		return false
	})
	return name, value
}

// AtRanks calls fn with the entries of these ranks until fn returns false. If the ranks ascend, each page is read once.
func (d *Dict) AtRanks(ranks []int64, fn func(name, value []byte) bool) {
	if d.Trees == nil {
		for _, rank := range ranks {
			if !fn(d.At(rank)) {
				return
			}
		}
		return
	}
	var c btree.Cursor
	for i, rank := range ranks {
		near := i > 0 && d.Store.Version() >= gate.PagesOnce // earlier versions charge a search for each entry
		if !near || !c.Skip(uint64(rank-ranks[i-1])) {
			d.Tree().SeekRank(&c, uint64(rank))
		}
		if !c.Valid() || !fn(c.Key()[8:], c.Value()) {
			return
		}
	}
}

// Scan calls fn with entries from a cursor on until fn returns false. Cursor 0 is the beginning. Scan returns the
// cursor to continue from, or 0 at the end. An entry that exists during the whole scan is returned exactly once. A
// packed collection is returned as a whole.
func (d *Dict) Scan(from uint64, fn func(name, value []byte) bool) (next uint64) {
	if d.Trees == nil {
		d.From(0, func(name, value []byte) bool {
			fn(name, value)
			return true
		})
		return 0
	}
	return datatype.ScanTree(d.Store, d.Tree(), from, fn)
}

// AnyLength makes the collection ignore the lengths of entries, as Redis does when it restores a listpack.
func (d *Dict) AnyLength() { d.MaxLength = math.MaxInt64 }
