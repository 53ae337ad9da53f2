package index

import (
	"encoding/binary"
	"math/bits"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
)

// A vector search evaluates its filter on many documents, over several passes if it is approximate. A filter leaf
// therefore loads its entries into a bitmap when that is cheaper than the expected number of individual tests.
const (
	// entriesPerTest is how many entries go into a bitmap in the time that it takes to test one document.
	entriesPerTest = 16
	// positionWeight is the relative cost of a geo entry, which requires a distance calculation.
	positionWeight = 8
)

// A sharedLeaf is the state of a filter leaf that is shared between passes.
type sharedLeaf struct {
	node      query.Node
	compiled  clause // of the first pass
	size      uint64
	exact     bool
	breakEven uint64 // the number of tests from which a bitmap is cheaper
	bitmap    []uint64
	base      uint64 // the document of the first bit
}

// filterLeaf is the clause of a sharedLeaf in one pass.
type filterLeaf struct {
	*sharedLeaf
	search *Search
	index  *Index
	opened *matcher // or nil
}

// compileFilterLeaf is compileLeaf for a search for vectors.
func (s *Search) compileFilterLeaf(node query.Node) *matcher {
	l := &filterLeaf{sharedLeaf: s.leaves[node], search: s, index: s.index}
	if l.sharedLeaf == nil {
		m := s.compileLeaf(node)
		work := m.size
		switch c := m.clause.(type) {
		case *run:
		case *spanned:
			work = c.entries * max(bitIf(c.accept != nil, positionWeight), 1)
		case *terms:
			if s.query.Nearest == nil { // Best needs the postings
				return m
			}
			work /= uint64(len(c.all)) // a test moves all cursors
		default:
			return m
		}
		l.sharedLeaf = &sharedLeaf{
			node:      node,
			compiled:  m.clause,
			size:      m.size,
			exact:     m.exact,
			breakEven: work/entriesPerTest + s.unlisted/duesPerRecord,
		}
		l.opened = m
		s.leaves[node] = l.sharedLeaf
	}
	return &matcher{clause: l, size: l.size, exact: l.exact}
}

// open returns the matcher that reads the index.
func (l *filterLeaf) open() *matcher {
	if l.opened != nil {
		return l.opened
	}
	if c, ok := l.compiled.(*spanned); ok {
		l.opened = &matcher{clause: c.rewound()}
	} else {
		l.opened = l.search.uncounted(l.search.compileLeaf, l.node)
	}
	return l.opened
}

func (l *filterLeaf) hasBitmap() bool {
	if l.search.expectedTests > l.breakEven {
		l.breakEven = end
		l.fill()
	}
	return l.bitmap != nil
}

// fill makes the bitmap, unless it would be larger than a list of the matches.
func (l *filterLeaf) fill() {
	s, x := l.search, l.index
	l.base = s.everything().next(1)
	words := (x.lastDoc-l.base)/docsPerWord + 1
	if l.base == end || words > l.size {
		return
	}
	if s.unlisted > 0 {
		s.listExpired()
	}
	s.Memory().Add(docBytes * int64(words))
	l.bitmap = make([]uint64, words)
	switch c := l.compiled.(type) {
	case *run:
		l.addSpan(c.tree, c.span(), nil)
	case *spanned:
		var accepts func(key, _ []byte) bool
		if c.accept != nil || s.mayHide() {
			accepts = func(key, _ []byte) bool { return c.accepts(splitEntry(key)) }
		}
		for _, sp := range c.spans {
			l.addSpan(x.fieldTree(c.field.Number), sp, accepts)
		}
	case *terms:
		for _, p := range c.all {
			l.addPostings(p)
		}
	}
}

func (l *filterLeaf) addPostings(p *postings) {
	for _, c := range p.allCopied {
		if p.occurs(c.doc, c.value) {
			l.add(c.doc)
		}
	}
	if p.run != nil {
		l.addSpan(p.run.tree, p.run.span(), func(key, value []byte) bool {
			_, doc := splitEntry(key)
			return p.isExact() || p.occurs(doc, value)
		})
	}
}

// addSpan adds the documents of the entries that pass a test, which may be nil.
func (l *filterLeaf) addSpan(t *btree.Tree, sp span, accepts func(key, value []byte) bool) {
	var c btree.Cursor
	for left := sp.seek(t, &c); left > 0 && c.Valid(); c.Forward() {
		passed := c.EachInLeaf(left, func(key, value []byte) {
			if accepts == nil || accepts(key, value) {
				l.add(binary.BigEndian.Uint64(key[len(key)-docBytes:]))
			}
		})
		l.search.visit(int(passed))
		left -= passed
	}
}

func (l *sharedLeaf) add(doc uint64) {
	bit := doc - l.base
	l.bitmap[bit/docsPerWord] |= 1 << (bit % docsPerWord)
}

func (l *filterLeaf) has(doc uint64) bool {
	if !l.hasBitmap() {
		return l.open().has(doc)
	}
	bit := doc - l.base
	return l.bitmap[bit/docsPerWord]>>(bit%docsPerWord)&1 != 0
}

func (l *filterLeaf) next(from uint64) uint64 {
	if !l.hasBitmap() {
		return l.open().next(from)
	}
	for bit := from - min(from, l.base); bit/docsPerWord < uint64(len(l.bitmap)); bit += docsPerWord - bit%docsPerWord {
		if rest := l.bitmap[bit/docsPerWord] >> (bit % docsPerWord); rest != 0 {
			return l.base + bit + uint64(bits.TrailingZeros64(rest))
		}
	}
	return end
}

// moveTo returns a matcher that has the score and the positions of a match. Only those of terms depend on the match.
func (l *filterLeaf) moveTo(doc uint64) *matcher {
	if _, ok := l.compiled.(*terms); !ok {
		return &matcher{clause: l.compiled}
	}
	l.open().next(doc)
	return l.opened
}

func (l *filterLeaf) score(doc uint64) float64 { return l.moveTo(doc).score(doc) }

func (l *filterLeaf) positions(dst []uint64, doc uint64) []uint64 {
	return l.moveTo(doc).positions(dst, doc)
}
