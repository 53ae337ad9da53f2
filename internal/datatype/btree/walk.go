package btree

// A Walk describes a traversal that has passed a leaf, and is about to read the next one.
type Walk struct {
	passed uint64
	branch Node // the parent of the next leaf
	next   int  // its index there
	back   bool
}

// Passed returns the number of entries in the leaf that the traversal has left.
func (w Walk) Passed() uint64 { return w.passed }

// NextLeaves returns the pages of up to limit leaves that hold the next entries. They all have the same parent.
func (w Walk) NextLeaves(entries uint64, limit int) (pages []uint64) {
	step := 1
	if w.back {
		step = -1
	}
	for i := w.next; i >= 0 && i < w.branch.len() && len(pages) < limit && entries > 0; i += step {
		pages = append(pages, w.branch.childPage(i))
		entries -= min(w.branch.Count(i), entries)
	}
	return pages
}
