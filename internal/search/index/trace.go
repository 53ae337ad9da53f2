package index

import "redoubt/internal/search/query"

// tallyCost is the cost of two clock reads.
const tallyCost = 1

// A Trace has a Tally for each clause of the queries on an index, including their query.Nearest.
type Trace struct {
	db      Database
	clock   func() int64
	tallies map[query.Node]*Tally
}

// Tally records the work done by a clause, including its children.
type Tally struct {
	trace   *Trace
	Matches uint64 // that the search has visited
	Size    uint64 // the upper bound for the matches by which the search was planned
	Nanos   int64
}

// StartTrace traces all further searches on the open index. The clock counts nanoseconds.
func (x *Index) StartTrace(clock func() int64) *Trace {
	x.trace = &Trace{db: x.db, clock: clock, tallies: map[query.Node]*Tally{}}
	return x.trace
}

// Of returns the Tally of a clause.
func (t *Trace) Of(node query.Node) *Tally {
	if t.tallies[node] == nil {
		t.tallies[node] = &Tally{trace: t}
	}
	return t.tallies[node]
}

func (t *Tally) stop(start int64) {
	t.Nanos += t.trace.clock() - start
	t.trace.db.AddCost(tallyCost)
}

func (t *Tally) next(c clause, from uint64) uint64 {
	start := t.trace.clock()
	doc := c.next(from)
	t.stop(start)
	if doc != end {
		t.Matches++
	}
	return doc
}

func (t *Tally) has(c clause, doc uint64) bool {
	start := t.trace.clock()
	found := c.has(doc)
	t.stop(start)
	if found {
		t.Matches++
	}
	return found
}

// compile returns the matcher of a node.
func (s *Search) compile(node query.Node) *matcher {
	trace := s.trace
	if trace == nil {
		return s.compileNode(node)
	}
	start := trace.clock()
	m := s.compileNode(node)
	m.tally = trace.Of(node)
	m.tally.Size = m.size
	m.tally.stop(start)
	return m
}

// tracedNearest is nearest with a Tally, if there is a Trace.
func (s *Search) tracedNearest(n *query.Nearest) []Hit {
	trace := s.trace
	if trace == nil {
		return s.nearest(n)
	}
	start := trace.clock()
	hits := s.nearest(n)
	trace.Of(n).Matches += uint64(len(hits))
	trace.Of(n).stop(start)
	return hits
}
