package datatype

import (
	"bytes"
	"encoding/binary"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// Trees is a value with FormTree: one or two B+trees that share the pages of one collection.
type Trees struct {
	Tree    [treeCount]btree.Tree
	Garbage btree.Garbage // see Trim
	Extra   []byte        // the type's own bytes in the row
	// Offset is added to timestamps in the pages to obtain log time. It lets a value of any size move to another
	// shard's clock by rewriting only its row. See Type.Shift.
	Offset int64

	pages collectionPages
}

// NewTrees returns empty trees. They get an id with their first page.
func NewTrees(s Store) *Trees {
	t := new(Trees)
	t.attach(s)
	return t
}

func (t *Trees) attach(s Store) {
	t.pages = collectionPages{store: s, next: 1}
	for i := range t.Tree {
		t.Tree[i].Pages = &t.pages
	}
	t.Garbage.Pages = &t.pages
}

// OpenTrees decodes the value of a row with FormTree.
func OpenTrees(s Store, value []byte) *Trees { return OpenTreesIn(nil, s, value) }

// OpenTreesIn is like OpenTrees, but decodes into t, which must be zero. It allocates if t is nil.
func OpenTreesIn(t *Trees, s Store, value []byte) *Trees {
	if t == nil {
		t = new(Trees)
	}
	t.attach(s)
	if len(value) == 0 || len(value) < headSize(value[0]) {
		s.Fail(ErrCollection)
		return t
	}
	head := (*[TreesHead]byte)(value)
	number := func(i int) uint64 { return binary.BigEndian.Uint64(head[1+8*i:]) }
	t.pages.id = number(0)
	t.pages.sum = number(1)
	t.pages.bytes = number(2)
	t.pages.next = number(3)
	t.Tree[0].Top, t.Tree[0].Count = number(4), number(5)
	t.Tree[1].Top, t.Tree[1].Count = number(6), number(7)
	t.Extra = value[TreesHead:]
	if value[0]&FormGarbage != 0 {
		t.Garbage.Top, t.Extra = binary.BigEndian.Uint64(t.Extra), t.Extra[8:]
	}
	if value[0]&FormOffset != 0 {
		t.Offset, t.Extra = int64(binary.BigEndian.Uint64(t.Extra)), t.Extra[8:]
	}
	return t
}

// ID returns the id of the collection, which no other has ever had. It is 0 before the first page.
func (t *Trees) ID() uint64 { return t.pages.id }

// Value returns the value for the row of the collection. It adds FormTree, FormGarbage and FormOffset to the form as
// needed.
func (t *Trees) Value(form byte) []byte { return t.ValueWith(form, t.Extra) }

// ValueWith is Value with other bytes in place of Extra.
func (t *Trees) ValueWith(form byte, extra []byte) []byte {
	b := make([]byte, TreesHead, TreesHead+len(extra))
	b[0] = form&^(FormGarbage|FormOffset) | FormTree
	head := (*[TreesHead]byte)(b)
	put := func(i int, n uint64) { binary.BigEndian.PutUint64(head[1+8*i:], n) }
	put(0, t.pages.id)
	put(1, t.pages.sum)
	put(2, t.pages.bytes)
	put(3, t.pages.next)
	put(4, t.Tree[0].Top)
	put(5, t.Tree[0].Count)
	put(6, t.Tree[1].Top)
	put(7, t.Tree[1].Count)
	if t.HasGarbage() {
		b[0] |= FormGarbage
		b = binary.BigEndian.AppendUint64(b, t.Garbage.Top)
	}
	if t.Offset != 0 {
		b[0] |= FormOffset
		b = binary.BigEndian.AppendUint64(b, uint64(t.Offset))
	}
	return append(b, extra...)
}

// Bytes returns how much the pages contribute to the size of the data set.
func (t *Trees) Bytes() int64 { return int64(t.pages.bytes) }

// HasGarbage reports whether trims have left pages that are not deleted yet.
func (t *Trees) HasGarbage() bool { return t.Garbage.Top != 0 }

// Drop deletes all pages.
func (t *Trees) Drop() { t.pages.drop() }

// DropUnsaved must be called when a value abandons its trees, which may be nil. It deletes their pages unless they
// belong to the stored row, whose pages the Store deletes when the row is replaced.
func (t *Trees) DropUnsaved(stored *Row) {
	if t != nil && t.pages.id != stored.CollectionID() {
		t.Drop()
	}
}

// CopyTo copies the trees to a Store, without their garbage.
func (t *Trees) CopyTo(s Store) *Trees {
	to := NewTrees(s)
	to.pages.id = s.NewCollection()
	to.pages.next = t.pages.next
	to.Extra = t.Extra
	to.Offset = t.Offset
	for i := range t.Tree {
		to.Tree[i].Top, to.Tree[i].Count = t.Tree[i].Top, t.Tree[i].Count
		t.Tree[i].EachPage(func(page uint64, n btree.Node) { to.pages.AddPage(page, bytes.Clone(n)) })
	}
	return to
}

// TrimEffort is how many bytes of pages a trim deletes by itself, so that ordinary trims leave no garbage.
const TrimEffort = 1 << 20

// Trim removes the entries with ranks in [from, to) from one of the trees.
//
// Its running time is bounded regardless of the range: after spending TrimEffort, it detaches whole subtrees without
// reading them. Their pages become garbage, and count towards the collection's size and hash until a sweep deletes
// them. See Type.Free and docs/internals/design/storage.md#collections.
//
// gone, if non-nil, is called for each entry that is deleted immediately, at an effort of perEntry per call.
func (t *Trees) Trim(tree *btree.Tree, from, to uint64, perEntry int64, gone func(key, value []byte)) {
	effort, bounded := t.pages.trimEffort()
	if !bounded {
		tree.RemoveRange(from, to, gone)
		return
	}
	t.Garbage.Add(tree.Trim(from, to, btree.Effort{Left: effort, PerEntry: perEntry}, gone))
}

// collectionPages implements btree.Pages for one collection of a Store.
type collectionPages struct {
	store Store
	id    uint64 // 0: no page was stored yet
	sum   uint64 // over the hashes of all pages; the state machine updates it in the row at the end of each log entry
	bytes uint64 // of all pages
	next  uint64 // the number of the next new page, from 1 on
}

func (p *collectionPages) NewPage() uint64 {
	p.next++
	return p.next - 1
}

func (p *collectionPages) drop() {
	if p.id != 0 {
		p.store.DropPages(p.id)
	}
}

// trimEffort returns what a trim may spend, and whether the cluster version lets it leave garbage beyond that.
func (p *collectionPages) trimEffort() (effort int64, bounded bool) {
	return p.store.Scaled(TrimEffort), p.store.Version() >= gate.BoundedCalls
}

// ensureID returns the id of the collection, which the first stored page assigns.
func (p *collectionPages) ensureID() uint64 {
	if p.id == 0 {
		p.id = p.store.NewCollection()
	}
	return p.id
}

func (p *collectionPages) Page(number uint64) btree.Node { return p.store.Page(p.id, number) }

func (p *collectionPages) SetPage(number uint64, n btree.Node) {
	p.bytes += p.store.SetPage(p.ensureID(), number, n)
}

func (p *collectionPages) AddPage(number uint64, n btree.Node) {
	p.bytes += p.store.AddPage(p.ensureID(), number, n)
}

func (p *collectionPages) AddCount(number uint64, n btree.Node, i int, more uint64) {
	p.store.AddCount(p.id, number, n, i, more)
}

func (p *collectionPages) ReadAhead(w btree.Walk) { p.store.ReadAhead(p.id, w) }

func (p *collectionPages) Recycle(number uint64) []byte { return p.store.Recycle(p.id, number) }

func (p *collectionPages) KeepsNeighbours() bool { return p.store.Version() >= gate.ProportionalCost }

func (p *collectionPages) KeepsLeaves() bool    { return p.store.Version() >= gate.PagesOnce }
func (p *collectionPages) ShortensBounds() bool { return p.store.Version() >= gate.ShortBounds }
func (p *collectionPages) Step()                { p.store.AddCost(1) }
func (p *collectionPages) Fail(err error)       { p.store.Fail(err) }
