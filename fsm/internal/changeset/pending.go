package changeset

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Pending is an immutable copy of the unpublished changes of some keys, including their pages. A streamed reply reads
// it on top of a snapshot of the engine.
type Pending struct {
	rows  map[spaceKey]*datatype.Row
	pages map[uint64]*pageLayer // by the ID of a collection
}

type spaceKey struct {
	space uint32
	key   string
}

// pageLayer holds the pages of a collection that have changed since the layer below was created. Layering lets a
// transaction's streamed replies share unchanged pages.
type pageLayer struct {
	pages map[uint64]datatype.Row // by their numbers
	below *pageLayer
}

// Add copies the row of a change, which may be nil, and its changed pages. It returns the memory of the pages that no
// earlier Pending shares. The command must have saved the value.
func (p *Pending) Add(changes *Set, c *Change) (size int64) {
	if c == nil || !c.Dirty {
		return 0
	}
	if p.rows == nil {
		p.rows, p.pages = map[spaceKey]*datatype.Row{}, map[uint64]*pageLayer{}
	}
	row := *c.Row
	if id := row.CollectionID(); id != 0 {
		row.Value = bytes.Clone(row.Value) // EndEntry changes it in place
		p.pages[id], size = changes.layerOf(id)
	}
	p.rows[spaceKey{c.Space, string(c.Key)}] = row.OrNil()
	return size
}

// layerOf returns the changed pages of a collection as they are now, and the size of those that are in no earlier
// layer.
func (s *Set) layerOf(collection uint64) (_ *pageLayer, size int64) {
	top := &pageLayer{map[uint64]datatype.Row{}, s.layers[collection]}
	for c := range s.Dirty {
		if c.Row.Kind != datatype.Page || c.layered && top.below != nil ||
			binary.BigEndian.Uint64(c.Key) != collection {
			continue
		}
		page := *c.ReadPage()
		if btree.Node(page.Value).IsBranch() { // AddCountInPlace may change it
			page.Value = bytes.Clone(page.Value)
		}
		top.pages[binary.BigEndian.Uint64(c.Key[8:])] = page
		c.layered = true
		size += cache.EntryOverhead + int64(len(page.Value))
	}
	if len(top.pages) == 0 {
		return top.below, 0
	}
	if s.layers == nil {
		s.layers = map[uint64]*pageLayer{}
	}
	s.layers[collection] = top
	return top, size
}

// Find returns the changed row or page at a key, which is nil if it was deleted, and whether there is a change.
func (p *Pending) Find(space uint32, key []byte) (row *datatype.Row, changed bool) {
	switch {
	case p.rows == nil:
		return nil, false
	case space&layout.PageBit == 0:
		row, changed = p.rows[spaceKey{space, string(key)}]
		return row, changed
	}
	for l := p.pages[binary.BigEndian.Uint64(key)]; l != nil; l = l.below {
		if page, changed := l.pages[binary.BigEndian.Uint64(key[8:])]; changed {
			return &page, true
		}
	}
	return nil, false
}
