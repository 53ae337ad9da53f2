package index

import (
	"encoding/binary"
	"iter"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
)

// Hit is a document that matches a query.
type Hit struct {
	Doc      uint64
	Score    float64
	Distance float64 // from the target of Query.Nearest
}

// HitBytes is the size of a Hit.
const HitBytes = 24

// Search is one execution of a query.
type Search struct {
	db     Database
	index  *Index
	query  *query.Query
	scorer *Scorer // nil: scores are not needed
	root   *matcher
	trace  *Trace // or nil
	ranked bool   // the scores of the matches may differ
	memory datatype.Counter
	steps  int // of work that is not charged yet
	scoring
	expiry

	thrifty       bool                       // the cluster has reached gate.ThriftySearch
	leaves        map[query.Node]*sharedLeaf // nil unless the search is thrifty, and for vectors
	expectedTests uint64                     // of documents against those leaves
	lastDistance  knownDistance
	spareVector   []float64

	// dropped is empty unless a dropped index may have documents of this one. They count as deleted, too.
	dropped Dropped

	records    btree.Cursor
	recordsAt  uint64 // the document that was last sought there
	lastDoc    uint64 // whose record is lastRecord; 0: none
	lastRecord record
	source     sourceBuffer

	settled *docSet // all hits, or nil
}

// Search prepares the execution of a query. The scorer may be nil.
func (x *Index) Search(q *query.Query, scorer *Scorer) *Search {
	s := &Search{db: x.db, index: x, query: q, scorer: scorer, memory: x.db.Gather(), ranked: x.ScoreField != nil}
	s.trace = x.trace
	if dropped := DroppedOf(x.db); dropped.overlaps(x) {
		s.dropped = dropped
	}
	s.scoring = newScoring(x)
	s.thrifty = x.db.Version() >= gate.ThriftySearch
	if s.thrifty && (q.Nearest != nil || query.Has[*query.Within](q)) {
		s.leaves = map[query.Node]*sharedLeaf{}
	}
	s.findExpired()
	s.root = s.compile(q.Root)
	s.expectedTests = s.root.size
	if s.leaves == nil && s.unlisted > 0 && s.unlisted < s.root.size*duesPerRecord {
		s.listExpired() // with the list, the index may count the matches
		s.postings = nil
		s.rewind()
	}
	return s
}

// Memory returns the counter of the memory that the search keeps. The caller adds its own.
func (s *Search) Memory() datatype.Counter { return s.memory }

// Ranked reports whether the scores of the hits may differ, so that they decide the order.
func (s *Search) Ranked() bool { return s.ranked && s.query.Nearest == nil }

// DropScores makes all scores 0, which saves their computation.
func (s *Search) DropScores() { s.scorer = nil }

// Count returns the number of hits, if the index can determine it without visiting them.
func (s *Search) Count() (n uint64, ok bool) {
	ok = s.tryCounting()
	if ok && s.settled == nil && len(s.gone) > 0 {
		return s.root.size - min(s.goneMatches(), s.root.size), true
	}
	return s.root.size, ok
}

// tryCounting reports whether the size of the root is exact, apart from expired keys, or could be made so cheaply.
func (s *Search) tryCounting() bool {
	s.countUnion()
	s.countWithinRange()
	return s.settled != nil || s.root.exact && s.query.Nearest == nil && !s.mayHide() && s.dropped.isEmpty() &&
		s.unlisted == 0 && (len(s.gone) == 0 || s.index.hasSecondFormat())
}

// Hits returns the hits, by distance for Query.Nearest and otherwise in the order in which they came into the index. It
// may be called once.
func (s *Search) Hits() iter.Seq[Hit] {
	if s.query.Nearest != nil {
		return slices.Values(s.tracedNearest(s.query.Nearest))
	}
	return func(yield func(Hit) bool) {
		for doc := s.root.next(1); doc != end; doc = s.root.next(doc + 1) {
			s.visit(1)
			if !s.isGone(doc) && !yield(Hit{Doc: doc, Score: s.scoreOf(doc)}) {
				return
			}
		}
	}
}

// visit charges for steps that each take some nanoseconds.
func (s *Search) visit(steps int) {
	const stepsPerUnit, stepsPerCharge = 4, 256
	s.steps += steps
	if s.steps >= stepsPerCharge {
		s.db.AddCost(int64(s.steps / stepsPerUnit))
		s.steps = 0
	}
}

// record returns the record of a document of the index. It is valid until the next call.
func (s *Search) record(doc uint64) *record {
	if doc == s.lastDoc {
		return &s.lastRecord
	}
	if c := s.scanAt(doc); c != nil {
		s.lastRecord.decode(c.Value())
	} else if s.seekRecord(doc) {
		s.lastRecord.decode(s.records.Value())
	} else { // the read has failed, or will run again
		s.lastRecord = record{}
	}
	s.lastDoc = doc
	s.visit(4 + len(s.index.Fields))
	return &s.lastRecord
}

// scanAt returns the cursor of a root that passes over all records, if it is at a document, or nil.
func (s *Search) scanAt(doc uint64) *btree.Cursor {
	if !s.converted || s.root == nil {
		return nil
	}
	if all, ok := clauseAs[everything](s.root); ok && all.at == doc {
		return &all.cursor
	}
	return nil
}

// seekRecord moves the cursor of the records to a document, and reports whether it has found it.
func (s *Search) seekRecord(doc uint64) bool {
	var key [docBytes]byte
	binary.BigEndian.PutUint64(key[:], doc)
	last := s.recordsAt
	s.recordsAt = doc
	// Unless documents in between were removed, the difference in numbers is also the distance in the tree.
	return (doc > last || s.index.hasSecondFormat()) && s.records.Guess(int64(doc-last), key[:]) ||
		doc > last && s.records.Advance(key[:]) || s.index.documents().Seek(&s.records, key[:])
}

// Key returns the key of a hit.
func (s *Search) Key(doc uint64) []byte { return s.record(doc).key }

// Number returns the number in a field of a hit without reading the document. ok is false unless the index has exactly
// one.
func (s *Search) Number(doc uint64, f *schema.Field) (n float64, ok bool) {
	d := decoder(s.record(doc).values(f.Number))
	if value := d.bytes(); f.Type == schema.Numeric && len(value) > 0 && len(d) == 0 && !s.hides(doc, f.Number) {
		return decodeNumber(value), true
	}
	return 0, false
}

// Document returns the document of a hit.
func (s *Search) Document(doc uint64) *Document {
	key, db := s.Key(doc), s.db
	if row := db.Document(key); s.index.accepts(row) {
		return openDocument(db, key, row, limitsFor(1))
	}
	if s.index.JSON {
		return &Document{JSON: []byte("null"), meter: db}
	}
	return openDocument(db, key, &datatype.Row{Kind: datatype.Hash, Value: []byte{datatype.FormPacked}}, limitsFor(1))
}

// compileNode is compile without a Tally.
func (s *Search) compileNode(node query.Node) *matcher {
	s.memory.Add(cursorBytes)
	all := s.index.documents().Count
	switch n := node.(type) {
	case *query.All:
		return s.scored(n, &matcher{clause: s.everything(), size: all, exact: true})
	case *query.And:
		return newIntersection(s, s.compileAll(n.Children), n.Proximity)
	case *query.Or:
		s.ranked = true
		return s.union(s.compileAll(n.Children))
	case *query.Not:
		child := s.compile(n.Child)
		m := &matcher{
			clause: &negation{filtered{source: s.everything(), test: func(doc uint64) bool { return !child.has(doc) }}},
			size:   all,
		}
		// The size of the child includes fields that have expired.
		if child.exact && (!s.mayHide() || !s.index.hasSecondFormat()) {
			m.size = all - child.size
			m.exact = true
		}
		return m
	case *query.Optional:
		s.ranked = true
		return &matcher{clause: &optional{s.everything(), s.compile(n.Child)}, size: all, exact: true}
	case *query.Weighted:
		child := s.compile(n.Child)
		return &matcher{clause: weighted{child, n.Weight}, size: child.size, exact: child.exact}
	}
	if s.leaves != nil {
		return s.scored(node, s.compileFilterLeaf(node))
	}
	return s.scored(node, s.compileLeaf(node))
}

func (s *Search) compileLeaf(node query.Node) *matcher {
	switch n := node.(type) {
	case *query.Term:
		return s.term(n)
	case *query.Tags:
		return s.tags(n)
	case *query.Range:
		return s.numbers(n)
	case *query.Circle:
		return s.circle(n)
	case *query.Within:
		return s.within(n)
	case *query.Missing:
		return s.missing(n.Field)
	case *query.Keys:
		return s.keys(n.Any)
	}
	return sortedMatcher(nil)
}

func (s *Search) compileAll(nodes []query.Node) (all []*matcher) {
	for _, n := range nodes {
		all = append(all, s.compile(n))
	}
	return all
}

func (s *Search) union(children []*matcher) *matcher {
	m := &matcher{clause: &union{s, children}}
	for _, c := range children {
		m.size = min(m.size+c.size, s.index.documents().Count)
	}
	return m
}

func (s *Search) everything() everything {
	r, _ := newRun(s.index.documents(), nil)
	s.memory.Add(r.bytes())
	return everything{r}
}

func (s *Search) entriesOf(t *btree.Tree, value []byte) *matcher {
	r, count := newRun(t, value)
	s.memory.Add(r.bytes())
	return &matcher{clause: r, size: count, exact: true}
}

func (s *Search) missing(f *schema.Field) *matcher {
	m := s.entriesOf(&s.index.trees[missingTree], fieldPrefix(f.Number))
	if s.unlisted > 0 && s.mayHide() {
		s.listExpired()
	}
	if !s.mayHide() {
		return m
	}
	var docs []uint64
	for e := range s.expired {
		if e.field == f.Number {
			docs = append(docs, e.doc)
		}
	}
	s.visit(len(s.expired))
	s.memory.Add(docBytes * int64(len(docs)))
	return s.union([]*matcher{m, sortedMatcher(docs)})
}

func (s *Search) keys(keys []string) *matcher {
	var docs []uint64
	var c btree.Cursor
	for _, key := range keys {
		if s.index.keys().Seek(&c, []byte(key)) {
			docs = append(docs, binary.BigEndian.Uint64(c.Value()))
		}
	}
	return sortedMatcher(docs)
}
