package search

import (
	"iter"

	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
)

// profile wraps the database for an FT.PROFILE call. It does not implement index.Reading, so the reply is complete when
// it is timed.
type profile struct {
	index.Database
	trace    *index.Trace
	searched *index.Index
	memory   datatype.Counter // of the report
	limited  bool
	runs     []*profiledRun
	lapped   int64 // the time of the last lap
}

// Profile executes FT.PROFILE. The arguments follow the index.
func Profile(db index.Database, x *index.Index, arguments []string) (resp.Reply, error) {
	r := args.NewReader(arguments)
	kind, execute := r.Option(), Search
	switch kind {
	case "SEARCH":
	case "AGGREGATE":
		execute = Aggregate
	case "HYBRID":
		execute = Hybrid
	default:
		return resp.Reply{}, args.Error("No `SEARCH` or `AGGREGATE` provided")
	}
	p := &profile{Database: db, trace: x.StartTrace(db.Nanos), searched: x, memory: db.Gather()}
	p.limited = r.Take("LIMITED")
	if !r.Take("QUERY") || r.Len() == 0 {
		return resp.Reply{}, args.Error("The QUERY keyword is expected")
	}
	arguments = arguments[len(arguments)-r.Len():]
	if kind == "AGGREGATE" && parseAggregate(x, db.Version(), r).withCursor {
		return resp.Reply{}, args.Error("FT.PROFILE does not support cursor")
	}
	p.lap()
	results, err := execute(p, x, arguments)
	if err != nil {
		return resp.Reply{}, err
	}
	p.runs[len(p.runs)-1].lap()
	name := resp.NewSimple
	if kind != "HYBRID" {
		report := profileReport(p.runs[0].report(), nil)
		return resp.NewEither(resp.ArrayOf(results, report),
			resp.NewMap(pairs{name("Results"), results, name("Profile"), report})), nil
	}
	report := profileReport(pairs{
		name("SEARCH"), resp.NewMap(p.runs[byText].report()), name("VSIM"), resp.NewMap(p.runs[byVector].report()),
	}, p.runs[combined].report())
	all := results.Elems[:len(results.Elems):len(results.Elems)]
	return resp.NewEither(resp.NewArray(append(all, report)), resp.NewMap(append(all, name("Profile"), report))), nil
}

// A profiledRun measures one search and the steps that follow it. Its methods accept nil, and then do nothing.
type profiledRun struct {
	*profile
	parsed                   *query.Query // nil if the rows come from earlier runs
	total, parsing, creation int64
	compiling                int64 // the part of creation that the root's Tally also counts
	steps                    []*profiledStep
	active                   *profiledStep // the one whose time is running, or nil
}

type profiledStep struct {
	name  string
	rows  uint64
	nanos int64
}

// lap returns the time since its last call.
func (p *profile) lap() int64 {
	before := p.lapped
	p.lapped = p.Nanos()
	return p.lapped - before
}

func (r *profiledRun) lap() int64 {
	nanos := r.profile.lap()
	r.total += nanos
	return nanos
}

// beginRun is called after a query is parsed. It returns nil unless the call is being profiled.
func beginRun(db index.Database) *profiledRun {
	p, ok := db.(*profile)
	if !ok {
		return nil
	}
	r := &profiledRun{profile: p}
	r.parsing = r.lap()
	p.runs = append(p.runs, r)
	return r
}

// sequel begins a run without a search.
func (r *profiledRun) sequel() *profiledRun {
	if r == nil {
		return nil
	}
	return beginRun(r.profile)
}

// watch ends the preparation of a search, and returns its loader.
func (r *profiledRun) watch(l *loader) *loader {
	if r != nil {
		l.run, r.parsed = r, l.parsed
		r.creation = r.lap()
		r.compiling = r.trace.Of(r.root()).Nanos
	}
	return l
}

func (r *profiledRun) root() query.Node {
	if n := r.parsed.Nearest; n != nil {
		return n
	}
	return r.parsed.Root
}

// finish adds a step that has taken all the time since the previous one.
func (r *profiledRun) finish(name string, rows int) {
	if r != nil {
		r.steps = append(r.steps, &profiledStep{name: name, rows: uint64(rows), nanos: r.lap()})
	}
}

func (r *profiledRun) activate(s *profiledStep) (previous *profiledStep) {
	previous, r.active = r.active, s
	if nanos := r.lap(); previous != nil {
		previous.nanos += nanos
	}
	return previous
}

// measure adds a profiled step that yields rows. Its time excludes upstream and downstream steps.
func measure[T any](r *profiledRun, name string, rows iter.Seq[T]) iter.Seq[T] {
	if r == nil {
		return rows
	}
	s := &profiledStep{name: name}
	r.steps = append(r.steps, s)
	return func(yield func(T) bool) {
		consumer := r.activate(s)
		rows(func(row T) bool {
			r.AddCost(1)
			s.rows++
			r.activate(consumer)
			more := yield(row)
			r.activate(s)
			return more
		})
		r.activate(consumer)
	}
}

// stageName returns the name of the counterpart of a stage in Redis.
func stageName(stage aggregate.Stage) string {
	switch s := stage.(type) {
	case *aggregate.Apply:
		return "Projector"
	case *aggregate.Group:
		return "Grouper"
	case *aggregate.Window:
		if s.Keys != nil {
			return "Sorter"
		}
		return "Pager/Limiter"
	}
	return "Filter"
}
