// Package streamtype implements the stream data type, including consumer groups and idempotent producers.
//
// A stream is stored as two B+trees. The first holds the entries in ID order (stream.go). The second holds groups,
// consumers and pending entries (group.go) and producer state (producer.go), distinguished by a key prefix.
package streamtype

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// A stream is never packed into its row. Its first tree has the entries in the order of their ids. The value of an
// entry is the number of its block (see block.go), followed by fields and values. The second tree has the consumer
// groups (see group.go). Trees.Extra has Value.numbers and the field names of the last block.
const (
	entryTree = 0
	groupTree = 1
)

// ID is the id of a stream entry.
type ID struct{ MS, Seq uint64 }

// MaxID is the highest possible id.
var MaxID = ID{math.MaxUint64, math.MaxUint64}

const idBytes = 8 + 8

// Compare returns a negative number if id is less than other, and a positive one if it is greater.
func (id ID) Compare(other ID) int {
	return cmp.Or(cmp.Compare(id.MS, other.MS), cmp.Compare(id.Seq, other.Seq))
}

// Next returns the next id, or false if there is none.
func (id ID) Next() (ID, bool) {
	next := ID{id.MS, id.Seq + 1}
	if next.Seq == 0 {
		next.MS++
	}
	return next, next != ID{}
}

// Prev returns the previous id, or false if there is none.
func (id ID) Prev() (ID, bool) {
	prev := ID{id.MS, id.Seq - 1}
	if id.Seq == 0 {
		prev.MS--
	}
	return prev, id != ID{}
}

func (id ID) appendTo(key []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, id.MS), id.Seq)
}

// idAtEnd returns the id at the end of a key.
func idAtEnd(key []byte) ID {
	if len(key) < idBytes {
		return ID{}
	}
	b := key[len(key)-idBytes:]
	return ID{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}

// Entry is an entry of a stream.
type Entry struct {
	ID     ID
	Fields [][]byte // field, value, field, value...
}

// Value is the stream at a key. Save stores changes.
type Value struct {
	store datatype.Store
	key   []byte
	row   datatype.Row // has Kind 0 if the key did not exist
	trees *datatype.Trees

	// LastID is the highest id that was ever added, or the one of XSETID. MaxDeleted is the highest id that
	// XDEL has deleted.
	LastID, MaxDeleted ID
	// Added is the number of entries that were ever added.
	Added uint64

	named uint64 // the last number assigned to a group, consumer or producer
	tail  lastBlock

	filling bool // see FillGroups
	filled  [][2][]byte
}

// Open returns the stream at a key. row is its row, of Kind Stream, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Value {
	return OpenIn(new(Value), nil, store, key, row)
}

// OpenIn is like Open, but uses the preallocated s and trees, which must be zero. trees may be nil.
func OpenIn(s *Value, trees *datatype.Trees, store datatype.Store, key []byte, row *datatype.Row) *Value {
	s.store = store
	s.key = key
	if row == nil {
		s.trees = datatype.NewTrees(store)
		return s
	}
	s.row = *row
	s.trees = datatype.OpenTreesIn(trees, store, row.Value)
	numbers := s.numbers()
	s.tail.fields = s.uvarints(s.trees.Extra, numbers[:]...)
	return s
}

// Key returns the key of the stream.
func (s *Value) Key() []byte { return s.key }

// Bytes returns the size of the stream's pages, which exceeds the total size of its fields and values.
func (s *Value) Bytes() int64 { return s.row.PageBytes() }

// numbers returns the numbers in the row of a stream, in their order.
func (s *Value) numbers() [11]*uint64 {
	return [...]*uint64{
		&s.LastID.MS, &s.LastID.Seq, &s.MaxDeleted.MS, &s.MaxDeleted.Seq, &s.Added, &s.named,
		&s.tail.number, &s.tail.entries, &s.tail.bytes, &s.tail.first.MS, &s.tail.first.Seq,
	}
}

// Save stores the stream, which may be empty.
func (s *Value) Save() {
	var buffer [160]byte // for the longest numbers and the usual names of fields
	size, numbers := 0, s.numbers()
	for _, n := range &numbers {
		size += binary.PutUvarint(buffer[size:], *n)
	}
	s.row.Kind = datatype.Stream
	s.row.Value = s.trees.ValueWith(datatype.FormLarge, append(buffer[:size], s.tail.fields...))
	s.store.PutShared(s.key, s.row)
}

func (s *Value) entries() *btree.Tree { return &s.trees.Tree[entryTree] }

// Len returns the number of entries.
func (s *Value) Len() int64 { return int64(s.entries().Count) }

// Add adds an entry at the end. Its id must be greater than LastID. Fields and values alternate.
func (s *Value) Add(id ID, fields [][]byte) {
	var c btree.Cursor
	s.entries().SeekRank(&c, max(s.entries().Count, 1)-1)
	open := false // whether the last block still has entries, and so may get more
	if c.Valid() {
		last, _ := s.blockOf(c.Value())
		open = last == s.tail.number
		c.Forward()
	}
	s.tail.add(id, fields, open, s.store.Packing())
	c.Push(id.appendTo(make([]byte, 0, idBytes)), s.appendEntry(make([]byte, 0, 256), fields))
	s.LastID = id
	s.Added++
	s.replicateAdd(id, fields)
}

// appendEntry appends the stored value of an entry in the last block.
func (s *Value) appendEntry(dst []byte, fields [][]byte) []byte {
	dst = binary.AppendUvarint(dst, s.tail.number)
	for i := 0; i+1 < len(fields); i += 2 {
		dst = datatype.AppendPacked(dst, fields[i], fields[i+1])
	}
	return dst
}

// Fill adds all entries of an empty stream in the order of their ids. Each page is written once.
func (s *Value) Fill(entries iter.Seq2[ID, [][]byte]) {
	b := s.entries().Build()
	var key, value []byte
	for id, fields := range entries {
		s.tail.add(id, fields, s.Len() > 0, s.store.Packing())
		key, value = id.appendTo(key[:0]), s.appendEntry(value[:0], fields)
		b.Add(key, value)
		s.LastID = id
		s.Added++
	}
	b.End()
}

// blockOf splits the stored value of an entry into its block and its fields.
func (s *Value) blockOf(value []byte) (block uint64, fields []byte) {
	block, size := binary.Uvarint(value)
	if size <= 0 {
		s.store.Fail(datatype.ErrCollection)
		return 0, nil
	}
	return block, value[size:]
}

// entry returns the entry at a cursor.
func (s *Value) entry(c *btree.Cursor) Entry {
	key, value := c.Entry()
	_, packed := s.blockOf(value)
	fields := make([][]byte, 0, 16) // on the stack, so that most entries take one allocation
	for _, kv := range datatype.PackedEntries(packed) {
		fields = append(fields, kv[0], kv[1])
	}
	return Entry{ID: idAtEnd(key), Fields: append([][]byte(nil), fields...)}
}

// Range iterates over the entries from one id to another, both included.
func (s *Value) Range(from, to ID) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		var c btree.Cursor
		for s.entries().Seek(&c, from.appendTo(nil)); c.Valid(); c.Forward() {
			if e := s.entry(&c); e.ID.Compare(to) > 0 || !yield(e) {
				return
			}
		}
	}
}

// Backward is Range in reverse order.
func (s *Value) Backward(from, to ID) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		var c btree.Cursor
		for more := s.entries().Seek(&c, to.appendTo(nil)) || c.Back(); more; more = c.Back() {
			if e := s.entry(&c); e.ID.Compare(from) < 0 || !yield(e) {
				return
			}
		}
	}
}

// Ranks returns the rank range [first, end) of the entries with IDs in [from, to].
func (s *Value) Ranks(from, to ID) (first, end int64) {
	first, end = s.rankOf(from), s.Len()
	if next, ok := to.Next(); ok {
		end = s.rankOf(next)
	}
	return first, max(first, end)
}

// From iterates over the entries from a rank on, forwards or back.
func (s *Value) From(rank int64, back bool) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		if rank < 0 {
			return
		}
		var c btree.Cursor
		s.entries().SeekRank(&c, uint64(rank))
		for more := c.Valid(); more && yield(s.entry(&c)); {
			if back {
				more = c.Back()
			} else {
				c.Forward()
				more = c.Valid()
			}
		}
	}
}

// Get returns the entry with an id, and whether it exists.
func (s *Value) Get(id ID) (Entry, bool) {
	var c btree.Cursor
	if !s.entries().Seek(&c, id.appendTo(nil)) {
		return Entry{}, false
	}
	return s.entry(&c), true
}

// First returns the id of the first entry, or 0-0.
func (s *Value) First() ID { return s.idAt(0) }

// Last returns the id of the last entry, or 0-0.
func (s *Value) Last() ID { return s.idAt(s.entries().Count - 1) }

func (s *Value) idAt(rank uint64) ID {
	var c btree.Cursor
	if rank < s.entries().Count {
		s.entries().SeekRank(&c, rank)
	}
	if !c.Valid() {
		return ID{}
	}
	return idAtEnd(c.Key())
}

// Delete deletes an entry, and reports whether it existed.
func (s *Value) Delete(id ID) bool {
	var c btree.Cursor
	if !s.entries().Seek(&c, id.appendTo(nil)) {
		return false
	}
	c.Remove()
	s.replicateDelete(id)
	if id.Compare(s.MaxDeleted) > 0 {
		s.MaxDeleted = id
	}
	return true
}

// Trim deletes the entries below an id, and then the first ones until no more than length are left. It returns
// how many it has deleted.
func (s *Value) Trim(below ID, length int64) int64 {
	n := max(s.rankOf(below), s.Len()-length)
	s.trees.Trim(s.entries(), 0, uint64(n), 0, nil)
	s.replicateTrim(n)
	return n
}
