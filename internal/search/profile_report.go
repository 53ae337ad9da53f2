package search

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search/query"
	"redoubt/internal/search/text"
)

// reportedBytes estimates the memory needed to report one clause or word.
const reportedBytes = 1600

func (p *pairs) millis(name string, nanos int64) { p.number(name, float64(nanos)/1e6) }

func profileReport(shard, coordinator pairs) resp.Reply {
	var p pairs
	p.add("Shards", resp.ArrayOf(resp.NewMap(shard)))
	p.add("Coordinator", resp.NewMap(coordinator))
	return resp.NewMap(p)
}

func (r *profiledRun) report() (p pairs) {
	p.millis("Total profile time", r.total)
	p.millis("Parsing time", r.parsing)
	p.millis("Pipeline creation time", r.creation)
	p.millis("Total GIL time", 0) // a search takes no lock, but clients index later entries by position
	p.text("Warning", "None")
	if r.parsed != nil {
		p.add("Iterators profile", r.reportClause(r.root()))
		root := r.trace.Of(r.root())
		matching := &profiledStep{name: "Index", rows: root.Matches, nanos: root.Nanos - r.compiling}
		r.steps[0].nanos = max(r.steps[0].nanos-matching.nanos, 0) // the first step has driven the search
		r.steps = slices.Insert(r.steps, 0, matching)
	}
	p.add("Result processors profile", resp.ArrayFrom(r.steps, func(s *profiledStep) resp.Reply {
		var step pairs
		step.text("Type", s.name)
		step.millis("Time", s.nanos)
		step.count("Counter", s.rows)
		return resp.NewMap(step)
	}))
	return p
}

func (r *profiledRun) reportClause(node query.Node) resp.Reply {
	if w, ok := node.(*query.Weighted); ok {
		return r.reportClause(w.Child)
	}
	tally, children := r.trace.Of(node), query.Children(node)
	kind, detail := describeClause(node)
	if _, isTerm := node.(*query.Term); isTerm && tally.Size == 0 {
		node, kind = nil, "EMPTY"
	}
	r.memory.Add(reportedBytes + int64(len(detail)))
	r.AddCost(10)
	var p pairs
	p.text("Type", kind)
	readsValues := slices.Contains([]string{"TEXT", "TAG", "NUMERIC", "GEO"}, kind)
	if readsValues {
		p.text("Term", detail)
	} else if kind == "UNION" {
		p.text("Query type", detail)
	}
	p.millis("Time", tally.Nanos)
	p.count("Counter", tally.Matches)
	if readsValues {
		p.count("Size", tally.Size)
	}
	switch n := node.(type) {
	case *query.And, *query.Or:
		p.add("Child iterators", resp.ArrayFrom(children, r.reportClause))
	case *query.Not, *query.Optional:
		p.add("Child iterator", r.reportClause(children[0]))
	case *query.Nearest:
		if _, all := r.parsed.Root.(*query.All); !all {
			p.add("Child iterator", r.reportClause(r.parsed.Root))
		}
	case *query.Term:
		if n.Shape != text.Whole {
			p.add("Child iterators", r.reportExpansions(n.Pattern))
		}
	}
	return resp.NewMap(p)
}

// reportExpansions lists the words of a pattern. They are read together, so they have no times or counters.
func (r *profiledRun) reportExpansions(pattern text.Pattern) resp.Reply {
	var words []resp.Reply
	count := 0
	r.searched.EachExpansion(pattern, func(word string, documents uint64) {
		count++
		if !r.limited {
			r.memory.Add(reportedBytes + int64(len(word)))
			var p pairs
			p.text("Type", "TEXT")
			p.text("Term", word)
			p.count("Size", documents)
			words = append(words, resp.NewMap(p))
		}
	})
	if r.limited {
		return resp.NewSimple(fmt.Sprintf("The number of iterators in the union is %d", count))
	}
	return resp.NewArray(words)
}

// describeClause returns the name of the counterpart of a clause in Redis, and what the clause looks for.
func describeClause(node query.Node) (kind, detail string) {
	switch n := node.(type) {
	case *query.All:
		return "WILDCARD", ""
	case *query.And:
		return "INTERSECT", ""
	case *query.Or:
		return "UNION", "UNION"
	case *query.Not:
		return "NOT", ""
	case *query.Optional:
		return "OPTIONAL", ""
	case *query.Term:
		return describePattern(n.Pattern)
	case *query.Tags:
		var tags []string
		for _, tag := range n.Any {
			tags = append(tags, tag.Text)
		}
		return "TAG", strings.Join(tags, "|")
	case *query.Range:
		return "NUMERIC", fmt.Sprintf("%g - %g", n.Min.Value, n.Max.Value)
	case *query.Circle:
		return "GEO", fmt.Sprintf("%g,%g %g m", n.Longitude, n.Latitude, n.Metres)
	case *query.Missing:
		return "MISSING", ""
	case *query.Keys:
		return "ID-LIST", ""
	case *query.Within:
		return "METRIC - VECTOR DISTANCE", ""
	case *query.Nearest:
		return "VECTOR", ""
	}
	return "EMPTY", ""
}

func describePattern(p text.Pattern) (kind, detail string) {
	switch p.Shape {
	case text.Whole:
		return "TEXT", p.Text
	case text.Fuzzy:
		return "UNION", "FUZZY - " + p.Text
	case text.Wildcard:
		return "UNION", "WILDCARD - " + p.Text
	}
	return "UNION", "PREFIX - " + p.Text
}
