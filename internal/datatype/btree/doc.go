// Package btree implements a counted B+tree (Comer, 1979), which stores collections that are too large for one row.
//
// Redis commands address elements by position as well as by key (LINDEX, ZRANK, SRANDMEMBER), which would take a linear
// scan in a plain ordered store. Each branch therefore records the number of entries under each child. Lookup by key,
// lookup by rank and computing an entry's rank all read one page per level.
//
// Entries are ordered by key. List entries have no keys and are addressed only by rank. Keys with a common prefix may
// be duplicated or unordered, provided the caller addresses them by rank; a search for the bare prefix still lands
// before all of them.
//
// Nodes are stored through the Pages interface. Methods return no errors: Pages records the first failure, and the tree
// then behaves as if it were empty.
//
//	node.go                         page layout
//	descent.go, tree.go, cursor.go  lookup and iteration
//	walk.go                         predicting the pages of an iteration
//	search.go                       search by value
//	change.go                       insertion and deletion
//	trim.go                         range removal
//	builder.go                      bulk loading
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
	// ReadAhead is called before a cursor moves from one leaf to the next.
	ReadAhead(w Walk)
	// Step is called whenever a cursor moves from one entry to the next.
	Step()
	// Fail reports an error that the tree has found.
	Fail(err error)
}
