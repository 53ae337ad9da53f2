package fsm

import (
	"encoding/binary"
	"fmt"
	"io"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// StoreOf returns the current database of a transaction as data types see it. The commands of a data type pass the result to
// the Open function of the type's package.
func StoreOf(tx *Txn) datatype.Store { return typeStore{tx} }

// typeStore adapts a Txn to datatype.Store, which documents the methods. It adds the methods that Txn does not export. It
// consists of one pointer, so converting it to the interface allocates nothing.
type typeStore struct{ *Txn }

// collectionCounterBits is enough for the collections of one log entry, since each of them takes some bytes of the entry.
const collectionCounterBits = 24

func (s typeStore) NewCollection() uint64 {
	s.entry.collections++
	return s.entry.index<<collectionCounterBits | s.entry.collections
}

func (s typeStore) SetPage(collection, number uint64, n btree.Node) (grown uint64) {
	if d := s.draft; d != nil && !isDraftCollection(collection) {
		d.unsupported = true // a draft cannot change an existing collection
		panic(cutOff{})
	}
	grown = s.setPage(collection, number, n)
	s.costStore(len(n), int64(grown))
	return grown
}

// AddPage sends the pages of a Draft to the log without keeping them.
func (s typeStore) AddPage(collection, number uint64, n btree.Node) (grown uint64) {
	d := s.draft
	if d == nil || d.emit == nil {
		return s.SetPage(collection, number, n)
	}
	size := layout.DataBytes(&Row{Kind: Page, Value: n}, s.space()|layout.PageBit, layout.PageKeySize)
	s.costStore(len(n), size)
	d.send(s.Txn, collection, draftPage{number, n})
	return uint64(size)
}

func (s typeStore) DropPages(collection uint64) {
	s.draft.needPages(collection)
	if s.mayChange() {
		s.changes.DropPages(s.space(), collection)
	}
}

func (s typeStore) ReadPart(key []byte, row Row, from int64) (part []byte, closer io.Closer) {
	engineKey := layout.AppendEntryKey(nil, s.space(), layout.KeyHash(key), key)
	part, closer, err := layout.ReadPart(s.rows.Engine(), engineKey, &row, from)
	if err != nil {
		s.Fail(fmt.Errorf("key %q: %w", layout.Shorten(key), err))
	}
	return part, closer
}

func (s typeStore) NoteExpiredFields(key []byte, fields int) {
	if s.draft == nil && s.mayChange() {
		s.env.counters.expiredFields.Add(uint64(fields))
	}
	s.Notify(EventHash, "hexpired", key)
}

func (s typeStore) Gather() datatype.Counter {
	gathered := s.Txn.Gather()
	return &gathered
}

func (s typeStore) WaiveCost() (resume func()) { return s.cost.waive() }
func (s typeStore) Scaled(limit int64) int64   { return s.env.scaled(limit) }
func (s typeStore) SizeLimit() int64           { return s.unit.bytesMax }
func (s typeStore) CheckSize(bytes int64)      { s.unit.checkBytes(bytes) }
func (s typeStore) IsPast(at int64) bool       { return s.clock.isPast(at) }
func (s typeStore) InDraft() bool              { return s.draft != nil }

// storeIn is a Store whose pages are in another database than the current one. CopyTo builds its copy there.
type storeIn struct {
	typeStore
	target int
}

func (s storeIn) Page(collection, number uint64) btree.Node {
	defer s.Use(s.Use(s.target))
	return s.typeStore.Page(collection, number)
}

func (s storeIn) SetPage(collection, number uint64, n btree.Node) (grown uint64) {
	defer s.Use(s.Use(s.target))
	return s.typeStore.SetPage(collection, number, n)
}

func (s storeIn) AddPage(collection, number uint64, n btree.Node) (grown uint64) {
	defer s.Use(s.Use(s.target))
	return s.typeStore.AddPage(collection, number, n)
}

func (s storeIn) SetCount(collection, number uint64, n btree.Node, i int, count uint64) {
	defer s.Use(s.Use(s.target))
	s.typeStore.SetCount(collection, number, n, i, count)
}

func (s storeIn) DropPages(collection uint64) {
	defer s.Use(s.Use(s.target))
	s.typeStore.DropPages(collection)
}

// pageID locates a page among the rows.
type pageID struct {
	space uint32
	hash  uint64
	key   []byte // valid until the next call of typeStore.pageID
}

func (s typeStore) pageID(collection, number uint64) pageID {
	binary.BigEndian.PutUint64(s.pageKeyBuffer[:], collection)
	binary.BigEndian.PutUint64(s.pageKeyBuffer[8:], number)
	return pageID{s.space() | layout.PageBit, layout.PageHash(collection, number), s.pageKeyBuffer[:]}
}

// Page makes the transaction fail if the page is missing. A damaged page makes it fail when the page is loaded.
func (s typeStore) Page(collection, number uint64) btree.Node {
	s.draft.needPages(collection)
	id := s.pageID(collection, number)
	row := s.find(id.space, id.hash, id.key)
	s.AddCost(s.cost.page(row, s.Version()))
	if row == nil || row.Kind != Page {
		s.Fail(fmt.Errorf("page %d of collection %d: %w", number, collection, btree.ErrDamaged))
	}
	if s.failed() {
		return nil
	}
	return btree.Node(row.Value)
}

// setPage stores a page, or deletes it when n is nil, and returns by how many bytes the collection has grown
// (modulo 2^64). The caller must not keep n if it is a branch, which SetCount may change in place.
func (s typeStore) setPage(collection, number uint64, n btree.Node) (grown uint64) {
	if !s.mayChange() {
		return 0
	}
	id := s.pageID(collection, number)
	c := s.changeOf(id.space, id.hash, id.key, n == nil)
	if c == nil {
		return 0
	}
	before := c.Bytes()
	s.changes.SetPage(c, n, s.entry.index)
	s.boundBytes()
	s.replies.stored += int64(len(n))
	return uint64(c.Bytes() - before)
}

func (s typeStore) SetCount(collection, number uint64, n btree.Node, i int, count uint64) {
	id := s.pageID(collection, number)
	if !s.changes.SetCountInPlace(s.changes.Find(id.space, id.hash, id.key), n, i, count, s.entry.index) {
		s.setPage(collection, number, n.WithCount(i, count))
		return
	}
	s.replies.stored += int64(len(n))
	s.boundBytes()
}
