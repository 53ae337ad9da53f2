package index

import (
	"bytes"
	"cmp"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
)

// Order sorts hits by a field. Hits without a value come last, and ties are broken by document number in the same
// direction.
type Order struct {
	Field      *schema.Field
	Descending bool
	Loaded     bool // by the values as LOAD yields them
}

// Stop is a hit that a Walk has reached.
type Stop struct {
	Doc  uint64
	Tied bool // it has the same sort value as the hit before it
	Cut  bool // that value may be incomplete, so the caller has to sort the hits that share it
}

const (
	// entriesPerSort is how many entries a walk passes in the time that a sort takes for one hit.
	entriesPerSort = 8
	// hitsPerRetest is the cost of testing one document out of order, relative to adding one hit to a set.
	hitsPerRetest = 4
	// sortedMax is the result count above which a sort's memory use outweighs a walk's running time.
	sortedMax = 10_000

	walkBatchMin, walkBatchMax = 4, 1024
	candidateBytes             = 64 + sortBytesMax
)

// A Walk finds the first hits in an Order without sorting, by scanning an ordered tree and testing its documents in
// batches. That is slow if the matches come late, so it adapts: after spending the cost of finding all hits it switches
// to a set of them, and after spending the cost of sorting them it gives up. The worst case is a small multiple of a
// sort.
type Walk struct {
	Order
	search   *Search
	records  *btree.Tree
	tree     *btree.Tree
	prefix   []byte // of the keys of the field in that tree
	span     span
	narrowed bool // all hits have an entry in the span
	wanted   uint64

	retester      retester
	retestCost    int64
	batchSize     uint64
	passed, found uint64 // entries, and hits among them
	lastValue     []byte
	gaveUp        bool
}

// walkCandidate is an entry whose document may be a hit.
type walkCandidate struct {
	value []byte // empty if the document has to be one without a value
	doc   uint64
	isHit bool
}

// Walk returns a Walk for the first wanted hits, or nil if the caller must sort Hits. If counted is set and a Walk is
// returned, Count is guaranteed to succeed.
func (s *Search) Walk(o Order, wanted uint64, counted bool) *Walk {
	x, needed := s.index, placedTrait
	if o.Loaded {
		needed |= verbatimTrait
	}
	if s.query.Nearest != nil || s.scorer != nil || !x.allHave(o.Field, needed) {
		return nil
	}
	w := &Walk{Order: o, search: s, records: x.documents(), tree: x.fieldTree(o.Field.Number), wanted: wanted}
	w.retester = retester{search: s, node: s.query.Root}
	if x.usesOrderTree(o.Field) {
		w.tree = &x.added[orderTree]
		w.prefix = fieldPrefix(o.Field.Number)
		w.span = span{w.prefix, after(w.prefix)}
	}
	if x.allHave(o.Field, singleTrait) {
		w.narrow(s.query.Root)
	}
	entries := w.span.seek(w.tree, new(btree.Cursor))
	if w.losesAfter(w.expected(entries)) {
		return nil
	}
	if counted && !s.tryCounting() || !s.root.isEverything() && w.expected(entries)*hitsPerRetest > s.root.size {
		s.settle()
	}
	if w.losesAfter(w.expected(entries)) {
		return nil
	}
	w.batchSize = min(max(w.expected(entries), walkBatchMin), walkBatchMax)
	return w
}

// narrow restricts the span by the ranges that every match of a node lies in.
func (w *Walk) narrow(node query.Node) {
	switch n := node.(type) {
	case *query.And:
		for _, child := range n.Children {
			w.narrow(child)
		}
	case *query.Weighted:
		w.narrow(n.Child)
	case *query.Range:
		if n.Field != w.Field {
			return
		}
		w.narrowed = true
		sp := spanOf(n)
		if from := slices.Concat(w.prefix, sp.from); bytes.Compare(from, w.span.from) > 0 {
			w.span.from = from
		}
		if to := slices.Concat(w.prefix, sp.to); w.span.endsAfter(to) {
			w.span.to = to
		}
	}
}

// expected returns how many entries the walk passes if the hits are spread evenly among them.
func (w *Walk) expected(entries uint64) uint64 {
	hits := max(w.search.hitsAtMost(), 1)
	return min(w.wanted, hits) * entries / hits
}

// losesAfter reports whether sorting is cheaper than scanning the given number of entries.
func (w *Walk) losesAfter(entries uint64) bool {
	hits := w.search.hitsAtMost()
	return entries > hits*entriesPerSort && min(w.wanted, hits) <= sortedMax
}

// GaveUp reports whether Stops has ended before the last hit. Search.Hits then still has all of them.
func (w *Walk) GaveUp() bool { return w.gaveUp }

// Stops yields the hits in their order. It may be called once.
func (w *Walk) Stops(yield func(Stop) bool) {
	s := w.search
	if w.pass(w.tree, w.span, yield) && !w.narrowed && (w.passed < w.records.Count || s.mayHide()) {
		w.pass(w.records, span{}, yield) // its keys are like entries with empty values
	}
}

// pass yields the hits in a span, and reports whether the walk goes on.
func (w *Walk) pass(t *btree.Tree, sp span, yield func(Stop) bool) bool {
	var c btree.Cursor
	left := sp.seek(t, &c)
	if w.Descending && left > 0 {
		t.SeekRank(&c, c.Rank()+left-1)
	}
	var batch []walkCandidate
	for left > 0 && c.Valid() && w.found < w.search.hitsAtMost() {
		if w.losesAfter(w.passed) {
			w.gaveUp = true
			return false
		}
		size := int(min(left, w.batchSize))
		if size > cap(batch) {
			w.search.Memory().Add(int64(size-cap(batch)) * candidateBytes)
			batch = make([]walkCandidate, size)
		}
		batch = w.read(&c, batch[:size])
		left -= uint64(size)
		w.batchSize = min(2*w.batchSize, walkBatchMax)
		w.retestCost += w.search.testBatch(batch, &w.retester, w.retestCost)
		if !w.emit(batch, yield) {
			return false
		}
	}
	return w.found < w.search.hitsAtMost()
}

// read fills a batch from a cursor on. It returns a shorter one if a page is missing.
func (w *Walk) read(c *btree.Cursor, batch []walkCandidate) []walkCandidate {
	for i := range batch {
		if !c.Valid() {
			return batch[:i]
		}
		batch[i].value, batch[i].doc = splitEntry(c.Key())
		if len(batch[i].value) == 0 {
			batch[i].value = nil // it would keep a page of records in memory, and those may be large
		}
		w.passed++
		if w.Descending {
			c.Back()
		} else {
			c.Forward()
		}
	}
	return batch
}

func (s *Search) hitsAtMost() uint64 { return s.root.size }

// testBatch determines which candidates match the query, and returns what it has spent on the retester. spent is that
// sum for the earlier batches.
func (s *Search) testBatch(batch []walkCandidate, r *retester, spent int64) int64 {
	if s.settled == nil && uint64(spent) > s.root.size {
		s.settle()
	}
	if s.settled != nil || s.root.isEverything() {
		for i := range batch {
			batch[i].isHit = s.settled == nil || s.settled.has(batch[i].doc)
		}
		return 0
	}
	before := s.db.Cost()
	s.db.AddCost(int64(len(batch)))
	byDoc := make([]*walkCandidate, len(batch))
	for i := range batch {
		byDoc[i] = &batch[i]
	}
	slices.SortFunc(byDoc, func(a, b *walkCandidate) int { return cmp.Compare(a.doc, b.doc) })
	for _, c := range byDoc {
		c.isHit = r.has(c.doc)
	}
	return s.db.Cost() - before
}

// emit yields the hits of a batch that are in their place, and reports whether more are wanted.
func (w *Walk) emit(batch []walkCandidate, yield func(Stop) bool) bool {
	s, field := w.search, w.Field.Number
	for _, c := range batch {
		if !c.isHit || s.isGone(c.doc) {
			continue
		}
		inPlace := !s.hides(c.doc, field)
		if len(c.value) == 0 {
			inPlace = !inPlace || s.record(c.doc).fieldCopy(field).traits&nullTrait != 0
		}
		if !inPlace {
			continue
		}
		tied := w.found > 0 && bytes.Equal(c.value, w.lastValue)
		w.found++
		w.lastValue = c.value
		if !yield(Stop{Doc: c.doc, Tied: tied, Cut: len(c.value) > sortBytesMax}) {
			return false
		}
	}
	return true
}
