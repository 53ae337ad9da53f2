package search

import (
	"cmp"
	"slices"
	"strings"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/top"
)

// searchCall is a call of FT.SEARCH.
type searchCall struct {
	request
	returned                                          []selection // nil: the whole document
	loaded                                            []selection // precede the whole document
	sortBy                                            string
	sorted, descending                                bool
	offset, count                                     int64
	noContent, withScores, withPayloads, withSortKeys bool
	highlighter                                       *highlighter // or nil
}

// Search executes FT.SEARCH. The arguments begin with the query.
func Search(db index.Database, x *index.Index, arguments []string) (resp.Reply, error) {
	r := args.NewReader(arguments)
	c := parseSearch(x, db.Version(), r)
	c.checkFormat(db, r)
	parsed, err := c.parseQuery(r)
	if err != nil {
		return resp.Reply{}, err
	}
	key, err := c.sortColumn(parsed)
	if err != nil {
		return resp.Reply{}, err
	}
	if err := c.highlighter.prepare(db, c, parsed); err != nil {
		return resp.Reply{}, err
	}
	l := c.newLoader(db, parsed)
	if c.withScores {
		l.search.RankFilters()
	} else if c.sorted || c.count == 0 || !l.search.Ranked() {
		l.search.DropScores()
	}
	found, total := c.page(l, key)
	l.run.finish("Sorter", len(found))
	reply := c.reply(l, found, total)
	l.run.finish("Loader", len(found))
	return reply, nil
}

func parseSearch(x *index.Index, version uint32, r *args.Reader) *searchCall {
	c := &searchCall{request: newRequest(x, version, r), count: defaultCount}
	for r.Len() > 0 {
		c.parseOption(r)
	}
	return c
}

func (c *searchCall) parseOption(r *args.Reader) {
	switch option := r.Option(); option {
	case "NOCONTENT":
		c.noContent = true
	case "WITHSCORES":
		c.withScores = true
	case "WITHPAYLOADS":
		c.withPayloads = true
	case "WITHSORTKEYS":
		c.withSortKeys = true
	case "RETURN":
		c.returned = parseSelections(r, "")
		c.noContent = c.noContent || len(c.returned) == 0
	case "LOAD":
		if !c.isCurrent() {
			c.request.parseOption(option, r)
		} else if !r.Take("*") {
			c.loaded = appendLoaded(c.loaded, r)
		}
	case "HIGHLIGHT", "SUMMARIZE":
		c.parseStyle(option, r)
	case "LIMIT":
		c.offset, c.count = parseLimit(r, ResultsMax)
	case "SORTBY":
		if c.sorted {
			r.Fail(args.Error("Multiple SORTBY steps are not allowed"))
		}
		c.sorted, c.sortBy = true, strings.TrimPrefix(r.Next(), "@")
		c.descending = !r.Take("ASC") && r.Take("DESC")
		if c.isCurrent() && r.Take("MAX") {
			r.Fail(args.Error("SORTBY MAX is not supported by FT.SEARCH"))
		}
	case "FILTER":
		f := c.field(r, r.Next(), schema.Numeric)
		low, lowErr := query.ParseBound(r.Next())
		high, highErr := query.ParseBound(r.Next())
		r.Fail(cmp.Or(lowErr, highErr))
		c.filters = append(c.filters, &query.Range{Field: f, Min: low, Max: high})
	case "GEOFILTER":
		circle, err := query.ParseCircle(c.field(r, r.Next(), schema.Geo), r.Next(), r.Next(), r.Next(), r.Next())
		r.Fail(err)
		c.filters = append(c.filters, circle)
	default:
		c.request.parseOption(option, r)
	}
}

// sortColumn returns the column of SORTBY, or nil.
func (c *searchCall) sortColumn(q *query.Query) (*column, error) {
	if !c.sorted {
		return nil, nil
	}
	distances := distanceColumns(q)
	if i := findColumn(distances, c.sortBy); i >= 0 {
		return &distances[i], nil
	}
	name := c.sortBy
	if i := slices.IndexFunc(c.returned, func(s selection) bool { return s.as == name }); i >= 0 &&
		c.index.Field(name) == nil {
		name = c.returned[i].source
	} else if c.index.Field(name) == nil && name != keyProperty {
		return nil, args.Errorf(unknownInSort, name)
	}
	return new(c.columnOf(name, forSorting)), nil
}

// result is a hit together with its sort key.
type result struct {
	index.Hit
	key    *aggregate.Value // may be nil, unless the reply shows it
	number int64            // in the order of the hits
}

// resultBytes returns the memory that is counted for a result without a key.
func (q *request) resultBytes() int64 {
	if !q.isCurrent() {
		return aggregate.Value{}.Bytes()
	}
	return 2 * index.HitBytes
}

// isCurrent reports whether the cluster has reached gate.SearchLanguage.
func (q *request) isCurrent() bool { return q.Version >= gate.SearchLanguage }

// omitsCount reports whether the call can skip counting all hits.
func (q *request) omitsCount() bool {
	return q.isCurrent() && q.withoutCount
}

// page returns the results within LIMIT, and the total for the reply. key is the column of SORTBY, or nil.
func (c *searchCall) page(l *loader, key *column) (found []result, total int64) {
	if key != nil && c.count > 0 {
		found, total = c.findSorted(l, *key)
	} else {
		found, total = c.find(l)
		found = found[min(c.offset, int64(len(found))):]
	}
	if c.omitsCount() && c.count > 0 {
		total = int64(len(found))
	}
	return found, total
}

// find returns the results up to the end of LIMIT by their scores, and the number of all hits.
func (c *searchCall) find(l *loader) (found []result, total int64) {
	wanted, ranked := c.offset+c.count, l.search.Ranked()
	if wanted > 0 && l.search.CanSkip() {
		hits, all := l.search.Best(wanted, !c.omitsCount())
		for _, h := range hits {
			l.env.Charge(l.resultBytes())
			found = append(found, result{Hit: h})
		}
		return found, all
	}
	first := top.NewFirst(wanted, func(a, b result) int {
		if ranked && a.Score != b.Score {
			return cmp.Compare(b.Score, a.Score)
		}
		return cmp.Compare(a.number, b.number)
	})
	count, counted := uint64(0), true // page replaces a total that is not needed
	if !c.omitsCount() || wanted == 0 {
		count, counted = l.search.Count()
	}
	if counted && wanted == 0 && c.isCurrent() { // even the first hit may take long
		return nil, int64(count)
	}
	stopsEarly := counted && (wanted == 0 || !ranked)
	for h := range l.search.Hits() {
		if total >= wanted && stopsEarly {
			return first.Sorted(), int64(count)
		}
		r := result{Hit: h, number: total}
		total++
		if total > wanted && (wanted == 0 || !ranked) {
			continue
		}
		l.env.Meter.AddCost(aggregate.SortCost(aggregate.Value{}, min(total, wanted)))
		l.env.Charge(l.resultBytes())
		if _, full := first.Offer(r); full {
			l.env.Charge(-l.resultBytes())
		}
	}
	return first.Sorted(), total
}

// columns returns what each result shows before the whole document, or instead of it.
func (c *searchCall) columns(q *query.Query) (columns []column) {
	distances := distanceColumns(q)
	if c.returned == nil {
		columns = distances
		if c.sorted && c.index.Field(c.sortBy) != nil { // Redis shows the sort key first
			columns = append(columns, c.columnOf(c.sortBy, forReply))
		}
		for _, s := range c.loaded {
			if findColumn(columns, s.as) < 0 {
				columns = append(columns, c.returnedColumn(s))
			}
		}
		return columns
	}
	var fields []column
	seen := map[string]bool{}
	places := map[string]int{} // among the distances
	for _, s := range c.returned {
		switch i := findColumn(distances, s.source); {
		case seen[s.as]:
		case i >= 0:
			columns = append(columns, distances[i].as(s.as))
			places[s.as] = i
		default:
			fields = append(fields, c.returnedColumn(s))
		}
		seen[s.as] = true
	}
	if c.isCurrent() { // Redis shows distances in the order of the query, that of KNN first
		slices.SortStableFunc(columns, func(a, b column) int { return cmp.Compare(places[a.name], places[b.name]) })
	}
	return append(columns, fields...)
}

// sortKeyReply returns the sort key of a result.
func (c *searchCall) sortKeyReply(key *aggregate.Value) resp.Reply {
	if key == nil {
		return resp.Nil
	}
	// When Redis loads the whole hash anyway, it reads a non-SORTABLE field from there, which yields a string.
	f := c.index.Field(c.sortBy)
	isText := f != nil && !f.Sortable && c.returned == nil && !c.noContent && !c.index.JSON
	if isText && key.Kind == aggregate.Number {
		return markedKey(aggregate.NewString(key.String()))
	}
	return markedKey(*key)
}
