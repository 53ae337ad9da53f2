package fsm

import (
	"encoding/binary"
	"fmt"
	"io"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// StoreOf returns the current database of a transaction as data types see it. The commands of a data type pass the
// result to the Open function of the type's package.
func StoreOf(tx *Txn) datatype.Store { return typeStore{tx} }

// typeStore adapts a Txn to datatype.Store, which documents the methods. It consists of one pointer, so converting it
// to the interface allocates nothing.
type typeStore struct{ tx *Txn }

func (s typeStore) PutShared(key []byte, row Row) { s.tx.putShared(key, &row) }
func (s typeStore) Delete(key []byte) bool        { return s.tx.Delete(key) }
func (s typeStore) Fail(err error)                { s.tx.Fail(err) }

func (s typeStore) Cost() int64                { return s.tx.Cost() }
func (s typeStore) AddCost(units int64)        { s.tx.AddCost(units) }
func (s typeStore) AddByteCost(bytes int64)    { s.tx.AddByteCost(bytes) }
func (s typeStore) AddWork(units int64)        { s.tx.AddWork(units) }
func (s typeStore) WaiveCost() (resume func()) { return s.tx.cost.waive() }

func (s typeStore) Scaled(limit int64) int64 { return s.tx.env.scaled(limit) }
func (s typeStore) SizeLimit() int64         { return s.tx.unit.bytesMax }
func (s typeStore) CheckSize(bytes int64)    { s.tx.unit.checkBytes(bytes) }
func (s typeStore) CutOff(reply resp.Reply)  { s.tx.CutOff(reply) }
func (s typeStore) WillKeep(bytes int64)     { s.tx.willKeep(bytes) }

func (s typeStore) Now() int64               { return s.tx.Now() }
func (s typeStore) ExpiredUntil() int64      { return s.tx.ExpiredUntil() }
func (s typeStore) IsPast(at int64) bool     { return s.tx.clock.isPast(at) }
func (s typeStore) ToClock(at int64) int64   { return s.tx.ToClock(at) }
func (s typeStore) FromClock(at int64) int64 { return s.tx.FromClock(at) }

func (s typeStore) Version() uint32   { return s.tx.Version() }
func (s typeStore) Packing() *Packing { return s.tx.Packing() }
func (s typeStore) InLog() bool       { return s.tx.InLog() }
func (s typeStore) InDraft() bool     { return s.tx.mode == modeDraft }
func (s typeStore) Rand() uint64      { return s.tx.Rand() }

// collectionCounterBits is enough for the collections of one log entry, since each of them takes some bytes of the
// entry.
const collectionCounterBits = 24

func (s typeStore) NewCollection() uint64 {
	s.tx.entry.collections++
	return s.tx.entry.index<<collectionCounterBits | s.tx.entry.collections
}

func (s typeStore) SetPage(collection, number uint64, n btree.Node) (grown uint64) {
	if s.InDraft() && !isDraftCollection(collection) {
		s.tx.draft.unsupported = true // a draft cannot change an existing collection
		panic(cutOff{})
	}
	grown = s.setPage(collection, number, n)
	s.tx.costStore(len(n), int64(grown))
	return grown
}

// AddPage sends the pages of a Draft to the log without keeping them.
func (s typeStore) AddPage(collection, number uint64, n btree.Node) (grown uint64) {
	d := s.tx.draft
	if !s.InDraft() || d.emit == nil {
		return s.SetPage(collection, number, n)
	}
	size := layout.DataBytes(&Row{Kind: Page, Value: n}, s.tx.space()|layout.PageBit, layout.PageKeySize)
	s.tx.costStore(len(n), size)
	d.send(s.tx, collection, draftPage{number, n})
	return uint64(size)
}

func (s typeStore) DropPages(collection uint64) {
	if s.InDraft() {
		s.tx.draft.needPages(collection)
	}
	if s.tx.mayChange() {
		s.tx.changes.DropPages(s.tx.space(), collection)
	}
}

func (s typeStore) ReadPart(key []byte, row Row, from int64) (part []byte, closer io.Closer) {
	return s.tx.rows.ReadPart(s.tx.space(), key, &row, from)
}

func (s typeStore) NoteExpiredFields(key []byte, fields int) {
	if !s.InDraft() && s.tx.mayChange() {
		s.tx.unit.expired.fields += uint64(fields)
	}
	s.tx.Notify(EventHash, "hexpired", key)
}

func (s typeStore) Gather() datatype.Counter {
	gathered := s.tx.Gather()
	return &gathered
}

// storeIn is a Store whose pages are in another database than the current one. CopyTo builds its copy there.
type storeIn struct {
	typeStore
	target int
}

func (s storeIn) Page(collection, number uint64) btree.Node {
	defer s.tx.Use(s.tx.Use(s.target))
	return s.typeStore.Page(collection, number)
}

func (s storeIn) SetPage(collection, number uint64, n btree.Node) (grown uint64) {
	defer s.tx.Use(s.tx.Use(s.target))
	return s.typeStore.SetPage(collection, number, n)
}

func (s storeIn) AddPage(collection, number uint64, n btree.Node) (grown uint64) {
	defer s.tx.Use(s.tx.Use(s.target))
	return s.typeStore.AddPage(collection, number, n)
}

func (s storeIn) AddCount(collection, number uint64, n btree.Node, i int, more uint64) {
	defer s.tx.Use(s.tx.Use(s.target))
	s.typeStore.AddCount(collection, number, n, i, more)
}

func (s storeIn) Recycle(collection, number uint64) []byte {
	defer s.tx.Use(s.tx.Use(s.target))
	return s.typeStore.Recycle(collection, number)
}

func (s storeIn) DropPages(collection uint64) {
	defer s.tx.Use(s.tx.Use(s.target))
	s.typeStore.DropPages(collection)
}

func (s typeStore) pageID(collection, number uint64) pageID {
	return pageID{collection, number, s.tx.space() | layout.PageBit}
}

// locate returns where a page is among the rows. key is valid until the next call.
func (s typeStore) locate(id pageID) (space uint32, hash uint64, key []byte) {
	binary.BigEndian.PutUint64(s.tx.pageKeyBuffer[:], id.collection)
	binary.BigEndian.PutUint64(s.tx.pageKeyBuffer[8:], id.number)
	return id.space, layout.PageHash(id.collection, id.number), s.tx.pageKeyBuffer[:]
}

// findPage returns a page's row, or nil, and caches its change in the workspace.
func (s typeStore) findPage(id pageID) *Row {
	row, c := s.tx.findChange(s.locate(id))
	if c == nil {
		return row
	}
	s.tx.workspace.notePage(id, c)
	return c.ReadPage()
}

// Page makes the transaction fail if the page is missing. A damaged page makes it fail when the page is loaded.
func (s typeStore) Page(collection, number uint64) btree.Node {
	if s.InDraft() {
		s.tx.draft.needPages(collection)
	}
	id := s.pageID(collection, number)
	var row *Row
	if c := s.tx.workspace.page(id); c != nil {
		s.tx.entry.work.Rows++
		row = c.ReadPage()
	} else {
		row = s.findPage(id)
	}
	s.tx.AddCost(s.tx.cost.page(row, s.tx.Version()))
	if row == nil || row.Kind != Page {
		s.tx.Fail(fmt.Errorf("page %d of collection %d: %w", number, collection, btree.ErrDamaged))
	}
	if s.tx.failed() {
		return nil
	}
	n := btree.Node(row.Value)
	s.tx.rows.Release(row)
	return n
}

// setPage stores a page, or deletes it when n is nil, and returns by how many bytes the collection has grown
// (modulo 2^64). The caller must not keep n if it is a branch, which AddCount may change in place.
func (s typeStore) setPage(collection, number uint64, n btree.Node) (grown uint64) {
	if !s.tx.mayChange() {
		return 0
	}
	id := s.pageID(collection, number)
	c := s.tx.workspace.page(id)
	if c != nil && n != nil {
		s.tx.entry.work.Rows++
	} else {
		space, hash, key := s.locate(id)
		c = s.tx.changeOf(space, hash, key, n == nil)
	}
	if c == nil {
		return 0
	}
	before := c.Bytes()
	s.tx.changes.SetPage(c, n, s.tx.entry.index)
	s.tx.boundBytes()
	s.tx.replies.stored += int64(len(n))
	return uint64(c.Bytes() - before)
}

func (s typeStore) AddCount(collection, number uint64, n btree.Node, i int, more uint64) {
	id := s.pageID(collection, number)
	c := s.tx.workspace.page(id)
	if c == nil {
		c = s.tx.changes.Find(s.locate(id))
	}
	if !s.tx.changes.AddCountInPlace(c, n, i, more, s.tx.entry.index) {
		s.setPage(collection, number, n.WithMore(i, more))
		return
	}
	s.tx.replies.stored += int64(len(n))
	s.tx.boundBytes()
}

func (s typeStore) Recycle(collection, number uint64) []byte {
	if c := s.tx.workspace.page(s.pageID(collection, number)); c != nil {
		return s.tx.changes.Recycle(c)
	}
	return nil
}
