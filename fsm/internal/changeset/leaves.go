package changeset

import (
	"bytes"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Every push to a list or stream creates a new leaf page, which the next push replaces. To avoid that garbage, such
// leaves are built in pooled buffers. A buffer returns to the pool when its leaf is irrevocably replaced, unless a
// reply, cursor or script may still point into it.

// readers counts the possible references to a page's bytes.
type readers uint8

const (
	noReader readers = iota
	oneReader
	manyReaders
)

// ReadPage returns a page's row, or nil if there is none. The value stays valid unless the caller releases it with
// Set.Recycle.
func (c *Change) ReadPage() *datatype.Row {
	c.readers = min(c.readers+1, manyReaders)
	return c.Row.OrNil()
}

// Recycle releases the result of the last ReadPage, and returns a buffer for the leaf that SetPage will store next. It
// returns nil if the leaf is being changed for the first time or has other readers, since the buffer would be unlikely
// to return to the pool.
func (s *Set) Recycle(c *Change) []byte {
	if !c.Dirty || c.readers != oneReader {
		return nil
	}
	c.readers = noReader
	return s.leaves.lend()
}

// spareLeavesMax limits the buffers that a set keeps.
const spareLeavesMax = 512

// leafBuffers is a pool of unused leaf buffers.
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

// settle releases a page's pooled buffer, if any. The cache accounts for a page's length rather than its capacity, so
// the page only keeps a buffer that it nearly fills.
func (b *leafBuffers) settle(c *changeState) {
	if c.lent && len(c.Row.Value) <= btree.PageBytes*7/8 {
		b.reclaim(c)
		c.Row.Value = bytes.Clone(c.Row.Value)
	}
	c.lent = false
}
