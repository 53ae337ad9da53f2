package index

import (
	"encoding/binary"
	"math"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/vector"
)

// The tree of a vector field has codes only: the vectors themselves are in their documents. An entry is a block with
// the codes of consecutive document numbers, so that a scan looks up few pages. The key is the number of the block. The
// value has a row for each vector, in the order of the documents:
//
//	document 8 | code
const (
	blockBytes   = 32 << 10
	blockDocsMax = 64 // a document may have many vectors
)

func rowBytes(f *schema.Field) int { return docBytes + f.Space.CodeBytes() }

func blockOf(f *schema.Field, doc uint64) uint64 {
	return doc / uint64(min(max(blockBytes/rowBytes(f), 1), blockDocsMax))
}

// addCodes computes the rows of a field with these raw values.
func (x *Index) addCodes(u *revision, d *Document, f *schema.Field, raw [][]byte) error {
	vectors, err := d.vectors(f, raw, nil)
	coder := x.coderOf(f)
	var rows []byte
	for _, v := range vectors {
		x.db.AddCost(int64(len(coder.Origins)) * passCost(f))
		rows = coder.AppendCode(appendDoc(rows, u.doc), v)
	}
	if u.codes == nil {
		u.codes = map[int][]byte{}
	}
	u.codes[f.Number] = rows
	return err
}

// replaceVectors replaces or removes a document's vector rows.
func (x *Index) replaceVectors(f *schema.Field, doc uint64, rows []byte) {
	replaceCodes(x.fieldTree(f.Number), f, doc, rows)
	if !x.hasSecondFormat() {
		return
	}
	if rows != nil {
		x.learnOrigin(f, doc)
	}
	x.updatePartitions(f, doc, rows)
}

// skipRows skips the rows of a block that precede doc, and returns the rest.
func skipRows(rows []byte, size int, doc uint64) []byte {
	for len(rows) > 0 && binary.BigEndian.Uint64(rows) < doc {
		rows = rows[size:]
	}
	return rows
}

// replaceCodes replaces or removes a document's rows in the code tree.
func replaceCodes(t *btree.Tree, f *schema.Field, doc uint64, rows []byte) {
	var c btree.Cursor
	key := appendDoc(nil, blockOf(f, doc))
	if !t.Seek(&c, key) {
		if rows != nil {
			c.Insert(key, rows)
		}
		return
	}
	old := c.Value()
	from := skipRows(old, rowBytes(f), doc)
	if block := slices.Concat(old[:len(old)-len(from)], rows, skipRows(from, rowBytes(f), doc+1)); len(block) > 0 {
		c.Set(block)
	} else {
		c.Remove()
	}
}

// codeCursor visits the documents that have vectors, in ascending order.
type codeCursor struct {
	store   datatype.Store
	tree    *btree.Tree
	field   *schema.Field
	size    int // of a row
	cursor  btree.Cursor
	started bool
	rows    []byte // of the current block, from the current document on
}

func (x *Index) codesOf(f *schema.Field) *codeCursor {
	return &codeCursor{store: x.db, tree: x.fieldTree(f.Number), field: f, size: rowBytes(f)}
}

// next advances to the first document >= from and returns it.
func (c *codeCursor) next(from uint64) uint64 {
	for c.rows = skipRows(c.rows, c.size, from); len(c.rows) == 0; c.rows = skipRows(c.cursor.Value(), c.size, from) {
		if from == end || !c.nextBlock(from) {
			return end
		}
	}
	return binary.BigEndian.Uint64(c.rows)
}

// nextBlock advances to the next block that may contain a document >= from, and reports whether there is one.
func (c *codeCursor) nextBlock(from uint64) bool {
	// The normal page cost assumes a disk read, and would push a scan of 25,000 vectors off the cache and onto a
	// snapshot. Outside the log, charge only for the CPU time of scanning each block.
	resume := func() {}
	if !c.store.InLog() {
		resume = c.store.WaiveCost()
	}
	switch block := blockOf(c.field, from); {
	case !c.started:
		c.tree.Seek(&c.cursor, appendDoc(nil, block))
	case c.cursor.Valid() && block <= binary.BigEndian.Uint64(c.cursor.Key())+1:
		c.cursor.Forward()
	default:
		c.cursor.Advance(appendDoc(nil, block))
	}
	resume()
	if c.cursor.Valid() {
		c.store.AddCost(4 + int64(len(c.cursor.Value())/c.size*scanCost(c.field)))
	}
	c.started = true
	return c.cursor.Valid()
}

// scanCost is the cost of the estimate for one vector.
func scanCost(f *schema.Field) int { return 1 + f.Space.CodeBytes()/1024 }

// passCost is the cost of a few operations in floating point on each element of a vector.
func passCost(f *schema.Field) int64 { return 1 + int64(f.Space.Dimensions)/32 }

// current returns the rows of the current document.
func (c *codeCursor) current() []byte {
	return c.rows[:len(c.rows)-len(skipRows(c.rows, c.size, binary.BigEndian.Uint64(c.rows)+1))]
}

// bounds returns lower and upper bounds on the distance to the current document's nearest vector.
func (c *codeCursor) bounds(p *vector.Probe) (low, high float64) {
	low, high = math.Inf(1), math.Inf(1)
	for rows := c.rows; len(rows) > 0 && [docBytes]byte(rows) == [docBytes]byte(c.rows); rows = rows[c.size:] {
		l, h := p.Bounds(rows[docBytes:c.size])
		low, high = min(low, l), min(high, h)
	}
	return low, high
}
