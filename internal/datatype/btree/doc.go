// Package btree is a counted B+tree (Comer, 1979): every branch knows how many entries are below each of
// its children. Finding an entry by key, finding it by rank and finding the rank of an entry each read one
// page a level.
//
// Hashes, sets, lists, sorted sets and streams that are too large for one row live in such trees. Entries
// are ordered by key. A list has entries without keys, which are found by rank only. Keys that share a prefix
// may be equal or in any order, if their owner finds them by rank: a search for the prefix itself still ends before
// them.
//
// The package knows neither transactions nor disks. Pages stores the nodes, remembers the first error and
// lets the tree continue as if it were empty, so that methods return no errors.
//
// Read node.go for the bytes of a page, then descent.go, tree.go and cursor.go for lookups, search.go for searches by
// value, change.go for insertions and deletions, trim.go for the removal of ranges, and builder.go for trees that are
// stored as a whole.
package btree

import "errors"

// ErrDamaged is the error for a page that cannot be decoded.
var ErrDamaged = errors.New("damaged page of a collection")

// Pages stores the nodes of one or more trees.
type Pages interface {
	// NewPage returns the number of a page that was never used before. Numbers begin with 1.
	NewPage() uint64
	// Page returns a stored node, or nil after an error.
	Page(number uint64) Node
	// SetPage stores a node. It deletes the page if n is nil.
	SetPage(number uint64, n Node)
	// AddPage stores a new node of a tree that is built as a whole. The node is unlikely to be read or changed soon.
	AddPage(number uint64, n Node)
	// KeepsLeaves reports whether a long leaf keeps its page when a split leaves its entries unchanged, which avoids
	// writing the leaf again. That is false in cluster version 1.
	KeepsLeaves() bool
	// KeepsNeighbours reports whether a change writes only the nodes that it has to. A full leaf of any size then keeps
	// its page when an entry is added at one of its ends, and the parent of a small node changes only if that node is
	// merged.
	KeepsNeighbours() bool
	// ShortensBounds reports whether the bounds (separator keys) in branches are truncated. Otherwise many bounds are
	// whole keys, and long keys make a deep tree.
	ShortensBounds() bool
	// AddCount stores n, the node of a branch, with more entries below child i, modulo 2^64.
	AddCount(number uint64, n Node, i int, more uint64)
	// Recycle announces that a leaf is replaced next, and that nothing refers to what the last call of Page has
	// returned for it. It returns a buffer of PageBytes for the new leaf, or nil.
	Recycle(number uint64) []byte
	// Step is called whenever a cursor moves from one entry to the next.
	Step()
	// Fail reports an error that the tree has found.
	Fail(err error)
}
