package index

import (
	"cmp"
	"math"
	"slices"
)

const (
	// boundedTermsMax is the number of terms up to which a query uses bounds. The sum of more would exclude little.
	boundedTermsMax = 32
	// narrowShare is the selectivity threshold for bounds. If a query is over this many times rarer than its most
	// common term, scoring is cheaper than computing bounds.
	narrowShare = 32
	// A term is sparse if it is over sparseShare times rarer than the most common term. Its blocks span several
	// windows, so its postings give tighter bounds.
	sparseShare = 3
	sparseMax   = 4096 // of such postings in a window that are listed
)

// A window is a range of documents with an upper bound on their scores. It advances along the blocks of the query's
// most common term.
//
// The bound uses the same floating-point operations as a real score, in the same order. It is therefore bit-exact, so a
// window can be skipped even when its best document would tie.
type window struct {
	search  *Search
	index   *Index
	root    *matcher
	readers []*impactReader // the most common term first
	last    uint64
	ceiling float64
	sparse  []uint64 // the documents ahead that have a sparse term, in order
	rest    float64  // the ceiling for the other documents

	candidates []uint64 // memory for highest
}

// An impactReader has the impacts of one term in a window.
type impactReader struct {
	term             []byte
	count            uint64
	blocks, postings *run // postings is nil until it is needed
	lengths          lengthReader
	impacts          impacts
}

func (s *Search) newWindow() *window {
	w := &window{search: s, index: s.index, root: s.root, last: end}
	if len(s.postings) > boundedTermsMax || s.index.ScoreField != nil {
		return w
	}
	for _, p := range s.postings {
		p.reader = &impactReader{term: p.term(), count: p.count}
		w.readers = append(w.readers, p.reader)
	}
	if len(w.readers) == 0 {
		w.readers = append(w.readers, &impactReader{term: []byte(anyTerm), count: s.index.documents().Count})
	}
	slices.SortStableFunc(w.readers, func(a, b *impactReader) int { return cmp.Compare(b.count, a.count) })
	if s.root.size >= s.index.blockSize() && s.root.size*narrowShare >= w.readers[0].count {
		w.last = 0
		for _, r := range w.readers {
			r.blocks = runFrom(&s.index.added[impactsTree], r.term, 0)
			s.memory.Add(3 * r.blocks.bytes())
		}
	}
	return w
}

func (w *window) isSparse(r *impactReader) bool { return r.count*sparseShare < w.readers[0].count }

// next returns the first document >= from that may exceed score. score must not decrease between calls.
func (w *window) next(from uint64, score float64) uint64 {
	for ; ; from = w.last + 1 {
		if from > w.last {
			w.moveTo(from, score)
		}
		if w.last == end || w.rest > score {
			return from
		}
		for ; len(w.sparse) > 0 && w.ceiling > score; w.sparse = w.sparse[1:] {
			if w.sparse[0] >= from {
				return w.sparse[0]
			}
		}
	}
}

func (w *window) moveTo(from uint64, score float64) {
	w.last = end
	for i := 0; i < len(w.readers) && w.last == end; i++ {
		w.last = w.readers[i].blocks.next(from)
	}
	if w.last == end {
		return
	}
	w.sparse = w.sparse[:0]
	for _, r := range w.readers {
		w.read(r, from)
	}
	w.ceiling = w.highest()
	w.rest = w.ceiling
	if len(w.sparse) > 0 && len(w.sparse) < sparseMax && w.ceiling > score {
		w.search.visit(len(w.sparse))
		slices.Sort(w.sparse)
		for _, r := range w.readers {
			if w.isSparse(r) {
				r.impacts = r.impacts[:0]
			}
		}
		w.rest = w.highest()
	}
}

// highest returns the highest score that the readers' impacts allow. A longer document can score higher only with a
// higher term frequency, so it suffices to try the lengths in the impacts.
func (w *window) highest() (score float64) {
	w.candidates = w.candidates[:0]
	if string(w.readers[0].term) != anyTerm { // a match need not have any of the terms
		w.candidates = append(w.candidates, 0)
	}
	for _, r := range w.readers {
		for _, n := range r.impacts {
			w.candidates = append(w.candidates, n.length)
		}
	}
	slices.Sort(w.candidates)
	for _, length := range slices.Compact(w.candidates) {
		if sum, ok := w.limit(w.root, length); ok {
			score = max(score, w.search.finish(sum, docStats{w.index.Score, length, 1, 1}))
		}
	}
	if math.IsNaN(score) { // from an infinite weight
		return math.Inf(1)
	}
	return score
}

// read collects the impacts of a term from a document up to the end of the window.
func (w *window) read(r *impactReader, from uint64) {
	r.impacts = r.impacts[:0]
	for !w.isSparse(r) && from <= w.last && r.blocks.next(from) != end {
		r.impacts.addEncoded(r.blocks.cursor.Value())
		w.search.visit(2 * len(r.impacts))
		from = r.blocks.current() + 1
	}
	if from > w.last {
		return
	}
	if r.postings == nil {
		tree, prefix := w.index.postingsOf(r.term)
		r.postings = runFrom(tree, prefix, from)
	}
	for doc := r.postings.next(from); doc <= w.last; doc = r.postings.next(doc + 1) {
		r.impacts.add(impact{r.lengths.of(w.index, doc), w.index.frequencyOf(r.term, r.postings.cursor.Value())})
		if w.isSparse(r) && len(w.sparse) < sparseMax {
			w.sparse = append(w.sparse, doc)
		}
	}
}

// limit returns the highest score that m can give a document of the given length in the window. It returns 0 and false
// if no such document matches.
func (w *window) limit(m *matcher, length uint64) (score float64, ok bool) {
	s := w.search
	s.visit(1)
	if m.size == 0 {
		return 0, false
	} else if m.filter != nil {
		return m.filter.limit(length), true
	}
	either := func(next float64, matches bool) {
		score = s.either(score, next)
		ok = ok || matches
	}
	switch c := m.clause.(type) {
	case *terms:
		for _, p := range c.all {
			s.visit(1)
			either(p.limit(length))
		}
	case *union:
		for _, child := range c.children {
			either(w.limit(child, length))
		}
	case *intersection:
		for _, child := range c.children {
			next, matches := w.limit(child, length)
			if !matches {
				return 0, false
			}
			score += next
		}
		return score, true
	case weighted:
		score, ok = w.limit(c.matcher, length)
		return float64(c.weight * score), ok
	case *optional:
		score, _ = w.limit(c.child, length)
		return score, true
	case *negation:
		return 0, true
	default:
		return math.Inf(1), true
	}
	return score, ok
}

// limit is window.limit for one term.
func (p *postings) limit(length uint64) (score float64, ok bool) {
	for _, n := range slices.Backward(p.reader.impacts) {
		if n.length <= length && n.frequency == frequencyMax {
			return math.Inf(1), true
		} else if n.length <= length {
			return p.search.termScore(p.rarityOnce(), float64(n.frequency)/frequencySteps, length), true
		}
	}
	return 0, false
}
