package search

import (
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/index"
	"redoubt/internal/search/top"
)

// sortKey is a column and its direction.
type sortKey struct {
	column
	descending bool
}

// A sorter selects the hits from offset to end in the order of some keys. It loads nothing but those keys.
type sorter struct {
	*loader
	keys        []sortKey
	offset, end int64

	// total is the number of all hits, from the first result on. It stays 0 if the call does without a count.
	total  int64
	passed int64 // hits whose places are certain
}

// results yields the selected hits. Those from a walk lack their keys.
func (s *sorter) results(yield func(result) bool) {
	if w := s.newWalk(); w != nil && (!s.walk(w, yield) || !w.GaveUp()) {
		return
	}
	s.offset = max(s.offset, s.passed)
	s.passed = 0
	all := s.newRanking()
	for h := range s.search.Hits() {
		all.offer(h, all.offered)
	}
	if !s.omitsCount() {
		s.total = all.offered
	}
	all.flush(yield)
}

func (s *sorter) newWalk() *index.Walk {
	first := s.keys[0]
	if first.field == nil {
		return nil
	}
	order := index.Order{Field: first.field, Descending: first.descending, Loaded: first.use != forSorting}
	return s.search.Walk(order, uint64(s.end), !s.omitsCount())
}

// walk yields the results of a walk, and reports whether more are wanted. It sorts each run of hits that the index
// cannot tell apart.
func (s *sorter) walk(w *index.Walk, yield func(result) bool) bool {
	if !s.omitsCount() {
		n, _ := s.search.Count()
		s.total = int64(n)
	}
	var run *ranking
	for stop := range w.Stops {
		if run != nil && !stop.Tied {
			if !run.flush(yield) {
				return false
			}
			run = nil
		}
		if run == nil && (stop.Cut || len(s.keys) > 1) {
			run = s.newRanking()
		}
		if h := (index.Hit{Doc: stop.Doc}); run != nil {
			run.offer(h, int64(h.Doc))
		} else if !s.pass(result{Hit: h}, yield) {
			return false
		}
	}
	return run == nil || w.GaveUp() || run.flush(yield)
}

// pass takes the next hit in the order, and reports whether more are wanted.
func (s *sorter) pass(r result, yield func(result) bool) bool {
	s.passed++
	return (s.passed <= s.offset || yield(r)) && s.passed < s.end
}

// A ranking retains the top hits, up to the number that its sorter still needs.
type ranking struct {
	*sorter
	first   *top.First[*keyedHit]
	spare   *keyedHit // the last one that was dropped
	offered int64
}

type keyedHit struct {
	index.Hit
	values []aggregate.Value
	number int64 // decides a tie
}

func (k *keyedHit) bytes() (size int64) {
	for i := range k.values {
		size += k.values[i].Bytes()
	}
	return size
}

func (s *sorter) newRanking() *ranking {
	return &ranking{sorter: s, first: top.NewFirst(s.end-s.passed, s.compare)}
}

func (s *sorter) compare(a, b *keyedHit) int {
	for i := range s.keys {
		if order := aggregate.Order(a.values[i], b.values[i], s.keys[i].descending); order != 0 {
			return order
		}
	}
	return aggregate.OrderOfTie(a.number, b.number, s.keys[len(s.keys)-1].descending)
}

func (r *ranking) offer(h index.Hit, number int64) {
	k := r.spare
	if k == nil {
		k = &keyedHit{values: make([]aggregate.Value, len(r.keys))}
	}
	k.Hit = h
	k.number = number
	r.offered++
	r.moveTo(h)
	for i := range r.keys {
		k.values[i] = r.keys[i].get(r.loader)
		r.env.Meter.AddCost(aggregate.SortCost(k.values[i], min(r.offered, r.end)))
		r.env.Charge(k.values[i].Bytes())
	}
	if dropped, full := r.first.Offer(k); full {
		r.env.Charge(-dropped.bytes())
		r.spare = dropped
	}
}

// flush passes the hits on in their order, and reports whether more are wanted.
func (r *ranking) flush(yield func(result) bool) bool {
	sorted := r.first.Sorted()
	for i, k := range sorted {
		sorted[i] = nil
		if r.isCurrent() {
			r.env.Charge(-k.bytes())
		}
		if !r.pass(result{Hit: k.Hit, key: &k.values[0]}, yield) {
			return false
		}
	}
	return true
}

// findSorted returns the results within LIMIT in the order of a column, and the number of all hits.
func (c *searchCall) findSorted(l *loader, key column) (found []result, total int64) {
	s := &sorter{loader: l, keys: []sortKey{{key, c.descending}}, offset: c.offset, end: c.offset + c.count}
	for r := range s.results {
		size := l.resultBytes()
		if !c.withSortKeys {
			r.key = nil
		} else {
			if r.key == nil {
				l.moveTo(r.Hit)
				r.key = new(key.get(l))
			}
			size += r.key.Bytes()
		}
		if c.isCurrent() {
			l.env.Charge(size)
		}
		found = append(found, r)
	}
	return found, s.total
}

// firstWindow returns the first stage if it can select hits before their rows are loaded, or nil.
func (p *plan) firstWindow() *aggregate.Window {
	if len(p.stages) == 0 || !p.isCurrent() {
		return nil
	}
	if w, ok := p.stages[0].(*aggregate.Window); ok && (w.Keys != nil || w.Count == 0 || w.CountsAll) {
		return w
	}
	return nil
}

// selectHits yields the hits whose rows a window passes.
func (p *plan) selectHits(l *loader, w *aggregate.Window, yield func(index.Hit) bool) {
	if w.Count == 0 {
		l.env.Total = l.countHits()
		return
	}
	if w.Keys == nil {
		page := *w
		if n, ok := l.search.Count(); ok {
			l.env.Total = int64(n)
			page.CountsAll = false
		}
		aggregate.Within(l.env, &page, l.search.Hits())(yield)
		return
	}
	s := &sorter{loader: l, offset: w.Offset, end: w.Offset + w.Count}
	for _, key := range w.Keys {
		s.keys = append(s.keys, sortKey{p.columns[findColumn(p.columns, key.Property)], key.Descending})
	}
	started := false
	for r := range s.results {
		if !started { // later stages may change the total
			started = true
			l.env.Total = s.total
		}
		if !yield(r.Hit) {
			return
		}
	}
	if !started {
		l.env.Total = s.total
	}
}

func (l *loader) countHits() (total int64) {
	if n, ok := l.search.Count(); ok {
		return int64(n)
	}
	for range l.search.Hits() {
		total++
	}
	return total
}
