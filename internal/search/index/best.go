package index

import (
	"cmp"
	"math/bits"
	"slices"

	"redoubt/internal/search/top"
)

// CanSkip reports whether Best can be called instead of Hits.
func (s *Search) CanSkip() bool { return s.scorer != nil && s.Ranked() && s.converted }

// Best returns the n highest-scoring hits, with ties in Hits order, and the total hit count if counts is set. Documents
// in windows whose score bound is too low are never scored, and are visited only if needed for the count.
func (s *Search) Best(n int64, counts bool) (hits []Hit, total int64) {
	first := top.NewFirst(n, func(a, b Hit) int {
		return cmp.Or(cmp.Compare(b.Score, a.Score), cmp.Compare(a.Doc, b.Doc))
	})
	w := s.newWindow()
	count, counted := uint64(0), !counts
	if counts && (s.root.exact || slices.ContainsFunc(w.readers, w.isSparse)) { // otherwise one pass is cheaper
		count, counted = s.Count()
	}
	hope := uint64(0) // no document before it can win
	for doc := s.root.next(1); doc != end; doc = s.root.next(doc + 1) {
		s.visit(1)
		if s.isGone(doc) {
			continue
		}
		total++
		last, full := first.Last()
		if full && doc > hope {
			hope = w.next(doc, last.Score)
		}
		if doc < hope {
			if counted {
				doc = hope - 1
			}
			continue
		}
		if !full {
			s.memory.Add(2 * HitBytes)
		}
		if score := s.scoreOf(doc); !full || score > last.Score {
			s.visit(2 * bits.Len64(uint64(min(total, n))))
			first.Offer(Hit{Doc: doc, Score: score})
		}
	}
	if counted {
		total = int64(count)
	}
	return first.Sorted(), total
}

// countUnion makes the size of the root exact if it is a union of a few terms. It walks all but the most common one.
func (s *Search) countUnion() {
	if s.root.exact || !s.converted || s.query.Nearest != nil {
		return
	}
	all, ok := s.root.alternatives(nil)
	if !ok || len(all) == 0 || len(all) > boundedTermsMax {
		return
	}
	slices.SortStableFunc(all, func(a, b *postings) int { return cmp.Compare(b.count, a.count) })
	all = slices.CompactFunc(all, func(a, b *postings) bool { return slices.Equal(a.term(), b.term()) })
	total := all[0].count
	var runs []*run
	for _, p := range all {
		runs = append(runs, runFrom(&s.index.trees[postingsTree], p.term(), 0))
	}
	for from := uint64(1); total < s.index.documents().Count; {
		s.visit(len(runs))
		doc := uint64(end)
		for _, r := range runs[1:] {
			doc = min(doc, r.next(from))
		}
		if doc == end {
			break
		}
		if !runs[0].has(doc) {
			total++
		}
		from = doc + 1
	}
	s.root.size = total
	s.root.exact = true
}

// alternatives appends the posting lists whose union is m. ok is false if m is not such a union.
func (m *matcher) alternatives(dst []*postings) (_ []*postings, ok bool) {
	switch c := m.clause.(type) {
	case weighted:
		return c.alternatives(dst)
	case *union:
		for _, child := range c.children {
			dst, ok = child.alternatives(dst)
			if !ok {
				return nil, false
			}
		}
		return dst, true
	case *terms:
		for _, p := range c.all {
			if !p.isExact() || p.run == nil {
				return nil, false
			}
			if !p.implied {
				dst = append(dst, p)
			}
		}
		return dst, true
	}
	return dst, m.size == 0
}
