package btree

import "bytes"

// maxDepth is more levels than a tree will ever have.
const maxDepth = 24

// Cursor is a position in a tree: at an entry, or after the last entry. Any change of the tree invalidates all cursors,
// including the cursor that made the change.
type Cursor struct {
	t     *Tree
	depth int // steps in use, of which the last is the leaf; 0: the tree is empty
	steps [maxDepth]step
}

// step is the path's node at one level, and the entry that the path goes through.
type step struct {
	page uint64
	n    Node
	i    int
}

func (c *Cursor) leaf() *step { return &c.steps[c.depth-1] }

// reset begins a descent from the root of a tree.
func (c *Cursor) reset(t *Tree) {
	c.t = t
	c.depth = 0
}

// enter adds a step to the path. It returns nil if the node is missing or too deep, and abandon must follow.
func (c *Cursor) enter(page uint64, n Node) *step {
	if n == nil || c.depth == maxDepth {
		return nil
	}
	s := &c.steps[c.depth]
	s.page = page
	s.n = n
	c.depth++
	return s
}

// abandon ends a descent as if the tree were empty.
func (c *Cursor) abandon() {
	if c.depth == maxDepth {
		c.t.Fail(ErrDamaged)
	}
	c.depth = 0
}

// descend goes from the root to a leaf. pick chooses the entry of each node.
func (c *Cursor) descend(t *Tree, pick func(n Node) int) {
	c.reset(t)
	for page := t.Top; page != 0; {
		n := t.Page(page)
		s := c.enter(page, n)
		if s == nil {
			c.abandon()
			return
		}
		i := pick(n)
		s.i = i
		if n.level() == 0 {
			return
		}
		page = n.childPage(i)
	}
}

// descendFrom replaces the steps below d.
func (c *Cursor) descendFrom(d int, pick func(n Node) int) {
	for ; d < c.depth-1; d++ {
		page := c.steps[d].n.childPage(c.steps[d].i)
		n := c.t.Page(page)
		if n == nil {
			c.depth = 0
			return
		}
		c.steps[d+1] = step{page, n, pick(n)}
	}
}

// enterNeighbour is descendFrom for a step to the first entry of the next leaf, or back to the last entry of the
// previous one.
func (c *Cursor) enterNeighbour(d int, back bool) {
	passed := uint64(c.leaf().n.len())
	for ; d < c.depth-1; d++ {
		parent := &c.steps[d]
		if d == c.depth-2 {
			c.t.ReadAhead(Walk{passed: passed, branch: parent.n, next: parent.i, back: back})
		}
		page := parent.n.childPage(parent.i)
		n := c.t.Page(page)
		if n == nil {
			c.depth = 0
			return
		}
		c.steps[d+1] = step{page: page, n: n}
		if back {
			c.steps[d+1].i = n.len() - 1
		}
	}
}

// skipLeafEnd moves from the end of a leaf to the beginning of the next leaf, if there is one.
func (c *Cursor) skipLeafEnd() {
	if l := c.leaf(); l.i < l.n.len() {
		return
	}
	d := c.depth - 2
	for d >= 0 && c.steps[d].i == c.steps[d].n.len()-1 {
		d--
	}
	if d < 0 {
		return
	}
	c.steps[d].i++
	c.enterNeighbour(d, false)
}

// Valid reports whether the cursor is at an entry.
func (c *Cursor) Valid() bool { return c.depth > 0 && c.leaf().i < c.leaf().n.len() }

// Bytes returns the size of the pages that the cursor keeps in memory.
func (c *Cursor) Bytes() (size int64) {
	for d := range c.depth {
		size += int64(len(c.steps[d].n))
	}
	return size
}

// Key returns the key of the entry.
func (c *Cursor) Key() []byte { return c.leaf().n.key(c.leaf().i) }

// Value returns the value of the entry.
func (c *Cursor) Value() []byte { return c.leaf().n.value(c.leaf().i) }

// Entry returns the key and the value of the entry.
func (c *Cursor) Entry() (key, value []byte) { return c.leaf().n.split(c.leaf().i) }

// Forward moves to the next entry.
func (c *Cursor) Forward() {
	c.t.Step()
	l := c.leaf()
	l.i++
	if l.i >= l.n.len() {
		c.skipLeafEnd()
	}
}

// Advance moves forward to the first entry whose key is not less than key, and reports whether it has that key. It
// reads only the pages below the lowest node that covers both places, so many lookups in the order of the keys cost
// little more than a walk.
func (c *Cursor) Advance(key []byte) (found bool) {
	if !c.Valid() {
		return false
	}
	from := c.depth - 1
	for d := range from {
		if s := &c.steps[d]; s.i+1 < s.n.len() && bytes.Compare(s.n.child(s.i+1).bound, key) <= 0 {
			from = d
			break
		}
	}
	c.t.Step()
	search := func(n Node) (i int) {
		i, found = n.search(key)
		return i
	}
	c.steps[from].i = search(c.steps[from].n)
	c.descendFrom(from, search)
	if c.depth > 0 && !found {
		c.skipLeafEnd()
	}
	return found && c.depth > 0
}

// Skip moves forward by n entries if that stays within the leaf, and reports whether it has moved.
func (c *Cursor) Skip(n uint64) bool {
	if c.depth == 0 || n >= uint64(c.leaf().n.len()-c.leaf().i) {
		return false
	}
	c.t.Step()
	c.leaf().i += int(n)
	return true
}

// EachInLeaf calls fn with up to n entries of the leaf from a valid cursor on, and returns their number. It leaves the
// cursor at the last of them, and charges no steps.
func (c *Cursor) EachInLeaf(n uint64, fn func(key, value []byte)) uint64 {
	l := c.leaf()
	n = min(n, uint64(l.n.len()-l.i))
	body, from := l.n[l.n.body():], l.n.start(l.i)
	for i := range int(n) {
		entry := body[from:l.n.end(l.i+i)]
		start, end := keyBounds(entry)
		fn(entry[start:end], entry[end:])
		from += len(entry)
	}
	l.i += int(n) - 1
	return n
}

// Guess moves n entries if that lands on key within the same leaf, and reports whether it did. It charges the same cost
// as Advance but skips the search.
func (c *Cursor) Guess(n int64, key []byte) bool {
	if c.depth == 0 {
		return false
	}
	l := c.leaf()
	i := int64(l.i) + n
	if i < 0 || i >= int64(l.n.len()) || !bytes.Equal(l.n.key(int(i)), key) {
		return false
	}
	c.t.Step()
	l.i = int(i)
	return true
}

// Back moves to the previous entry, and reports whether there is one.
func (c *Cursor) Back() bool {
	if c.depth == 0 {
		return false
	}
	c.t.Step()
	d := c.lastTurn(c.depth)
	if d < 0 {
		return false
	}
	c.steps[d].i--
	c.enterNeighbour(d, true)
	return c.depth > 0
}

// lastTurn returns the lowest step above d that does not go through the first entry of its node, or -1.
func (c *Cursor) lastTurn(d int) int {
	for d--; d >= 0 && c.steps[d].i == 0; d-- {
	}
	return d
}

// Rank returns the number of entries before the cursor.
func (c *Cursor) Rank() uint64 {
	rank := uint64(0)
	for d := range c.depth {
		s := &c.steps[d]
		if s.n.level() == 0 {
			return rank + uint64(s.i)
		}
		rank += s.n.countBefore(s.i)
	}
	return rank
}
