package btree

import (
	"bytes"
	"encoding/binary"
)

// Builder stores a whole tree. It gets the entries in their order and fills one page after the other, so that
// each page is written once. Insert would write a page for each entry.
type Builder struct {
	t        *Tree
	ends     []byte // of the entries in the current leaf
	entries  []byte // of the current leaf
	last     Node   // the previous leaf
	children []child
}

// Build returns a Builder for a tree that is empty.
func (t *Tree) Build() *Builder { return &Builder{t: t, entries: make([]byte, 0, PageBytes)} }

// Add appends a copy of an entry.
func (b *Builder) Add(key, value []byte) {
	size := entrySize(key, value)
	if len(b.ends) > 0 && nodeHead+len(b.ends)+4+len(b.entries)+size > PageBytes {
		b.endLeaf()
	}
	b.t.Count++
	if size > 2*PageBytes { // the entry gets a leaf of its own: do not copy it twice
		n := binary.BigEndian.AppendUint32(append(make(Node, 0, nodeHead+4+size), 0), 1)
		b.addLeaf(appendEntry(binary.BigEndian.AppendUint32(n, uint32(size)), key, value))
		return
	}
	b.entries = appendEntry(b.entries, key, value)
	b.ends = binary.BigEndian.AppendUint32(b.ends, uint32(len(b.entries)))
}

func (b *Builder) endLeaf() {
	n := append(make(Node, 0, nodeHead+len(b.ends)+len(b.entries)), 0)
	n = binary.BigEndian.AppendUint32(n, uint32(len(b.ends)/4))
	n = append(append(n, b.ends...), b.entries...)
	b.ends, b.entries = b.ends[:0], b.entries[:0]
	b.addLeaf(n)
}

func (b *Builder) addLeaf(n Node) {
	bound := n.bound()
	if b.last != nil {
		bound = separator(b.last.key(b.last.len()-1), bound)
	}
	b.last = n
	b.children = append(b.children, b.store(n, bytes.Clone(bound))) // a part of n would keep the page in memory
}

func (b *Builder) store(n Node, bound []byte) child {
	page := b.t.NewPage()
	b.t.AddPage(page, n)
	return child{page, n.count(), bound}
}

// End stores the last leaf and the branches.
func (b *Builder) End() {
	if len(b.ends) > 0 {
		b.endLeaf()
	}
	children := b.children
	if len(children) > 1 {
		b.t.openFirst(children)
	}
	for level := 1; len(children) > 1; level++ {
		var above []child
		for len(children) > 0 {
			here := children[:branchSize(children)]
			n := emptyNode(level).spliceChildren(0, 0, here)
			above = append(above, b.store(n, here[0].bound))
			children = children[len(here):]
		}
		children = above
	}
	if len(children) > 0 {
		b.t.Top = children[0].page
	}
}

// branchSize returns how many of the remaining children the next branch gets: as many as fit into a page, and
// such that neither this branch nor the last one gets fewer than the minimum.
func branchSize(children []child) int {
	minimum := emptyNode(1).minEntries()
	n, size := 0, nodeHead
	for n < len(children) {
		size += 4 + childHead + len(children[n].bound)
		if size > PageBytes && n >= minimum {
			break
		}
		n++
	}
	if left := len(children) - n; left == 0 || left >= minimum {
		return n
	}
	n = len(children) - minimum
	if n < minimum {
		n = len(children)
	}
	return n
}
