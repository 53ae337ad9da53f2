package search

import (
	"iter"
	"math"
	"slices"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
)

// aggregateCall is a call of FT.AGGREGATE.
type aggregateCall struct {
	request
	loaded             []selection
	loadAll, addScores bool
	withSortKeys       bool
	withCursor         bool
	cursor             CursorOptions
	steps              []step
	window             *aggregate.Window // the last SORTBY after the last GROUPBY, unless it has a LIMIT
	grouped            bool
}

// A step adds a stage to a plan. Steps are resolved when all arguments have been read, since PARAMS may come last.
type step func(p *plan) error

// Aggregate executes FT.AGGREGATE. The arguments begin with the query.
func Aggregate(db index.Database, x *index.Index, arguments []string) (resp.Reply, error) {
	r := args.NewReader(arguments)
	c := parseAggregate(x, db.Version(), r)
	c.checkFormat(db, r)
	parsed, err := c.parseQuery(r)
	if err != nil {
		return resp.Reply{}, err
	}
	p, err := c.plan(parsed)
	if err != nil {
		return resp.Reply{}, err
	}
	c.cursor.countsPage = !c.withCount && !c.grouped && p.order == nil
	return c.reply(func() (*loader, iter.Seq[aggregate.Row]) {
		l := c.newLoader(db, parsed)
		if !c.addScores {
			l.search.DropScores()
		}
		if c.withSortKeys {
			l.sortKeyOf = p.sortKeyOf
		}
		return l, p.rows(l)
	})
}

func parseAggregate(x *index.Index, version uint32, r *args.Reader) *aggregateCall {
	c := &aggregateCall{request: newRequest(x, version, r)}
	for r.Len() > 0 {
		c.parseOption(r)
		c.limitSteps(r)
	}
	return c
}

func (c *aggregateCall) limitSteps(r *args.Reader) {
	if len(c.steps) > StagesMax {
		r.Fail(args.Errorf("ERR an aggregation may have up to %d steps", StagesMax))
	}
}

func (c *aggregateCall) parseOption(r *args.Reader) {
	switch option := r.Option(); option {
	case "LOAD":
		if c.grouped {
			r.Fail(args.Error("LOAD cannot be applied after projectors or reducers"))
		} else if r.Take("*") {
			c.loadAll = true
		} else {
			c.loaded = appendLoaded(c.loaded, r)
		}
	case "APPLY":
		expression := r.Next()
		as := expression
		if r.Take("AS") {
			as = r.Next()
		}
		c.steps = append(c.steps, func(p *plan) error { return p.apply(expression, as) })
	case "FILTER":
		expression := r.Next()
		c.steps = append(c.steps, func(p *plan) error { return p.filter(expression) })
	case "GROUPBY":
		c.parseGroup(r)
	case "SORTBY":
		c.parseSort(r)
	case "LIMIT": // it belongs to the last SORTBY, even if other steps lie between them
		if c.window == nil {
			c.addWindow(math.MaxInt64)
		}
		c.window.Offset, c.window.Count = parseLimit(r, math.MaxInt64)
		if c.window.Keys != nil {
			c.window = nil
		}
	case "WITHSORTKEYS":
		c.withSortKeys = true
		if !c.isCurrent() {
			c.request.parseOption(option, r)
		}
	case "ADDSCORES":
		c.addScores = true
	case "WITHCURSOR":
		c.withCursor = true
	case "COUNT":
		c.cursor.Count = c.cursorOption(r)
	case "MAXIDLE":
		c.cursor.MaxIdle = c.cursorOption(r)
	default:
		c.request.parseOption(option, r)
	}
}

func (c *aggregateCall) addWindow(count int64) {
	w := &aggregate.Window{Count: count}
	c.window, c.steps = w, append(c.steps, func(p *plan) error { return p.sort(w) })
}

func (c *aggregateCall) parseSort(r *args.Reader) {
	var keys []aggregate.SortKey
	r.Sublist(func(list *args.Reader) {
		name, marked := strings.CutPrefix(list.Next(), "@")
		if !marked {
			list.Fail(args.Errorf("MISSING ASC or DESC after sort field (%s)", name))
		}
		keys = append(keys, aggregate.SortKey{Property: name, Descending: !list.Take("ASC") && list.Take("DESC")})
	})
	if len(keys) > PropertiesMax {
		r.Fail(errProperties)
	}
	// A LIMIT that comes first belongs to this SORTBY, too.
	limited := c.window != nil && c.window.Keys == nil
	if !limited {
		c.addWindow(defaultCount)
	}
	c.window.Keys = keys
	if r.Take("MAX") {
		switch most := r.Int(0, math.MaxInt32); {
		case c.isCurrent() && c.window.Count == 0: // LIMIT 0 0 asks only for the count
		case most > 0:
			c.window.Count = most
		case c.isCurrent():
			c.window.Count = defaultCount
		}
	}
	if limited {
		c.window = nil
	}
}

func (c *aggregateCall) parseGroup(r *args.Reader) {
	g := &aggregate.Group{}
	for _, name := range r.List() {
		property, marked := strings.CutPrefix(name, "@")
		if !marked {
			r.Fail(args.Errorf("Bad arguments for GROUPBY: Unknown property `%s`. Did you mean `@%s`?", name, name))
		}
		g.Properties = append(g.Properties, property)
	}
	for len(g.Reducers) <= PropertiesMax && r.Take("REDUCE") {
		g.Reducers = append(g.Reducers, aggregate.ParseReducer(r))
	}
	if len(g.Properties)+len(g.Reducers) > PropertiesMax {
		r.Fail(errProperties)
	}
	c.grouped = true
	c.window = nil
	c.steps = append(c.steps, func(p *plan) error { return p.group(g) })
}

// A plan has the columns that an aggregation loads, and the stages that their rows pass through.
type plan struct {
	*aggregateCall
	columns []column
	stages  []aggregate.Stage
	known   map[string]bool     // the properties of the rows after the last stage
	open    bool                // those rows are still documents, so more can be loaded
	order   []aggregate.SortKey // of those rows
}

func (c *aggregateCall) plan(q *query.Query) (*plan, error) {
	p := &plan{aggregateCall: c, known: map[string]bool{}, open: true}
	for _, distance := range distanceColumns(q) {
		p.load(distance)
	}
	if c.addScores {
		p.load(column{
			name: scoreProperty, get: func(l *loader) aggregate.Value { return aggregate.NewNumber(l.hit.Score) },
		})
	}
	return p, p.complete()
}

// complete adds the columns of LOAD and the steps.
func (p *plan) complete() error {
	for _, s := range p.loaded {
		if i := findColumn(p.columns, s.source); i >= 0 && p.index.Field(s.source) == nil {
			p.load(p.columns[i].as(s.as))
		} else {
			p.load(p.columnOf(s.source, forLoad).as(s.as))
		}
	}
	for _, add := range p.steps {
		if err := add(p); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) load(c column) {
	if !p.known[c.name] {
		p.known[c.name], p.columns = true, append(p.columns, c)
	}
}

// Redis words the unknown-property error differently for each kind of step.
const (
	unknownInExpression = "Property `%s` not loaded nor in pipeline"
	unknownInSort       = "Property `%s` not loaded nor in schema"
	unknownInGroup      = "No such property `%s`"
)

// need ensures that the rows have the given properties. Schema fields are loaded on first use.
func (p *plan) need(unknown string, properties ...string) error {
	for _, name := range properties {
		switch isField := p.index.Field(name) != nil; {
		case p.known[name]:
		case p.open && isField && !p.loadAll:
			p.load(p.columnOf(name, forSorting))
		case p.open && (isField || p.loadAll || name == keyProperty):
			p.load(p.columnOf(name, forLoad))
		default:
			return args.Errorf(unknown, name)
		}
	}
	if len(p.known) > PropertiesMax {
		return errProperties
	}
	return nil
}

func (p *plan) expression(text string) (aggregate.Expression, error) {
	x, properties, err := aggregate.ParseExpression(text, p.Params)
	if err != nil {
		return nil, err
	}
	return x, p.need(unknownInExpression, properties...)
}

func (p *plan) apply(text, as string) error {
	x, err := p.expression(text)
	p.known[as], p.stages = true, append(p.stages, &aggregate.Apply{Expression: x, As: as})
	return err
}

func (p *plan) filter(text string) error {
	x, err := p.expression(text)
	p.stages = append(p.stages, &aggregate.Filter{Expression: x})
	return err
}

func (p *plan) sort(w *aggregate.Window) error {
	w.CountsAll = w.Keys == nil && p.withCount && p.isCurrent()
	p.stages = append(p.stages, w)
	if w.Keys != nil {
		p.order = w.Keys
	}
	for _, key := range w.Keys {
		if err := p.need(unknownInSort, key.Property); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) sortKeyOf(row aggregate.Row) aggregate.Value {
	if p.order == nil {
		return aggregate.Value{}
	}
	return row.Get(p.order[0].Property)
}

func (p *plan) group(g *aggregate.Group) error {
	used := slices.Clone(g.Properties)
	made := slices.Clone(g.Properties)
	for _, r := range g.Reducers {
		used = append(used, r.Properties...)
		made = append(made, r.As)
	}
	if err := p.need(unknownInGroup, used...); err != nil {
		return err
	}
	p.known = map[string]bool{}
	p.open = false
	p.order = nil
	p.stages = append(p.stages, g)
	for _, name := range made {
		if p.known[name] {
			return args.Errorf("Property `%s` specified more than once", name)
		}
		p.known[name] = true
	}
	return nil
}

// rows returns the rows that leave the last stage.
func (p *plan) rows(l *loader) iter.Seq[aggregate.Row] {
	stages := p.stages
	hits := func(yield func(index.Hit) bool) { l.search.Hits()(yield) }
	if w := p.firstWindow(); w != nil {
		stages = stages[1:]
		hits = measure(l.run, stageName(w), func(yield func(index.Hit) bool) { p.selectHits(l, w, yield) })
	}
	return p.rowsOf(l, hits, stages)
}

// rowsOf loads the rows of hits, and passes them through stages.
func (p *plan) rowsOf(l *loader, hits iter.Seq[index.Hit], stages []aggregate.Stage) iter.Seq[aggregate.Row] {
	reuses := aggregate.KeepNoRows(stages)
	rows := func(yield func(aggregate.Row) bool) {
		var spare aggregate.Row
		if reuses {
			spare = make(aggregate.Row, 0, len(p.columns)+len(stages)) // each stage may add a property
		}
		for h := range hits {
			l.env.AddCost(1 + int64(len(p.columns)+len(p.stages))/4)
			l.moveTo(h)
			if !yield(l.refill(spare, p.columns, p.loadAll)) {
				return
			}
		}
	}
	rows = measure(l.run, "Loader", rows)
	for _, stage := range stages {
		rows = measure(l.run, stageName(stage), stage.Run(l.env, rows))
	}
	return rows
}
