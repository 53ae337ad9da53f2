package index

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
)

// A clause finds the documents that match one query node. Callers must pass non-decreasing document numbers.
type clause interface {
	// next returns the first match >= from, or end.
	next(from uint64) uint64
	// has reports whether a document matches. That may be much cheaper than finding the next match.
	has(doc uint64) bool
	// score returns the score of the current match.
	score(doc uint64) float64
}

// A positioned clause matches terms.
type positioned interface {
	// positions appends the positions of the terms in the current match.
	positions(dst []uint64, doc uint64) []uint64
}

// A matcher wraps a clause and remembers its last match, so it can be queried for documents that the clause has already
// skipped.
type matcher struct {
	clause
	size   uint64 // an upper bound for the number of matches
	exact  bool   // size is that number
	at     uint64
	filter *filterScore // replaces the scores of the clause, or nil
	tally  *Tally       // or nil
}

func (m *matcher) score(doc uint64) float64 {
	if m.filter != nil {
		return m.filter.score(doc)
	}
	return m.clause.score(doc)
}

func (m *matcher) next(from uint64) uint64 {
	if from > m.at && m.tally == nil {
		m.at = m.clause.next(from)
	} else if from > m.at {
		m.at = m.tally.next(m.clause, from)
	}
	return m.at
}

func (m *matcher) has(doc uint64) bool {
	if doc > m.at && (m.tally == nil && m.clause.has(doc) || m.tally != nil && m.tally.has(m.clause, doc)) {
		m.at = doc
	}
	return doc == m.at
}

// clauseAs returns m's clause if it has type T.
func clauseAs[T clause](m *matcher) (c T, ok bool) {
	c, ok = m.clause.(T)
	return c, ok
}

func (m *matcher) isEverything() bool {
	_, ok := m.clause.(everything)
	return ok
}

// positions returns the positions of the current match in ascending order. It returns none for a clause without terms.
func (m *matcher) positions(dst []uint64, doc uint64) []uint64 {
	if p, ok := m.clause.(positioned); ok {
		from := len(dst)
		dst = p.positions(dst, doc)
		slices.Sort(dst[from:])
	}
	return dst
}

// unscored is embedded in clauses without terms. Each match adds 1 to the document's score, unless the matcher has a
// filterScore.
type unscored struct{}

func (unscored) score(uint64) float64 { return 1 }

// run matches the documents of the entries of one value.
type run struct {
	unscored
	tree   *btree.Tree
	cursor btree.Cursor
	key    []byte // the value, and room for a document
	at     uint64 // the last result of next
}

// newRun returns the run of a value and the number of its entries.
func newRun(t *btree.Tree, value []byte) (r *run, count uint64) {
	r = &run{tree: t, key: entryKey(value, 0)}
	return r, r.span().seek(t, &r.cursor)
}

func (r *run) span() span {
	value, _ := splitEntry(r.key)
	return span{value, after(value)}
}

// bytes returns about how much memory the run keeps.
func (r *run) bytes() int64 { return cursorBytes + int64(len(r.key)) + r.cursor.Bytes() }

// current returns the document at the cursor.
func (r *run) current() uint64 {
	if !r.cursor.Valid() {
		return end
	}
	key := r.cursor.Key()
	if !bytes.HasPrefix(key, r.key[:len(r.key)-docBytes]) {
		return end
	}
	_, doc := splitEntry(key)
	return doc
}

func (r *run) next(from uint64) uint64 {
	if r.at == 0 {
		r.at = r.current()
	}
	if r.at < from {
		r.cursor.Forward()
		r.at = r.current()
	}
	if r.at < from {
		r.cursor.Advance(appendDoc(r.key[:len(r.key)-docBytes], from))
		r.at = r.current()
	}
	return r.at
}

func (r *run) has(doc uint64) bool { return r.next(doc) == doc }

// sorted matches a list of documents in ascending order.
type sorted struct {
	unscored
	docs []uint64
}

func sortedMatcher(docs []uint64) *matcher {
	slices.Sort(docs)
	docs = slices.Compact(docs)
	return &matcher{clause: &sorted{docs: docs}, size: uint64(len(docs)), exact: true}
}

func (s *sorted) next(from uint64) uint64 {
	if len(s.docs) > 1 && s.docs[0] < from && s.docs[1] >= from {
		s.docs = s.docs[1:]
	} else if len(s.docs) > 0 && s.docs[0] < from {
		i, _ := slices.BinarySearch(s.docs, from)
		s.docs = s.docs[i:]
	}
	if len(s.docs) == 0 {
		return end
	}
	return s.docs[0]
}

func (s *sorted) has(doc uint64) bool { return s.next(doc) == doc }

// filtered matches the documents of a source that pass a test.
type filtered struct {
	unscored
	source clause
	test   func(doc uint64) bool
}

func (f *filtered) next(from uint64) uint64 {
	doc := f.source.next(from)
	for doc != end && !f.test(doc) {
		doc = f.source.next(doc + 1)
	}
	return doc
}

func (f *filtered) has(doc uint64) bool { return f.source.has(doc) && f.test(doc) }

// everything matches all documents of the index. Only documents of the index are ever asked for.
type everything struct{ *run }

func (everything) has(uint64) bool { return true }

// negation is a filtered clause that adds nothing to the score.
type negation struct{ filtered }

func (*negation) score(uint64) float64 { return 0 }

// optional matches everything, with the score of its child.
type optional struct {
	everything
	child *matcher
}

func (o *optional) score(doc uint64) float64 {
	if o.child.has(doc) {
		return o.child.score(doc)
	}
	return 0
}

// weighted multiplies the score of a matcher.
type weighted struct {
	*matcher
	weight float64
}

func (w weighted) score(doc uint64) float64 { return float64(w.weight * w.matcher.score(doc)) }

// union matches what any child matches.
type union struct {
	search   *Search
	children []*matcher
}

func (u *union) next(from uint64) uint64 {
	u.search.visit(len(u.children))
	first := uint64(end)
	for _, c := range u.children {
		first = min(first, c.next(from))
	}
	return first
}

func (u *union) has(doc uint64) bool {
	u.search.visit(len(u.children))
	return slices.ContainsFunc(u.children, func(c *matcher) bool { return c.has(doc) })
}

func (u *union) score(doc uint64) (score float64) {
	for _, c := range u.children {
		if c.has(doc) {
			score = u.search.either(score, c.score(doc))
		}
	}
	return score
}

func (u *union) positions(dst []uint64, doc uint64) []uint64 {
	for _, c := range u.children {
		if c.has(doc) {
			dst = c.positions(dst, doc)
		}
	}
	return dst
}

// intersection matches documents that all children match. The most selective child drives the iteration, and the others
// check its candidates.
type intersection struct {
	search   *Search
	children []*matcher // in the order of the query
	bySize   []*matcher
	query.Proximity
}

func newIntersection(s *Search, children []*matcher, p query.Proximity) *matcher {
	bySize := slices.Clone(children)
	slices.SortStableFunc(bySize, func(a, b *matcher) int { return cmp.Compare(a.size, b.size) })
	return &matcher{clause: &intersection{s, children, bySize, p}, size: bySize[0].size}
}

func (n *intersection) next(from uint64) uint64 {
	doc := n.bySize[0].next(from)
	for doc != end && !n.has(doc) {
		doc = n.bySize[0].next(doc + 1)
	}
	return doc
}

func (n *intersection) has(doc uint64) bool {
	for i, c := range n.bySize {
		if !c.has(doc) {
			n.search.visit(i)
			return false
		}
	}
	n.search.visit(len(n.children))
	if n.Slop == query.AnySlop && !n.InOrder {
		return true
	}
	slop := int64(n.Slop)
	if slop == query.AnySlop {
		slop = math.MaxInt64
	}
	lists := n.search.lists(n.children, doc, uint64(slop)+uint64(len(n.children)))
	if n.InOrder {
		return inOrder(n.search, lists, slop)
	}
	return inAnyOrder(n.search, lists, slop)
}

func (n *intersection) score(doc uint64) (score float64) {
	for _, c := range n.children {
		score += c.score(doc)
	}
	return score
}

func (n *intersection) positions(dst []uint64, doc uint64) []uint64 {
	for _, c := range n.children {
		dst = c.positions(dst, doc)
	}
	return dst
}
