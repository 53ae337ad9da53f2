package index

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/search/query"
	"redoubt/internal/search/top"
	"redoubt/internal/search/vector"
)

// No fixed probe count suits all data: random vectors need nearly every partition, while real embeddings need only a
// few percent. A search therefore probes in rounds, nearest partition first. It stops when the most recent half of its
// probes contributed few of the nearest documents, since the remaining partitions are unlikely to do better.
const (
	// witnessesMin is the minimum number of nearest documents used to decide when to stop, even if K is smaller. Fewer
	// would often agree by chance.
	witnessesMin = 25
	// firstProbes is the number of probes in the first round. They establish a distance limit that lets the next round
	// skip filtering and sorting most vectors.
	firstProbes = 3
	// wholeProbe is the progress that a probe usually makes, and 1 is the least: see probing.advance.
	wholeProbe = 8
	// deviations is the assumed maximum estimation error, in standard deviations. Rounding errors mostly cancel, so one
	// standard deviation is the worst-case error divided by the square root of the dimension.
	deviations = 5
	// samples is how many documents are tested to estimate the matches of a filter.
	samples = 192
)

// leastProbes returns the minimum number of partitions to probe. For constant recall on embeddings, it grows roughly
// with the cube root of the number of vectors.
func leastProbes(vectors uint64, effort int64) int64 {
	const divisor = 600
	tenths := uint64(10) // of the root
	for tenths*tenths*tenths*divisor < 1000*vectors {
		tenths++
	}
	return effort * int64(tenths) / 10
}

// mayProbe reports whether a search is to be approximate.
func (s *Search) mayProbe(n *query.Nearest) bool {
	if n.Exact || s.index.isFew(s.root.size) || !s.index.Approximates(n.Field) || !vector.IsTame(n.Vector) {
		return false
	}
	s.expectedTests = 4 * samples
	if s.root.exact || s.thrifty && (!s.index.isFew(s.matchesAtLeast(s.root)) || s.sampleShowsMany()) {
		return true
	}
	s.expectedTests = s.root.size
	var docs []uint64
	for doc := s.root.next(1); doc != end && s.index.isFew(uint64(len(docs))); doc = s.root.next(doc + 1) {
		s.visit(1)
		docs = append(docs, doc)
	}
	s.memory.Add(docBytes * int64(len(docs)))
	few := s.index.isFew(uint64(len(docs)))
	if few && s.scorer == nil {
		s.root = sortedMatcher(docs)
	} else {
		s.rewind()
	}
	return !few
}

// matchesAtLeast returns a lower bound for the number of matches.
func (s *Search) matchesAtLeast(m *matcher) uint64 {
	n, ok := clauseAs[*intersection](m)
	if !ok || n.Slop != query.AnySlop || n.InOrder {
		return bitIf(m.exact, m.size)
	}
	all := s.index.documents().Count
	least := all
	for _, child := range n.children {
		least -= min(all-s.matchesAtLeast(child), least)
	}
	return least
}

// sampleShowsMany reports whether a sample's match count is four standard deviations above that expected from a filter
// with exactMax matches.
func (s *Search) sampleShowsMany() bool {
	records := s.index.documents()
	stride := records.Count / samples
	if stride == 0 {
		return false
	}
	share := float64(s.db.Scaled(exactMax)) / float64(stride*samples)
	missing := 2 + int(float64(samples*share)+float64(4*math.Sqrt(samples*share*max(1-share, 0))))
	for i := 0; missing > 0 && i+missing <= samples; i++ {
		offset := xxhash.Sum64([]byte{byte(i)}) % stride // equal steps could follow a period of the data
		records.SeekRank(&s.records, uint64(i)*stride+offset)
		if !s.records.Valid() { // the read has failed, or will run again
			break
		}
		s.recordsAt = binary.BigEndian.Uint64(s.records.Key())
		if s.isMatch(s.recordsAt) {
			missing--
		}
	}
	s.rewind()
	return missing == 0
}

// rewind lets the filter be asked about all documents again.
func (s *Search) rewind() { s.root = s.recompile(s.query.Root) }

func (s *Search) isMatch(doc uint64) bool { return s.root.has(doc) }

// A probedVector is a vector in a probed partition, with the bounds of its distance.
type probedVector struct {
	doc       uint64
	low, high float64
	progress  int64 // of the earlier probes
}

// probedVectorBytes includes the entries for a probedVector in the map and in the hits.
const probedVectorBytes = 128

// probing is the state of an approximate search.
type probing struct {
	search   *Search
	field    int
	probe    *vector.Probe
	filtered bool
	caution  float64 // scales the error bound of each estimate

	progress  int64
	recent    [4][]byte // the last codes that were scanned
	scanned   uint64
	untested  []probedVector      // until the round ends, since a filter takes documents in ascending order
	hits      []Hit               // with the lower bounds of their distances
	foundBy   []int64             // for each hit, probedVector.progress
	places    map[uint64]int      // in hits, by document
	witnesses *top.First[float64] // the least upper bounds
	limit     float64             // the witnesses are no farther
	k, ties   int64               // ties counts the later hits whose upper bound is the limit
}

// probePartitions returns the candidates among the matches in the nearest partitions. It gives up when a scan of all
// matches would have been cheaper, as for a filter that excludes the neighbourhood of the target.
func (s *Search) probePartitions(n *query.Nearest) (hits []Hit, ok bool) {
	p := probing{
		search:    s,
		field:     n.Field.Number,
		probe:     s.newProbe(&n.Target),
		filtered:  !s.root.isEverything(),
		places:    make(map[uint64]int, 8*witnessesMin),
		witnesses: top.NewFirst(max(n.K, witnessesMin), cmp.Compare[float64]),
		limit:     math.Inf(1),
		k:         n.K,
		caution:   1,
	}
	if s.thrifty {
		p.caution = min(deviations/math.Sqrt(float64(len(n.Vector))), 1)
	}
	effort := min(cmp.Or(n.Effort, n.Field.Tuning.Runtime), math.MaxInt32)
	tree := s.index.partitionsOf(n.Field)
	vectors := tree.Len()
	least := leastProbes(vectors, effort)
	codesOfMatches := s.root.size * max(vectors/s.index.documents().Count, 1)
	walk := tree.Walk(n.Vector, s.memory)
	charged := uint64(0)
	for goal := int64(firstProbes); ; goal = max(goal*4/3, min(6*goal, least)) {
		for p.progress < goal*wholeProbe && walk.Probe(p.sight) {
			p.advance()
			if s.db.InLog() { // all clients wait if the pages come from the disk
				s.db.AddByteCost(int64(p.scanned-charged) * int64(rowBytes(n.Field)))
				charged = p.scanned
			}
		}
		p.applyFilter()
		if p.progress < goal*wholeProbe || goal >= least && p.isSettled(effort) {
			return slices.DeleteFunc(p.hits, func(h Hit) bool { return h.Distance > p.limit }), true
		}
		if p.filtered && p.scanned > codesOfMatches && (!s.thrifty || p.scanned+codesOfMatches < vectors) {
			return nil, false
		}
	}
}

// advance records progress after a probe. Near-duplicate vectors fill many consecutive partitions that reveal little
// about the rest, so a partition is discounted if its members are much closer to each other than to the target.
func (p *probing) advance() {
	const usual = 0.5
	breadth := usual
	if r := &p.recent; p.search.thrifty && p.scanned >= uint64(len(r)) {
		breadth = p.probe.Breadth(r[0], r[2], p.limit)
		if breadth < usual { // one pair may be close by chance
			breadth = (breadth + p.probe.Breadth(r[1], r[3], p.limit)) / 2
		}
	}
	share := min(breadth/usual, 1)
	p.progress += max(int64(wholeProbe*share*share), 1)
}

// excludes reports whether a vector with these distance bounds is too far away, or is a tie for which the result has no
// room.
func (p *probing) excludes(low, high float64) bool {
	return low > p.limit || high == p.limit && p.ties >= p.k
}

func (p *probing) sight(number uint64, code []byte) {
	p.recent[p.scanned%uint64(len(p.recent))] = code
	p.scanned++
	estimate, doubt := p.probe.Estimate(code)
	doubt = float64(doubt * p.caution)
	low, high := estimate-doubt, estimate+doubt
	if p.excludes(low, high) {
		return
	}
	p.search.keepSighting()
	if v := (probedVector{number >> placeBits, low, high, p.progress}); p.filtered {
		p.untested = append(p.untested, v)
	} else {
		p.admit(v)
	}
}

func (s *Search) keepSighting() {
	s.memory.Add(probedVectorBytes)
	s.db.AddCost(4)
}

// applyFilter tests the vectors of a round. The nearest come first, since their matches exclude most of the others.
func (p *probing) applyFilter() {
	s, rest := p.search, p.untested
	size := len(rest)
	if s.thrifty {
		size = 2 * witnessesMin
		slices.SortFunc(rest, byLowerBound)
	}
	for ; len(rest) > 0 && rest[0].low <= p.limit; size *= 2 {
		batch := rest[:min(size, len(rest))]
		rest = rest[len(batch):]
		s.expectedTests += uint64(len(batch))
		slices.SortFunc(batch, byDocument)
		for _, v := range batch {
			if !p.excludes(v.low, v.high) && s.isMatch(v.doc) {
				p.admit(v)
			}
		}
		s.rewind()
	}
	p.untested = p.untested[:0]
}

func byLowerBound(a, b probedVector) int {
	if a.low != b.low {
		return cmp.Compare(a.low, b.low)
	}
	return byDocument(a, b)
}

func byDocument(a, b probedVector) int {
	if a.doc != b.doc {
		return cmp.Compare(a.doc, b.doc)
	}
	return cmp.Or(cmp.Compare(a.progress, b.progress), cmp.Compare(a.high, b.high), cmp.Compare(a.low, b.low))
}

// admit takes a vector of the current match.
func (p *probing) admit(v probedVector) {
	s := p.search
	if i, seen := p.places[v.doc]; seen {
		p.hits[i].Distance = min(p.hits[i].Distance, v.low)
		return
	}
	if s.isGone(v.doc) || s.hides(v.doc, p.field) {
		return
	}
	p.places[v.doc] = len(p.hits)
	p.hits = append(p.hits, Hit{Doc: v.doc, Score: s.scoreOf(v.doc), Distance: v.low})
	p.foundBy = append(p.foundBy, v.progress)
	p.witnesses.Offer(v.high)
	if last, full := p.witnesses.Last(); full && last != p.limit {
		p.limit = last
		p.ties = 0
	} else if s.thrifty && v.high == p.limit && !math.IsInf(v.high, 1) {
		p.ties++
	}
}

// isSettled reports whether the later half of the probes contributed a fraction of at most 0.75 / effort of the
// possible witnesses. If the codes are too coarse to distinguish neighbours, the search therefore visits all of them.
func (p *probing) isSettled(effort int64) bool {
	p.search.visit(len(p.hits))
	var all, late int64
	for i, h := range p.hits {
		if h.Distance > p.limit {
			continue
		}
		all++
		if 2*p.foundBy[i] >= p.progress {
			late++
		}
	}
	return 4*late*effort <= 3*all && !math.IsInf(p.limit, 1)
}
