package changeset

import (
	"bytes"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Every push to a list or a stream makes a new leaf, which the next push replaces. Such leaves are built in buffers
// that the set lends. A buffer returns when its leaf is replaced for good, unless somebody may still refer to it:
// replies, cursors and scripts point into the leaves that they have read.

// readers counts those who may refer to the bytes of a page.
type readers uint8

const (
	noReader readers = iota
	oneReader
	manyReaders
)

// ReadPage returns the row of a page, or nil if there is none. Its value stays valid for ever, unless the caller gives
// it up by Set.Recycle.
func (c *Change) ReadPage() *datatype.Row {
	c.readers = min(c.readers+1, manyReaders)
	return c.Row.OrNil()
}

// Recycle gives up what the last ReadPage has returned, and returns a buffer for the leaf that SetPage stores next. It
// returns nil for a leaf that is changed for the first time or has other readers, because the buffer would hardly
// return.
func (s *Set) Recycle(c *Change) []byte {
	if !c.Dirty || c.readers != oneReader {
		return nil
	}
	c.readers = noReader
	return s.leaves.lend()
}

// spareLeavesMax limits the buffers that a set keeps.
const spareLeavesMax = 512

// leafBuffers has the buffers that hold no page.
type leafBuffers struct {
	spare [][]byte
	last  []byte // lent, and not stored yet
}

func (b *leafBuffers) lend() []byte {
	if n := len(b.spare); n > 0 {
		b.last = b.spare[n-1]
		b.spare = b.spare[:n-1]
	} else {
		b.last = make([]byte, btree.PageBytes)
	}
	return b.last
}

// takeLast reports whether a node that is being stored is in the buffer that was just lent.
func (b *leafBuffers) takeLast(n btree.Node) bool {
	last := b.last
	b.last = nil
	return last != nil && len(n) > 0 && &n[0] == &last[0]
}

// reclaim takes back the buffer of a page that no rollback will restore, if it has one and nobody refers to it.
func (b *leafBuffers) reclaim(c *changeState) {
	if c.lent && c.readers == noReader && len(b.spare) < spareLeavesMax {
		b.spare = append(b.spare, c.Row.Value[:btree.PageBytes])
	}
}

// settle ends the loan of a page's buffer, if it has one. The page keeps the buffer only if it nearly fills it, because
// the cache counts the length of a page.
func (b *leafBuffers) settle(c *changeState) {
	if c.lent && len(c.Row.Value) <= btree.PageBytes*7/8 {
		b.reclaim(c)
		c.Row.Value = bytes.Clone(c.Row.Value)
	}
	c.lent = false
}
