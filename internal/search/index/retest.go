package index

import (
	"maps"
	"slices"

	"redoubt/internal/search/query"
)

// A retester tests documents against a query node in any order, independently of the main pass. Matchers only move
// forward, so it recompiles the node whenever it has to go back.
type retester struct {
	search  *Search
	node    query.Node
	matcher *matcher
	last    uint64
}

// uncounted is a no-op memory counter, for a matcher that replaces an identical one.
type uncounted struct{}

func (uncounted) Add(int64) {}

func (s *Search) recompile(node query.Node) *matcher { return s.uncounted(s.compile, node) }

func (s *Search) uncounted(compile func(query.Node) *matcher, node query.Node) *matcher {
	memory := s.memory
	s.memory = uncounted{}
	m := compile(node)
	s.memory = memory
	return m
}

func (r *retester) has(doc uint64) bool {
	s := r.search
	if r.matcher == nil {
		r.matcher = s.compile(r.node)
	} else if doc < r.last {
		r.matcher = s.recompile(r.node)
	}
	r.last = doc
	return r.matcher.has(doc)
}

// goneMatches returns the number of expired documents that match the query.
func (s *Search) goneMatches() (n uint64) {
	r := retester{search: s, node: s.query.Root}
	s.db.AddCost(2 * int64(len(s.gone)))
	for _, doc := range slices.Sorted(maps.Keys(s.gone)) {
		if s.gone[doc] && r.has(doc) {
			n++
		}
	}
	return n
}

// BranchTest returns a function that reports whether a hit matches all the alternatives that enclose a clause.
func (s *Search) BranchTest(clause *query.Within) func(doc uint64) bool {
	branches, _ := s.branchesTo(clause, s.query.Root)
	if len(branches) == 0 {
		return func(uint64) bool { return true }
	}
	all := &query.And{Children: branches, Proximity: query.Proximity{Slop: query.AnySlop}}
	return (&retester{search: s, node: all}).has
}

// branchesTo returns the nodes between a node and a clause below it that need not match when their parents do.
func (s *Search) branchesTo(clause *query.Within, node query.Node) (branches []query.Node, found bool) {
	s.visit(1)
	required := false
	switch n := node.(type) {
	case *query.Within:
		return nil, n == clause
	case *query.And, *query.Weighted:
		required = true
	}
	for _, child := range query.Children(node) {
		branches, found = s.branchesTo(clause, child)
		if found {
			if !required && child != query.Node(clause) {
				branches = append(branches, child)
			}
			break
		}
	}
	return branches, found
}
