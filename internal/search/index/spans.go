package index

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/numeric/detmath"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// A span is the key range [from, to) in a tree. If to is nil, it extends to the end of the tree.
type span struct{ from, to []byte }

func (s span) endsAfter(key []byte) bool { return s.to == nil || bytes.Compare(key, s.to) < 0 }

// seek moves a cursor to the beginning of the span, and returns the number of its entries. The tree counts them without
// a scan.
func (s span) seek(t *btree.Tree, c *btree.Cursor) uint64 {
	last := t.Count
	if s.to != nil {
		t.Seek(c, s.to)
		last = c.Rank()
	}
	t.Seek(c, s.from)
	return last - min(c.Rank(), last)
}

// recordsPerEntry is how many entries can be collected in the time that it takes to test one record.
const recordsPerEntry = 8

// spanned matches documents with a value in any of its spans. Entries are ordered by value rather than by document, so
// it must either collect and sort them or test each candidate's record. It tests records if the spans cover a large
// share of all documents, and otherwise only until that has cost as much as collecting would.
type spanned struct {
	unscored
	search    *Search
	index     *Index
	field     *schema.Field
	spans     []span                  // in order and without overlaps
	accept    func(value []byte) bool // a further test of the values, or nil
	entries   uint64
	tests     uint64
	scan      clause // all documents, filtered by test
	collected *matcher
}

func (s *Search) spanned(f *schema.Field, spans []span, accept func(value []byte) bool) *matcher {
	m := &spanned{search: s, index: s.index, field: f, accept: accept}
	slices.SortFunc(spans, func(a, b span) int { return bytes.Compare(a.from, b.from) })
	for _, next := range spans {
		if last := len(m.spans) - 1; last < 0 || !m.spans[last].endsAfter(next.from) {
			m.spans = append(m.spans, next)
		} else if to := m.spans[last].to; to != nil && next.endsAfter(to) {
			m.spans[last].to = next.to
		}
	}
	var c btree.Cursor
	for _, sp := range m.spans {
		m.entries += sp.seek(s.index.fieldTree(f.Number), &c)
	}
	return &matcher{
		clause: m,
		size:   min(m.entries, s.index.documents().Count),
		exact:  f.Type == schema.Numeric && !s.index.JSON || accept == nil && s.index.allHave(f, singleTrait),
	}
}

// rewound returns a copy that can be asked about all documents again.
func (m *spanned) rewound() *spanned {
	c := *m
	c.tests = 0
	c.scan = nil
	c.collected = nil
	return &c
}

func (m *spanned) next(from uint64) uint64 {
	if m.collected != nil || m.entries*recordsPerEntry < m.index.documents().Count || m.accept != nil {
		return m.collect().next(from)
	}
	if m.scan == nil {
		m.scan = &filtered{source: m.search.everything(), test: m.test}
	}
	return m.scan.next(from)
}

func (m *spanned) has(doc uint64) bool {
	m.tests++
	if m.collected != nil || m.tests*recordsPerEntry > m.entries {
		return m.collect().has(doc)
	}
	return m.test(doc)
}

func (m *spanned) test(doc uint64) bool {
	for value := range m.search.record(doc).values(m.field.Number).all() {
		m.search.visit(1 + len(value)/16)
		i := sort.Search(len(m.spans), func(i int) bool { return m.spans[i].endsAfter(value) })
		if i < len(m.spans) && bytes.Compare(m.spans[i].from, value) <= 0 && m.accepts(value, doc) {
			return true
		}
	}
	return false
}

func (m *spanned) accepts(value []byte, doc uint64) bool {
	return !m.search.hides(doc, m.field.Number) && (m.accept == nil || m.accept(value))
}

func (m *spanned) collect() *matcher {
	if m.collected == nil {
		m.collected = m.search.collectSpans(m.field, m.spans, m.accepts)
	}
	return m.collected
}

// collectSpans returns a matcher of the documents that have an accepted value in some spans of a field.
func (s *Search) collectSpans(f *schema.Field, spans []span, accepts func(value []byte, doc uint64) bool) *matcher {
	var docs []uint64
	var c btree.Cursor
	for _, sp := range spans {
		for s.index.fieldTree(f.Number).Seek(&c, sp.from); c.Valid() && sp.endsAfter(c.Key()); c.Forward() {
			if value, doc := splitEntry(c.Key()); accepts(value, doc) {
				s.memory.Add(2 * docBytes)
				docs = append(docs, doc)
			}
		}
	}
	s.db.AddCost(int64(len(docs)))
	return sortedMatcher(docs)
}

func (s *Search) numbers(n *query.Range) *matcher { return s.spanned(n.Field, []span{spanOf(n)}, nil) }

func spanOf(n *query.Range) span {
	sp := span{appendNumber(nil, n.Min.Value), appendNumber(nil, n.Max.Value)}
	if n.Min.Exclusive {
		sp.from = after(sp.from)
	}
	if !n.Max.Exclusive {
		sp.to = after(sp.to)
	}
	return sp
}

func (s *Search) tags(n *query.Tags) *matcher {
	tree := s.index.fieldTree(n.Field.Number)
	if len(n.Any) == 1 && n.Any[0].Shape == text.Whole && !s.mayHide() {
		return s.entriesOf(tree, encodeWord(n.Any[0].Text))
	}
	var spans []span
	add := func(prefix []byte) {
		s.memory.Add(64 + 2*int64(len(prefix)))
		spans = append(spans, span{prefix, after(prefix)})
	}
	for _, p := range n.Any {
		switch p.Shape {
		case text.Whole:
			add(encodeWord(p.Text))
		case text.Prefix:
			add(wordStart(p.Text))
		default:
			s.index.eachWord(tree, p, nil, add)
		}
	}
	return s.spanned(n.Field, spans, nil)
}

// eachWord calls fn with the encoded tags or terms that match a pattern and are not less than a key. It reads one entry
// of each word that begins as the pattern does.
func (x *Index) eachWord(t *btree.Tree, p text.Pattern, least []byte, fn func(value []byte)) {
	var c btree.Cursor
	start := wordStart(p.Start())
	for t.Seek(&c, slices.MaxFunc([][]byte{start, least}, bytes.Compare)); hasPrefix(&c, start); {
		value, _ := splitEntry(c.Key())
		word := decodeWord(value)
		x.db.AddCost(3 + p.Work(word)/16)
		if p.Match(word) {
			fn(bytes.Clone(value))
		}
		c.Advance(after(value))
	}
}

// EachTag calls fn with the different tags of a field, in order.
func (x *Index) EachTag(f *schema.Field, fn func(tag string)) {
	s := x.Search(&query.Query{}, nil)
	x.eachWord(x.fieldTree(f.Number), text.Pattern{Shape: text.Prefix}, nil, func(value []byte) {
		live := func(doc uint64) bool { return !s.isGone(doc) && !s.hides(doc, f.Number) }
		if r, _ := newRun(x.fieldTree(f.Number), value); (&filtered{source: r, test: live}).next(1) != end {
			fn(decodeWord(value))
		}
	})
}

// distanceCost is the cost of a distance on the globe.
const distanceCost = 40

func (s *Search) circle(n *query.Circle) *matcher {
	const margin = 1.001 // for rounding
	height := float64(n.Metres / geo.EarthRadius / geo.Degree * margin)
	west, east := -180.0, 180.0
	if nearPole := math.Abs(n.Latitude) + height; nearPole < 89 {
		// Degrees of longitude are shortest on the side of the pole. A circle across the date line takes whole stripes.
		if width := height / detmath.Cos(float64(nearPole*geo.Degree)); math.Abs(n.Longitude)+width < 180 {
			west, east = n.Longitude-width, n.Longitude+width
		}
	}
	var spans []span
	var c btree.Cursor
	s.index.fieldTree(n.Field.Number).Seek(&c, stripeStart(stripeOf(n.Latitude-height), -180))
	for last := stripeOf(n.Latitude + height); c.Valid() && binary.BigEndian.Uint16(c.Key()) <= last; {
		stripe := binary.BigEndian.Uint16(c.Key())
		s.memory.Add(80)
		spans = append(spans, span{stripeStart(stripe, west), after(stripeStart(stripe, east))})
		c.Advance(stripeStart(stripe+1, -180))
	}
	// Most matches need no trigonometry: on a flat map with the circle's longest degrees, no distance is too short.
	longest := detmath.Cos(float64(max(math.Abs(n.Latitude)-height, 0) * geo.Degree))
	inner := max(height/(margin*margin)-1e-9, 0)
	return s.spanned(n.Field, spans, func(value []byte) bool {
		longitude, latitude := decodePosition(value)
		x, y := (longitude-n.Longitude)*longest, latitude-n.Latitude
		if s.thrifty && float64(x*x)+float64(y*y) < inner*inner {
			return true
		}
		s.db.AddCost(distanceCost)
		return geo.Distance(n.Longitude, n.Latitude, longitude, latitude) <= n.Metres
	})
}

// countWithinRange computes an exact hit count when the root intersects a counted clause with a range that excludes few
// documents, as on the first pages of keyset pagination. It visits only the excluded documents.
func (s *Search) countWithinRange() {
	and, isAnd := s.query.Root.(*query.And)
	n, ok := clauseAs[*intersection](s.root)
	if !isAnd || !ok || s.root.exact || len(n.children) != 2 || s.mayHide() || s.query.Nearest != nil {
		return
	}
	all := s.index.documents().Count
	for i, child := range and.Children {
		r, isRange := child.(*query.Range)
		other := n.children[1-i]
		if !isRange || !other.exact || all-n.children[i].size >= s.root.size ||
			s.index.fieldTree(r.Field.Number).Count != all || !s.index.allHave(r.Field, singleTrait) {
			continue
		}
		sp := spanOf(r)
		ends := []span{{to: sp.from}, {from: sp.to}}
		outside := s.collectSpans(r.Field, ends, func([]byte, uint64) bool { return true })
		tester := retester{search: s, node: and.Children[1-i]}
		s.root.size = other.size
		s.root.exact = true
		for doc := outside.next(1); doc != end; doc = outside.next(doc + 1) {
			s.root.size -= bitIf(s.root.size > 0 && tester.has(doc), 1)
		}
		return
	}
}
