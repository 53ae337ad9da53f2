package search

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
	"redoubt/internal/search/vector"
)

// A scoreKind names one of the scores of a document in FT.HYBRID.
type scoreKind uint8

const (
	byText scoreKind = iota
	byVector
	combined
	scoreKinds
)

// hybridCall is a call of FT.HYBRID: an aggregation whose rows come from two rankings.
type hybridCall struct {
	aggregateCall
	vectorField, vectorParam, filter string
	nearest                          query.Nearest
	radius                           float64

	candidates int64 // of each ranking; Redis calls them a window
	linear     bool
	constant   float64           // of RRF
	weights    [combined]float64 // of LINEAR
	yields     [scoreKinds]string

	scores map[uint64]*[scoreKinds]aggregate.Value // by document
}

// Hybrid executes FT.HYBRID. The arguments follow the index.
func Hybrid(db index.Database, x *index.Index, arguments []string) (resp.Reply, error) {
	start := db.Nanos()
	r := args.NewReader(arguments).Of("SEARCH")
	c := parseHybrid(x, db.Version(), r)
	words, vectors, err := c.parseQueries(r)
	if err != nil {
		return resp.Reply{}, err
	}
	p, err := c.planFusion()
	if err != nil {
		return resp.Reply{}, err
	}
	hits := c.rankText(c.newLoader(db, words))
	l := c.newLoader(db, vectors)
	hits = c.rankVectors(l, hits)
	l.run = l.run.sequel()
	l.env.Total = int64(len(hits))
	total, rows := collect(l, p.rowsOf(l, measure(l.run, "Hybrid Merger", c.ordered(hits)), p.stages))
	var reply pairs
	reply.add("total_results", resp.NewInt(total))
	reply.add("results", resp.NewArray(rows))
	reply.add("warnings", resp.NewArray(c.warnings()))
	reply.millis("execution_time", db.Nanos()-start)
	return resp.NewMap(reply), l.env.Err()
}

func (c *hybridCall) warnings() []resp.Reply {
	if c.Version < gate.SearchReplies || !c.linear || c.nearest.Field.Space.Metric != vector.IP {
		return nil
	}
	return []resp.Reply{resp.NewBulkString("COMBINE LINEAR favours the farther vectors of an IP field; use RRF")}
}

func parseHybrid(x *index.Index, version uint32, r *args.Reader) *hybridCall {
	parseSearchStart(r)
	c := &hybridCall{ // with the defaults of Redis
		aggregateCall: aggregateCall{request: newRequest(x, version, r)},
		filter:        "*",
		nearest:       query.Nearest{K: defaultCount},
		radius:        math.Inf(1),
		candidates:    20,
		constant:      60,
		weights:       [...]float64{byText: 0.3, byVector: 0.7},
		scores:        map[uint64]*[scoreKinds]aggregate.Value{},
	}
	c.Dialect = 2
	c.parseSearch(r)
	c.parseVector(r)
	c.parseSteps(r)
	c.nearest.K = min(c.nearest.K, c.candidates)
	return c
}

func (c *hybridCall) parseQueries(r *args.Reader) (words, vectors *query.Query, err error) {
	if words, err = c.parseQuery(r); err != nil {
		return nil, nil, err
	}
	if vectors, err = query.Parse(c.filter, c.index.Schema, c.Options); err != nil {
		return nil, nil, err
	}
	switch blob, ok := c.Params[c.vectorParam]; {
	case words.Nearest != nil || query.Has[*query.Within](words):
		err = args.Error("Vector expressions are not allowed in FT.HYBRID SEARCH")
	case vectors.Nearest != nil || query.Has[*query.Within](vectors):
		err = args.Error("Vector expressions are not allowed in FT.HYBRID VSIM FILTER")
	case query.Has[*query.Weighted](vectors):
		err = args.Error("Weight attributes are not allowed in FT.HYBRID VSIM FILTER")
	case !ok:
		err = args.Errorf("No such parameter `%s`", c.vectorParam)
	default:
		c.nearest.Target, err = query.ParseTarget(c.vectorField, blob, c.index.Schema, c.Options)
	}
	words.Root = unscoreTags(words.Root)
	vectors.Nearest = &c.nearest
	return words, vectors, err
}

// unscoreTags turns the tag clauses under node into unscored filters, as in Redis's hybrid queries.
func unscoreTags(node query.Node) query.Node {
	switch n := node.(type) {
	case *query.Tags:
		return &query.Weighted{Child: n}
	case *query.Optional:
		n.Child = unscoreTags(n.Child)
	case *query.Weighted:
		n.Child = unscoreTags(n.Child)
	case *query.And, *query.Or:
		children := query.Children(n)
		for i, child := range children {
			children[i] = unscoreTags(child)
		}
	}
	return node
}

// planFusion returns the plan for the documents of both rankings. Without LOAD, they show their keys and scores.
func (c *hybridCall) planFusion() (*plan, error) {
	p := &plan{aggregateCall: &c.aggregateCall, known: map[string]bool{}, open: true}
	score := func(name string, kind scoreKind) column {
		return column{name: name, get: func(l *loader) aggregate.Value { return c.scores[l.hit.Doc][kind] }}
	}
	if c.loaded == nil && !c.loadAll {
		c.loaded = []selection{{keyProperty, keyProperty}}
		if c.yields[combined] == "" {
			c.loaded = append(c.loaded, selection{scoreProperty, scoreProperty})
		}
	}
	yield := func(kind scoreKind) error {
		if name := c.yields[kind]; p.known[name] && name != "" {
			return args.Errorf("Could not create score alias, name already exists in query, score alias: %s", name)
		} else if name != "" {
			p.load(score(name, kind))
		}
		return nil
	}
	err := yield(byText)
	for _, s := range c.loaded { // Redis shows them between the scores
		switch {
		case slices.Contains(c.yields[:], s.source):
		case s.source == scoreProperty:
			p.load(score(s.as, combined))
		default:
			p.load(c.columnOf(s.source, forLoad).as(s.as))
		}
	}
	return p, cmp.Or(err, yield(byVector), yield(combined), p.complete())
}

func (c *hybridCall) rankText(l *loader) (hits []index.Hit) {
	best := &searchCall{request: c.request, count: c.candidates}
	best.withoutCount = true
	l.search.RankFilters()
	found, _ := best.page(l, nil)
	for i, r := range found {
		hits = c.credit(l, hits, r.Hit, byText, i+1)
	}
	l.run.finish("Sorter", len(found))
	return hits
}

func (c *hybridCall) rankVectors(l *loader, hits []index.Hit) []index.Hit {
	l.search.DropScores()
	rank := 0
	for h := range l.search.Hits() {
		if h.Distance <= c.radius {
			rank++
			h.Score = similarity(c.nearest.Field.Space.Metric, h.Distance)
			hits = c.credit(l, hits, h, byVector, rank)
		}
	}
	l.run.finish("Vector Normalizer", rank)
	return hits
}

// similarity returns the score that Redis 8.4 gives a distance. For IP, that score grows with the distance.
func similarity(m vector.Metric, distance float64) float64 {
	switch m {
	case vector.L2:
		return 1 / (1 + distance)
	case vector.IP:
		return (1 + distance) / 2
	}
	return (2 - distance) / 2
}

// credit adds the share of one ranking to the combined score of a hit, and appends the hit if it is new.
func (c *hybridCall) credit(l *loader, hits []index.Hit, h index.Hit, kind scoreKind, rank int) []index.Hit {
	const creditCost, creditBytes = 10, 400 // with the sorting
	l.env.Meter.AddCost(creditCost)
	scores := c.scores[h.Doc]
	if scores == nil {
		l.env.Charge(creditBytes)
		scores = new([scoreKinds]aggregate.Value)
		c.scores[h.Doc], hits = scores, append(hits, h)
	}
	share := 1 / (c.constant + float64(rank))
	if c.linear {
		share = float64(c.weights[kind] * h.Score)
	}
	scores[kind] = aggregate.NewNumber(h.Score)
	scores[combined] = aggregate.NewNumber(scores[combined].Number + share)
	return hits
}

// ordered returns the hits by their combined scores.
func (c *hybridCall) ordered(hits []index.Hit) iter.Seq[index.Hit] {
	return func(yield func(index.Hit) bool) {
		for i, h := range hits {
			hits[i].Score = c.scores[h.Doc][combined].Number
		}
		slices.SortFunc(hits, func(a, b index.Hit) int {
			return cmp.Or(cmp.Compare(b.Score, a.Score), cmp.Compare(a.Doc, b.Doc))
		})
		slices.Values(hits)(yield)
	}
}

// exhausted wraps a filter so that it consumes all rows even if later stages stop early, which keeps the total correct.
type exhausted struct{ aggregate.Stage }

func exhaustLastStage(p *plan) error {
	last := &p.stages[len(p.stages)-1]
	*last = exhausted{*last}
	return nil
}

// Run implements aggregate.Stage.
func (x exhausted) Run(e *aggregate.Env, rows iter.Seq[aggregate.Row]) iter.Seq[aggregate.Row] {
	return func(yield func(aggregate.Row) bool) {
		wanted := true
		for row := range x.Stage.Run(e, rows) {
			wanted = wanted && yield(row)
		}
	}
}
