package index

import (
	"cmp"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
	"redoubt/internal/search/top"
)

// cursorBytes estimates the memory used by a clause with a cursor.
const cursorBytes = 1200

// postings matches the documents that have one term in some fields, or any of many rare terms.
type postings struct {
	run     *run // nil if the postings are copied
	search  *Search
	schema  *schema.Schema
	fields  []*schema.Field // nil: all
	stemmed bool            // only fields without NOSTEM count
	implied bool            // all documents with the term have its stem, which the clause matches, too
	number  int             // in terms.all
	rarity  float64         // see Scorer.rarity; 0: not computed yet
	count   uint64
	at      uint64        // the result of next
	reader  *impactReader // of the window, if there is one

	allCopied, copied []copiedPosting // the latter from the current document on
}

func (p *postings) term() []byte {
	term, _ := splitEntry(p.run.key)
	return term
}

// nextPlace moves to the next occurrence in a document that counts, and reports whether there is one.
func (p *postings) nextPlace(at *placeReader, doc uint64) bool {
	for at.next() {
		f := p.schema.Fields[at.field]
		p.search.visit(1 + len(p.fields)/8)
		if (p.fields == nil || slices.Contains(p.fields, f)) && !(p.stemmed && f.NoStem) &&
			!p.search.hides(doc, f.Number) {
			return true
		}
	}
	return false
}

func (p *postings) occurs(doc uint64, value []byte) bool {
	return p.nextPlace(&placeReader{rest: value}, doc)
}

// isExact reports whether every posting is a match.
func (p *postings) isExact() bool { return p.fields == nil && !p.stemmed && !p.search.mayHide() }

func (p *postings) next(from uint64) {
	if p.run == nil {
		p.at = p.nextCopied(from)
		return
	}
	p.at = p.run.next(from)
	for p.at != end && !p.isExact() && !p.occurs(p.at, p.run.cursor.Value()) {
		p.at = p.run.next(p.at + 1)
	}
}

func (p *postings) rarityOnce() float64 {
	if p.rarity == 0 {
		p.rarity = p.search.rarity(p.count)
	}
	return p.rarity
}

func (p *postings) frequency(value []byte) (sum float64) {
	for at := (placeReader{rest: value}); p.nextPlace(&at, p.at); {
		sum += p.schema.Fields[at.field].Weight
	}
	return sum
}

// score returns the score of the current document.
func (p *postings) score() (score float64) {
	s := p.search
	if p.run != nil {
		frequency := p.frequency(p.run.cursor.Value())
		return s.termScore(p.rarityOnce(), frequency, s.lengthOf(p.at))
	}
	for _, c := range p.copiedAt() {
		score = s.either(score, s.termScore(s.rarity(c.count), p.frequency(c.value), s.lengthOf(p.at)))
	}
	return score
}

// positionBits is the number of low bits that hold a position within its field. The higher bits hold the field number
// until Search.lists joins the fields.
const (
	positionBits = 40
	positionMask = 1<<positionBits - 1
)

// positions appends the positions in a posting of the current document.
func (p *postings) positions(dst []uint64, value []byte) []uint64 {
	byField := p.search.isConverted(p.at)
	for at := (placeReader{rest: value}); p.nextPlace(&at, p.at); {
		if byField {
			dst = append(dst, uint64(at.field)<<positionBits|at.position)
		} else {
			dst = append(dst, at.running)
		}
	}
	return dst
}

// isConverted reports whether a document has the second format.
func (s *Search) isConverted(doc uint64) bool {
	return s.converted || s.index.hasSecondFormat() && s.record(doc).converted
}

// lists returns the positions in the current match of each matcher that has terms. As in Redis, the first word of a
// field is next to the last word of the previous one. The caller takes all distances beyond reach as equal.
func (s *Search) lists(matchers []*matcher, doc, reach uint64) (lists [][]uint64) {
	first := uint64(end)
	lists = make([][]uint64, 0, len(matchers))
	for _, m := range matchers {
		if positions := m.positions(make([]uint64, 0, 4), doc); len(positions) > 0 {
			lists = append(lists, positions)
			first = min(first, positions[0])
		}
	}
	nearEarlierField := func(p uint64) bool { return p>>positionBits > first>>positionBits && p&positionMask <= reach }
	for i := 0; i < len(lists) && len(lists) > 1; i++ {
		if slices.ContainsFunc(lists[i], nearEarlierField) {
			s.joinFields(lists, doc)
			break
		}
	}
	return lists
}

// joinFields converts per-field positions to document-wide ones.
func (s *Search) joinFields(lists [][]uint64, doc uint64) {
	if s.outlines == nil {
		s.outlines = &btree.Cursor{}
	}
	key := appendDoc(nil, doc)
	if !s.outlines.Advance(key) && !s.index.trees[termsTree].Seek(s.outlines, key) {
		return // the read has failed, or will run again
	}
	starts := make([]uint64, 1, 8)
	for i, e := range s.index.decodeOutline(s.outlines.Value()).extents {
		starts = append(starts, starts[i]+e.positions)
	}
	for _, positions := range lists {
		for i, p := range positions {
			positions[i] = starts[p>>positionBits] + p&positionMask
		}
	}
}

// terms matches the documents that have any of several terms, such as the forms of a word or the completions of a
// prefix.
type terms struct {
	search *Search
	heap   top.Heap[*postings] // by their current documents
	all    []*postings
	here   []*postings // memory for score
}

func (t *terms) next(from uint64) uint64 {
	for ; t.heap.Items[0].at < from; t.heap.Sink() {
		t.heap.Items[0].next(from)
	}
	return t.heap.Items[0].at
}

func (t *terms) has(doc uint64) bool { return t.next(doc) == doc }

// each calls fn with the postings at a document, from place i of the heap down.
func (t *terms) each(i int, doc uint64, fn func(p *postings)) {
	if i < len(t.heap.Items) && t.heap.Items[i].at == doc {
		fn(t.heap.Items[i])
		t.each(2*i+1, doc, fn)
		t.each(2*i+2, doc, fn)
	}
}

func (t *terms) score(doc uint64) (score float64) {
	t.here = t.here[:0]
	t.each(0, doc, func(p *postings) { t.here = append(t.here, p) })
	if len(t.here) > 2 && t.search.hasRedisScores { // the rounding of the sum must not depend on what was skipped
		slices.SortFunc(t.here, func(a, b *postings) int { return cmp.Compare(a.number, b.number) })
	}
	for _, p := range t.here {
		score = t.search.either(score, p.score())
	}
	return score
}

func (t *terms) positions(dst []uint64, doc uint64) []uint64 {
	t.each(0, doc, func(p *postings) {
		if p.run != nil {
			dst = p.positions(dst, p.run.cursor.Value())
		}
		for _, c := range p.copiedAt() {
			dst = p.positions(dst, c.value)
		}
	})
	return dst
}

func (s *Search) term(n *query.Term) *matcher {
	s.ranked = true
	t := &terms{search: s, heap: top.Heap[*postings]{Less: func(a, b *postings) bool { return a.at < b.at }}}
	m := &matcher{clause: t}
	tree := &s.index.trees[postingsTree]
	fields, allStemmed := s.scopeOf(n)
	add := func(p postings) {
		p.search = s
		p.schema = s.index.Schema
		p.fields = fields
		p.number = len(t.all)
		if !p.implied {
			m.exact = m.size == 0 && p.isExact() && p.run != nil
			m.size += p.count
		}
		t.heap.Push(&p)
		t.all = append(t.all, &p)
		if len(s.postings) <= boundedTermsMax {
			s.postings = append(s.postings, &p)
		}
	}
	open := func(term []byte, p postings) {
		p.run, p.count = newRun(tree, term)
		if p.count > 0 {
			s.memory.Add(p.run.bytes())
			add(p)
		}
	}
	openPlain := func(term []byte) { open(term, postings{}) }
	switch {
	case n.Shape == text.Whole:
		inflected := n.Stem != "" && n.Stem != n.Text
		open(encodeWord(n.Text), postings{implied: inflected && allStemmed && s.index.Stemmer.Stem(n.Text) == n.Stem})
		if n.Stem != "" {
			openPlain(encodeWord(stemMark + n.Stem))
		}
		if inflected {
			open(encodeWord(n.Stem), postings{stemmed: !allStemmed})
		}
	case s.index.hasSecondFormat():
		if copied := s.complete(n.Pattern, openPlain); len(copied) > 0 {
			add(postings{allCopied: copied, copied: copied, count: uint64(len(copied))})
		}
	default:
		s.index.eachWord(tree, n.Pattern, after([]byte(stemMark)), openPlain)
	}
	if m.size == 0 {
		return sortedMatcher(nil)
	}
	return m
}

// scopeOf returns the fields that a term searches, or nil if they include every field with terms, and whether all of
// them are stemmed. Either condition may let the index count the matches.
func (s *Search) scopeOf(n *query.Term) (fields []*schema.Field, allStemmed bool) {
	if !s.index.hasSecondFormat() {
		return n.Fields, false
	}
	s.visit(len(s.index.Fields) * (1 + len(n.Fields)/32))
	allStemmed = true
	for _, f := range s.index.Fields {
		if hasTerms(f) && n.Fields != nil && !slices.Contains(n.Fields, f) {
			fields = n.Fields
		} else if hasTerms(f) && f.NoStem {
			allStemmed = false
		}
	}
	return fields, allStemmed
}

// inOrder reports whether there is one position of each list, in ascending order, with at most slop others between
// them.
func inOrder(s *Search, lists [][]uint64, slop int64) bool {
	if len(lists) < 2 {
		return true
	}
	for _, first := range lists[0] {
		s.visit(len(lists))
		last := first
		for i := 1; i < len(lists); i++ {
			for len(lists[i]) > 0 && lists[i][0] <= last {
				lists[i] = lists[i][1:]
			}
			if len(lists[i]) == 0 {
				return false
			}
			last = lists[i][0]
		}
		if int64(last-first)-int64(len(lists)-1) <= slop {
			return true
		}
	}
	return false
}

// inAnyOrder is inOrder for positions in any order.
func inAnyOrder(s *Search, lists [][]uint64, slop int64) bool {
	for len(lists) > 1 {
		s.visit(len(lists))
		first, last := 0, uint64(0)
		for i, l := range lists {
			last = max(last, l[0])
			if l[0] < lists[first][0] {
				first = i
			}
		}
		if int64(last-lists[first][0])-int64(len(lists)-1) <= slop {
			break
		}
		lists[first] = lists[first][1:]
		if len(lists[first]) == 0 {
			return false
		}
	}
	return true
}

// closest returns the least distance between the positions of two lists.
func closest(a, b []uint64) uint64 {
	least := uint64(end)
	for len(a) > 0 && len(b) > 0 {
		if a[0] > b[0] {
			a, b = b, a
		}
		least, a = min(least, b[0]-a[0]), a[1:]
	}
	return least
}
