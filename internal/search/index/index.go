package index

import (
	"encoding/binary"
	"errors"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/vector"
)

// Index is an open index. It is valid until a key of its database is changed by anyone else.
type Index struct {
	*Definition
	db    Database
	pages *datatype.Trees // its own two trees are the documents and the keys
	trees []btree.Tree    // the other shared trees, and then those of the fields
	added [addedTrees]btree.Tree
	trace *Trace // or nil
	state

	// The last result of coderOf, or nil, and its field.
	coder *vector.Coder
	coded *schema.Field
}

// The places of the shared trees in Index.trees.
const (
	duesTree = iota
	missingTree
	postingsTree
	termsTree
	backlogTree
	sharedTrees
)

// The places in Index.added of the trees that only the second format has.
const (
	orderTree = iota
	impactsTree
	lengthsTree
	synonymsTree
	failuresTree
	originsTree
	partitionsTree
	placesTree
	addedTrees
)

// state is stored in Trees.Extra in the index's row. It is encoded as varints, length-prefixed strings, and the root
// and count of each of Index.trees. The second format sets secondFormatFlag in scanning. Between the strings and the
// trees it inserts unconverted, tallies, renewed, owed, and the root and count of each of Index.added.
type state struct {
	lastDoc   uint64
	length    uint64 // of all documents: see record.length
	termCount uint64 // different terms and stems
	failures  uint64
	// scanning is 1 during a build scan. cursor is where the scan resumes, and scanned counts the keys visited.
	scanning, cursor, scanned uint64

	lastError, lastErrorKey []byte

	unconverted uint64 // all documents with higher numbers are converted
	tallies     []byte // for each field and trait, the number of documents with it: see order.go
	// Progress of the renewal pass in impacts.go: blocks renewed, and postings still owed.
	renewed, owed uint64
}

const secondFormatFlag = 2

func (s *state) numbers() [7]*uint64 {
	return [...]*uint64{&s.lastDoc, &s.length, &s.termCount, &s.failures, &s.scanning, &s.cursor, &s.scanned}
}

// Open opens an index.
func Open(db Database, d *Definition) *Index {
	x := &Index{Definition: d, db: db, trees: make([]btree.Tree, sharedTrees+len(d.Fields))}
	if value := db.IndexRow(d.id); value != nil {
		x.pages = datatype.OpenTrees(db, value)
	} else {
		x.pages = datatype.NewTrees(db)
	}
	r := decoder(x.pages.Extra)
	for _, n := range x.numbers() {
		*n = r.number()
	}
	x.lastError, x.lastErrorKey = r.bytes(), r.bytes()
	x.unconverted = x.lastDoc
	added := new(decoder)
	if x.scanning&secondFormatFlag != 0 {
		x.scanning &^= secondFormatFlag
		x.unconverted = r.number()
		x.tallies = r.bytes()
		x.renewed = r.number()
		x.owed = r.number()
		added = &r
	}
	x.openTrees(x.added[:], added)
	x.openTrees(x.trees, &r)
	db.AddCost(openCost + int64(len(x.trees))/4)
	return x
}

const openCost = 4

func (x *Index) openTrees(trees []btree.Tree, r *decoder) {
	for i := range trees {
		trees[i] = btree.Tree{Pages: x.documents().Pages, Top: r.number(), Count: r.number()}
	}
}

func appendTrees(dst []byte, trees []btree.Tree) []byte {
	for i := range trees {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, trees[i].Top), trees[i].Count)
	}
	return dst
}

func (x *Index) save() {
	extra := make([]byte, 0, len(x.pages.Extra)+16)
	stored := x.state
	stored.scanning |= bitIf(x.hasSecondFormat(), secondFormatFlag)
	for _, n := range stored.numbers() {
		extra = binary.AppendUvarint(extra, *n)
	}
	extra = appendBytes(appendBytes(extra, x.lastError), x.lastErrorKey)
	if x.hasSecondFormat() {
		extra = appendBytes(binary.AppendUvarint(extra, x.unconverted), x.tallies)
		extra = binary.AppendUvarint(binary.AppendUvarint(extra, x.renewed), x.owed)
		extra = appendTrees(extra, x.added[:])
	}
	x.pages.Extra = appendTrees(extra, x.trees)
	x.db.SetIndexRow(x.id, x.pages.Value(datatype.FormTree))
}

func (x *Index) documents() *btree.Tree { return &x.pages.Tree[0] }

func (x *Index) keys() *btree.Tree { return &x.pages.Tree[1] }

func (x *Index) backlog() *btree.Tree { return &x.trees[backlogTree] }

func (x *Index) fieldTree(number int) *btree.Tree { return &x.trees[sharedTrees+number] }

// errEntry means that the trees of an index contradict each other.
var errEntry = errors.New("a search index lacks an entry of one of its documents")

// seek moves to an entry that must exist, and reports whether it does.
func seek(t *btree.Tree, c *btree.Cursor, key []byte) bool {
	found := t.Seek(c, key)
	if !found {
		t.Fail(errEntry)
	}
	return found
}

// drop removes an entry that must exist.
func drop(t *btree.Tree, key []byte) {
	var c btree.Cursor
	if seek(t, &c, key) {
		c.Remove()
	}
}

// Stats describe an index for FT.INFO.
type Stats struct {
	Documents, LastDocument, Terms, Entries, Failures uint64
	Bytes                                             int64
	LastError, LastErrorKey                           string
	Building                                          bool
	Progress                                          float64 // from 0 to 1
}

// Stats returns the statistics of the index.
func (x *Index) Stats() Stats {
	s := Stats{
		Documents:    x.documents().Count,
		LastDocument: x.lastDoc,
		Terms:        x.termCount,
		Entries:      x.trees[postingsTree].Count,
		Failures:     x.failures,
		Bytes:        x.pages.Bytes(),
		LastError:    string(x.lastError),
		LastErrorKey: string(x.lastErrorKey),
		Building:     x.isBuilding(),
		Progress:     1,
	}
	for i := range x.Fields {
		s.Entries += x.fieldTree(i).Count
	}
	if s.Building {
		s.Progress = x.progress()
	}
	return s
}
