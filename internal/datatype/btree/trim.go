package btree

import "math"

// Effort limits the work of removing entries. Left is the remaining budget: each page costs its size, and each entry
// costs PerEntry.
type Effort struct{ Left, PerEntry int64 }

func (e *Effort) spend(n Node, entries int) { e.Left -= int64(len(n)) + int64(entries)*e.PerEntry }

// RemoveRange removes the entries with ranks in [from, to), one page at a time. gone, if non-nil, is called for each
// entry before it is removed.
func (t *Tree) RemoveRange(from, to uint64, gone func(key, value []byte)) {
	t.Trim(from, to, Effort{Left: math.MaxInt64}, gone)
}

// Trim is RemoveRange with a limited effort. When that is spent, Trim cuts off whole subtrees without reading them,
// which changes a few pages of each level. It returns the roots of these subtrees for Garbage.Add, and does not call
// gone with their entries.
func (t *Tree) Trim(from, to uint64, effort Effort, gone func(key, value []byte)) (cut []uint64) {
	for from < to {
		whole := uint64(0)
		if effort.Left <= 0 {
			whole = to - from
		}
		var c Cursor
		t.seekSubtree(&c, from, whole)
		if !c.Valid() {
			return cut
		}
		at := c.leaf()
		end, removed := at.i, uint64(0)
		for ; end < at.n.len() && removed+at.n.entriesAt(end) <= to-from; end++ {
			removed += at.n.entriesAt(end)
			if at.n.level() > 0 {
				cut = append(cut, at.n.childPage(end))
			} else if gone != nil {
				gone(at.n.split(end))
			}
		}
		effort.spend(at.n, end-at.i)
		to -= removed
		t.Count -= removed
		c.replaceAt(c.depth-1, at.n.splice(at.i, end), -1, -removed)
	}
	return cut
}

// seekSubtree is SeekRank, except that it stops at a branch if one of its children begins at the rank and has at most
// limit entries.
func (t *Tree) seekSubtree(c *Cursor, rank, limit uint64) {
	c.reset(t)
	for page, total := t.Top, t.Count; page != 0; {
		n := t.Page(page)
		s := c.enter(page, n)
		if s == nil {
			c.abandon()
			return
		}
		if n.level() == 0 {
			s.i = int(min(rank, uint64(n.len())))
			return
		}
		s.i, rank, page, total = n.searchRank(rank, total)
		if rank == 0 && total <= limit {
			return
		}
	}
}

// entriesAt returns how many entries of the tree an entry of the node stands for.
func (n Node) entriesAt(i int) uint64 {
	if n.level() == 0 {
		return 1
	}
	return n.Count(i)
}

// Garbage tracks the subtrees detached by Trim until Free deletes their pages. The caller persists Top.
//
// The root page is a branch whose children form a stack of detached subtrees. The bottom of the stack may be an earlier
// root page, which keeps page size bounded however many trims occur.
type Garbage struct {
	Pages
	Top uint64 // 0: there is none
}

// Add adds subtrees by their roots.
func (g *Garbage) Add(roots []uint64) {
	if len(roots) == 0 {
		return
	}
	var stack []child
	if g.Top != 0 {
		stack = append(stack, child{page: g.Top})
	}
	for _, page := range roots {
		stack = append(stack, child{page: page})
	}
	g.Top = g.NewPage()
	g.SetPage(g.Top, emptyNode(1).spliceChildren(0, 0, stack))
}

// Free deletes pages until the effort is spent, and at least one leaf. It calls gone with their entries, unless gone is
// nil.
func (g *Garbage) Free(effort *Effort, gone func(key, value []byte)) {
	if g.Top == 0 {
		return
	}
	stack := []uint64{g.Top}
	g.Top = 0
	for more := true; more && len(stack) > 0; {
		page := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		n := g.Page(page)
		if n == nil {
			return
		}
		g.SetPage(page, nil)
		for i := range n.len() {
			if n.level() > 0 {
				stack = append(stack, n.childPage(i))
			} else if gone != nil {
				gone(n.split(i))
			}
		}
		if n.level() == 0 {
			effort.spend(n, n.len())
			more = effort.Left > 0
		}
	}
	g.Add(stack)
}
