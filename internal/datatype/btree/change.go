package btree

import "bytes"

// Insert inserts an entry before the cursor.
func (c *Cursor) Insert(key, value []byte) { c.insert(key, value, false) }

// Push is like Insert, but the caller must not retain any key or value obtained from this cursor. Repeated pushes to
// one leaf then allocate no memory: see Pages.Recycle.
func (c *Cursor) Push(key, value []byte) { c.insert(key, value, true) }

func (c *Cursor) insert(key, value []byte, recycle bool) {
	if c.depth > 1 && c.leaf().i == 0 && c.t.ShortensBounds() {
		c.stayWithinBound(key)
	}
	n, i := c.insertionPoint()
	size := len(n) + len(key) + len(value)
	if n.len() > 0 && (size >= longNode || size >= PageBytes && (i == 0 || i == n.len()) && c.t.KeepsNeighbours()) {
		c.replaceLong(splicedLeaf(n, i, i, key, value))
		return
	}
	c.grow(n.spliceEntry(c.buffer(recycle, len(n)+4+entrySize(key, value)), i, i, key, value), i)
}

// buffer returns recycled memory for a node of this size that replaces the cursor's leaf next, or nil.
func (c *Cursor) buffer(recycle bool, size int) []byte {
	if !recycle || c.depth == 0 || size > PageBytes {
		return nil
	}
	return c.t.Recycle(c.leaf().page)
}

// stayWithinBound moves the cursor from the beginning of a leaf to the end of the previous leaf, if key is less than
// the bound between the two. Otherwise the whole key would have to become the bound.
func (c *Cursor) stayWithinBound(key []byte) {
	d := c.lastTurn(c.depth - 1)
	if d < 0 || bytes.Compare(key, c.steps[d].n.childBound(c.steps[d].i)) >= 0 {
		return
	}
	c.steps[d].i--
	c.descendFrom(d, func(n Node) int { return n.len() - 1 })
	if c.depth > 0 {
		c.leaf().i++
	}
}

// InsertValues is Push for several entries without keys.
func (c *Cursor) InsertValues(values [][]byte) {
	if len(values) == 1 {
		c.Push(nil, values[0])
		return
	}
	size := 0
	for _, v := range values {
		size += len(v) + 1
	}
	all := make([]byte, 0, size)
	entries := make([][]byte, len(values))
	for i, v := range values {
		start := len(all)
		all = appendEntry(all, nil, v)
		entries[i] = all[start:]
	}
	n, i := c.insertionPoint()
	c.grow(n.splice(i, i, entries...), i+len(entries)-1)
}

// insertionPoint returns the leaf that new entries belong to, and their index in the leaf.
func (c *Cursor) insertionPoint() (Node, int) {
	if c.depth == 0 {
		return emptyNode(0), 0
	}
	return c.leaf().n, c.leaf().i
}

// grow stores the leaf of insertionPoint after an insertion. grown is the index of the last new entry.
func (c *Cursor) grow(n Node, grown int) {
	if c.depth > 0 {
		c.replace(n, grown)
		return
	}
	c.t.Count = uint64(n.len())
	c.t.setRoot(c.t.NewPage(), n, grown)
}

// Set changes the value of the entry.
func (c *Cursor) Set(value []byte) { c.set(value, false) }

// Overwrite is like Set, but the caller must not retain any key or value from this cursor: see Push.
func (c *Cursor) Overwrite(value []byte) { c.set(value, true) }

func (c *Cursor) set(value []byte, recycle bool) {
	l := c.leaf()
	if l.n.len() > 1 && len(l.n)+len(value) >= longNode {
		if s := splicedLeaf(l.n, l.i, l.i+1, l.n.key(l.i), value); s.size(0, s.len()) > PageBytes {
			c.replaceLong(s)
			return
		}
	}
	key, old := l.n.split(l.i)
	buffer := c.buffer(recycle, len(l.n)-len(old)+len(value))
	c.replace(l.n.spliceEntry(buffer, l.i, l.i+1, key, value), l.i)
}

// Remove removes the entry.
func (c *Cursor) Remove() {
	l := c.leaf()
	c.replace(l.n.without(nil, l.i), -1)
}

// Discard is like Remove, but the caller must not retain any key or value from this cursor: see Push.
func (c *Cursor) Discard() {
	l := c.leaf()
	c.replace(l.n.without(c.buffer(true, len(l.n)), l.i), -1)
}

// Move removes the entry and inserts key and value at their sorted position. The caller must not retain any key or
// value from this cursor: see Push.
func (c *Cursor) Move(key, value []byte) {
	l := c.leaf()
	if i, _ := l.n.search(key); i > 0 && i < l.n.len() { // the same leaf, as for a score that changes little
		if i > l.i {
			i--
		}
		rest := l.n.without(make([]byte, PageBytes), l.i)
		c.replace(rest.spliceEntry(c.buffer(true, len(rest)+4+entrySize(key, value)), i, i, key, value), i)
		return
	}
	t := c.t
	c.Discard()
	t.Seek(c, key)
	c.Push(key, value)
}

// removeFromLeaf removes several entries of the cursor's leaf. Their places are in ascending order.
func (c *Cursor) removeFromLeaf(places []int) {
	if len(places) == 0 {
		return
	}
	l := c.leaf()
	var kept [][]byte
	for i := range l.n.len() {
		if len(places) > 0 && places[0] == i {
			places = places[1:]
			continue
		}
		kept = append(kept, l.n.entries(i, i+1))
	}
	c.replace(emptyNode(0).splice(0, 0, kept...), -1)
}

// replace stores n in place of the cursor's leaf and updates the branches above it. grown is the entry that
// made the leaf grow, or -1.
func (c *Cursor) replace(n Node, grown int) {
	more := uint64(n.len() - c.leaf().n.len()) // modulo 2^64: the leaf may have lost entries
	c.t.Count += more
	c.replaceAt(c.depth-1, n, grown, more)
}

// replaceAt stores n in place of the node of step d and updates the branches above it. more is the change in the number
// of entries below the node, modulo 2^64.
func (c *Cursor) replaceAt(d int, n Node, grown int, more uint64) {
	for ; d > 0; d-- {
		if c.keepsPlace(d, n) {
			c.t.SetPage(c.steps[d].page, n)
			if more != 0 {
				c.addCounts(d, more)
			}
			return
		}
		children, from, to := c.resize(d, n, grown)
		n, grown = c.replaceChildren(d-1, children, from, to)
	}
	c.replaceRoot(c.steps[0].page, n, grown)
}

// keepsPlace reports whether n can replace the node at step d with only a count update in its parent.
func (c *Cursor) keepsPlace(d int, n Node) bool {
	up := &c.steps[d-1]
	if n.len() == 0 || n.tooLarge() {
		return false
	}
	if bound := up.n.childBound(up.i); len(bound) > 0 && bytes.Compare(bound, n.bound()) > 0 {
		return false
	}
	if !n.isSmall() {
		return true
	}
	if !c.t.KeepsNeighbours() {
		return false
	}
	if len(n) >= len(c.steps[d].n) {
		return true
	}
	_, other := c.partner(up, n)
	return other == nil
}

// replaceChildren returns the branch of step d with new children in place of the children [from, to), and the index of
// the last new child.
func (c *Cursor) replaceChildren(d int, children []child, from, to int) (_ Node, grown int) {
	n := c.steps[d].n
	if len(children) > 0 { // the old bound stays valid even if the first key is greater now
		if from == 0 && c.lastTurn(d) < 0 {
			c.t.openFirst(children)
		}
		if old := n.childBound(from); bytes.Compare(old, children[0].bound) < 0 {
			children[0].bound = old
		}
	}
	return n.spliceChildren(from, to, children), from + len(children) - 1
}

// openFirst removes the bound of the first child, which is the leftmost of the tree.
func (t *Tree) openFirst(children []child) {
	if t.ShortensBounds() {
		children[0].bound = nil
	}
}

// rootOf returns a new root of a level.
func (t *Tree) rootOf(level int, children []child) Node {
	t.openFirst(children)
	return emptyNode(level).spliceChildren(0, 0, children)
}

// replaceLong is replace for a leaf that has to be split. It does not build the leaf in one piece first.
func (c *Cursor) replaceLong(s spliced) {
	l := c.leaf()
	more := uint64(s.len() - c.leaf().n.len())
	c.t.Count += more
	children := c.t.splitLong(l.page, s)
	if c.depth == 1 {
		c.t.setRoot(c.t.NewPage(), c.t.rootOf(1, children), len(children)-1)
		return
	}
	up := &c.steps[c.depth-2]
	n, grown := c.replaceChildren(c.depth-2, children, up.i, up.i+1)
	c.replaceAt(c.depth-2, n, grown, more)
}

// addCounts adds to the counts in all branches above step d, whose sizes and bounds stay the same.
func (c *Cursor) addCounts(d int, more uint64) {
	for d--; d >= 0; d-- {
		s := &c.steps[d]
		c.t.AddCount(s.page, s.n, s.i, more)
	}
}

// resize stores the changed node of a step, splits it or merges it with a neighbour if necessary. It returns
// the resulting children, and the range of the parent's children that they replace.
func (c *Cursor) resize(d int, n Node, grown int) (children []child, from, to int) {
	page, up := c.steps[d].page, &c.steps[d-1]
	from, to = up.i, up.i+1
	switch {
	case n.len() == 0:
		c.t.SetPage(page, nil)
		return nil, from, to
	case n.tooLarge():
		return c.t.split(page, n, grown), from, to
	case n.isSmall():
		n, from, to = c.merge(up, n)
	}
	c.t.SetPage(page, n)
	return []child{{page, n.count(), n.bound()}}, from, to
}

// partner returns the next or the previous node if it fits into a page together with n, and its index in the parent.
func (c *Cursor) partner(up *step, n Node) (int, Node) {
	for _, i := range []int{up.i + 1, up.i - 1} {
		if i < 0 || i >= up.n.len() {
			continue
		}
		if o := c.t.Page(up.n.childPage(i)); o != nil && len(o)+len(n) <= PageBytes*3/4 {
			return i, o
		}
	}
	return up.i, nil
}

// merge joins a small node with its partner, if it has one. It returns the result and the range of the parent's
// children that it replaces.
func (c *Cursor) merge(up *step, n Node) (_ Node, from, to int) {
	i, o := c.partner(up, n)
	switch {
	case o == nil:
		return n, up.i, up.i + 1
	case i > up.i:
		n = n.splice(n.len(), n.len(), o.list(0, o.len())...)
	default:
		n = o.splice(o.len(), o.len(), n.list(0, n.len())...)
	}
	c.t.SetPage(up.n.childPage(i), nil)
	return n, min(i, up.i), max(i, up.i) + 1
}

// replaceRoot stores the changed root. A root without entries, or with a single child, is dropped.
func (c *Cursor) replaceRoot(page uint64, n Node, grown int) {
	t := c.t
	switch {
	case n.len() == 0:
		t.SetPage(page, nil)
		t.Top = 0
	case n.level() > 0 && n.len() == 1:
		t.SetPage(page, nil)
		t.Top = n.childPage(0)
	default:
		t.setRoot(page, n, grown)
	}
}

// setRoot stores the root. If it is too large, it is split and gets new roots above it.
func (t *Tree) setRoot(page uint64, n Node, grown int) {
	for n.tooLarge() {
		children := t.split(page, n, grown)
		page, n = t.NewPage(), t.rootOf(n.level()+1, children)
		grown = len(children) - 1
	}
	t.SetPage(page, n)
	t.Top = page
}

// splittable is a Node, or a leaf that was not built: see spliced.
type splittable interface {
	len() int
	level() int
	key(i int) []byte
	splitPoint(from, grown int) int
	cut(i, j int) Node
}

// split stores an oversized node as several nodes. The first of them keeps the page.
func (t *Tree) split(page uint64, n splittable, grown int) []child {
	var out []child
	for from := 0; from < n.len(); {
		to := n.splitPoint(from, grown)
		part := n.cut(from, to)
		if from > 0 {
			page = t.NewPage()
		}
		t.SetPage(page, part)
		out = append(out, child{page, part.count(), boundOf(n, part, from)})
		from = to
	}
	return out
}

// boundOf returns the bound of the part of n that begins with entry from.
func boundOf(n splittable, part Node, from int) []byte {
	if from == 0 || n.level() > 0 {
		return part.bound()
	}
	return separator(n.key(from-1), part.bound())
}
