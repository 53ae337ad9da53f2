package index

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"redoubt/internal/search/query"
	"redoubt/internal/search/top"
	"redoubt/internal/search/vector"
)

// Vector searches scan quantised codes and read a document's full vector only when the code's distance bounds are
// inconclusive. An exact search scans the codes of all matches; an approximate one scans selected partitions
// (probing.go).

// knownDistance caches the distance from a target for fields with a given checksum, to avoid reading duplicate vectors.
type knownDistance struct {
	target   *query.Target
	checksum list
	distance float64
}

// Distance returns the distance of the nearest vector of a document from a target. ok is false if the document has no
// vector.
func (s *Search) Distance(doc uint64, t *query.Target) (distance float64, ok bool) {
	checksum := s.record(doc).values(t.Field.Number)
	if k := &s.lastDistance; k.target == t && bytes.Equal(k.checksum, checksum) && !s.hides(doc, t.Field.Number) {
		return k.distance, true
	}
	d := s.Document(doc)
	// An invalid vector has kept the document out of the index.
	vectors, _ := d.vectors(t.Field, d.At(&t.Field.Place), s.spareVector)
	for _, v := range vectors {
		s.spareVector = v
		if next := t.Field.Space.Distance(t.Vector, v); !ok || vector.Less(next, distance) {
			distance, ok = next, true
		}
	}
	if s.thrifty && ok && len(checksum) > 0 {
		s.lastDistance = knownDistance{target: t, checksum: checksum, distance: distance}
	}
	return distance, ok
}

// vectorsOf is the clause of all documents that have a vector.
type vectorsOf struct {
	unscored
	*codeCursor
}

func (v vectorsOf) has(doc uint64) bool { return v.next(doc) == doc }

func (s *Search) within(n *query.Within) *matcher {
	if s.hasNoDistances(&n.Target) {
		return sortedMatcher(nil)
	}
	codes := s.index.codesOf(n.Field)
	probe := s.newProbe(&n.Target)
	test := func(doc uint64) bool {
		low, high := codes.bounds(probe)
		if low > n.Radius || s.hides(doc, n.Field.Number) || s.isGone(doc) {
			return false
		}
		if high <= n.Radius && !math.IsInf(high, 1) {
			return true
		}
		distance, ok := s.Distance(doc, &n.Target)
		return ok && distance <= n.Radius
	}
	// Any other clause is cheaper, and should propose the documents.
	return &matcher{
		clause: &filtered{source: vectorsOf{codeCursor: codes}, test: test},
		size:   s.index.documents().Count,
	}
}

// hasNoDistances reports whether all distances from a target are NaN, as those from a zero vector are with COSINE.
func (s *Search) hasNoDistances(t *query.Target) bool {
	return s.thrifty && slices.ContainsFunc(t.Vector, math.IsNaN)
}

func (s *Search) newProbe(t *query.Target) *vector.Probe {
	s.memory.Add(cursorBytes + blockBytes + 10*int64(len(t.Vector)))
	s.db.AddCost(int64(len(t.Vector)) / 8)
	coder := s.index.coderOf(t.Field)
	s.memory.Add(10 * int64(len(t.Vector)*len(coder.Origins)))
	return coder.NewProbe(t.Vector)
}

// byDistance orders hits by their distances, and then by their documents.
func byDistance(a, b Hit) int {
	switch {
	case vector.Less(a.Distance, b.Distance):
		return -1
	case vector.Less(b.Distance, a.Distance):
		return 1
	}
	return cmp.Compare(a.Doc, b.Doc)
}

// nearest returns the matches whose vectors are closest to a target, in that order.
func (s *Search) nearest(n *query.Nearest) []Hit {
	best := top.NewFirst(n.K, byDistance)
	for _, h := range s.candidates(n) {
		if last, full := best.Last(); full && h.Distance > last.Distance {
			break
		}
		var ok bool
		h.Distance, ok = s.Distance(h.Doc, &n.Target)
		if ok {
			best.Offer(h)
		}
	}
	return best.Sorted()
}

// candidates returns the matches that may be among the nearest, in the order of the lower bounds of their distances.
// Those bounds are in Hit.Distance.
func (s *Search) candidates(n *query.Nearest) (hits []Hit) {
	if n.K == 0 {
		return nil
	}
	if db := s.db; !db.InLog() { // charge up front, so that a read with a low cost limit hits it immediately
		const announcedMax = 20_000
		db.AddCost(min(int64(s.root.size)*int64(scanCost(n.Field)), announcedMax))
	}
	probed := false
	if s.mayProbe(n) {
		hits, probed = s.probePartitions(n)
	}
	if !probed {
		hits = s.scanCodes(n)
	}
	slices.SortFunc(hits, byDistance)
	return hits
}

// scanCodes returns the candidates among all matches.
func (s *Search) scanCodes(n *query.Nearest) (hits []Hit) {
	codes := s.index.codesOf(n.Field)
	probe := s.newProbe(&n.Target)
	unfiltered := s.root.isEverything()
	allTied := s.hasNoDistances(&n.Target)
	s.expectedTests = bitIf(!allTied, s.root.size)
	highs, limit := top.NewFirst(n.K, cmp.Compare[float64]), math.Inf(1) // K documents are no farther than limit
	for doc := codes.next(1); doc != end; doc = codes.next(doc + 1) {
		for !unfiltered && doc != end && s.root.next(doc) != doc {
			doc = codes.next(s.root.at)
		}
		if doc == end {
			break
		}
		low, high := codes.bounds(probe)
		if low > limit || s.isGone(doc) || s.hides(doc, n.Field.Number) {
			continue
		}
		s.memory.Add(3 * HitBytes)
		s.db.AddCost(4)
		hits = append(hits, Hit{Doc: doc, Score: s.scoreOf(doc), Distance: low})
		if allTied && int64(len(hits)) == n.K {
			break
		}
		highs.Offer(high)
		if last, full := highs.Last(); full {
			limit = last
		}
	}
	return slices.DeleteFunc(hits, func(h Hit) bool { return h.Distance > limit })
}
