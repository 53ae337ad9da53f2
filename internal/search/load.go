package search

import (
	"bytes"
	"slices"
	"strings"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/query"
	"redoubt/internal/search/schema"
)

// The properties that no field has.
const keyProperty, scoreProperty = "__key", "__score"

// A column is a property of the results, and the way to get its value.
type column struct {
	name string
	get  func(l *loader) aggregate.Value

	field *schema.Field // nil unless the value is that of a field of the schema
	use   use
}

// as returns the column under another name.
func (c column) as(name string) column {
	c.name = name
	return c
}

// loader reads the values of one hit after the other. It opens a document only if a value needs it.
type loader struct {
	*request
	reading  index.Reading // nil unless the reply goes straight to a client
	run      *profiledRun  // nil outside of FT.PROFILE
	parsed   *query.Query
	search   *index.Search
	env      *aggregate.Env
	hit      index.Hit
	document *index.Document

	knownValues int                                 // see fieldLoader.known
	sortKeyOf   func(aggregate.Row) aggregate.Value // nil unless an aggregation has WITHSORTKEYS
}

// costBatch is small, since the last batch of a call is not charged.
const costBatch = 64

func (q *request) newLoader(db index.Database, parsed *query.Query) *loader {
	db.SetTimeout(q.timeout)
	reading, _ := db.(index.Reading)
	run := beginRun(db)
	s := q.index.Search(parsed, q.scorer.Stretched(q.stretch))
	env := &aggregate.Env{Meter: db, Memory: s.Memory(), Rand: db.Rand, ZeroDivisorGivesNaN: !q.isCurrent()}
	env.NamesLimits = db.Version() >= gate.NamedLimits
	if q.isCurrent() {
		env.CostBatch = costBatch
	}
	return run.watch(&loader{
		request: q,
		reading: reading,
		parsed:  parsed,
		search:  s,
		env:     env,
	})
}

func (l *loader) moveTo(h index.Hit) {
	l.hit = h
	l.document = nil
}

// forgetDocument releases the current document before waiting for the client. The document may be large, and its memory
// is not counted.
func (l *loader) forgetDocument() { l.document = nil }

func (l *loader) open() *index.Document {
	if l.document == nil {
		l.document = l.search.Document(l.hit.Doc)
	}
	return l.document
}

// row returns the properties of the current hit. With whole set, all of the document follows the columns. The caller
// has to count the memory of a row that it keeps.
func (l *loader) row(columns []column, whole bool) aggregate.Row {
	return l.refill(nil, columns, whole)
}

// refill is like the row method, but reuses the memory of an earlier row, which may be nil.
func (l *loader) refill(row aggregate.Row, columns []column, whole bool) aggregate.Row {
	row = slices.Grow(row[:0], len(columns))
	charged := int64(0)
	for i := range columns {
		row = row[:len(row)+1]
		last := &row[len(row)-1]
		last.Name = columns[i].name
		last.Value = columns[i].get(l)
		if last.Value.Kind == aggregate.Missing {
			row = row[:len(row)-1]
		} else {
			charged += l.charge(last)
		}
	}
	if whole {
		row = l.appendDocument(row)
	}
	l.env.Charge(-charged)
	return row
}

// appendDocument appends all of the current document, except for names that the row has.
func (l *loader) appendDocument(row aggregate.Row) aggregate.Row {
	named, charged := row, int64(0)
	add := func(name string, v aggregate.Value) {
		row = append(row, aggregate.Property{Name: name, Value: v})
		charged += l.charge(&row[len(row)-1])
	}
	if l.index.JSON {
		add("$", l.fromJSON([][]byte{l.open().JSON}, false))
	} else {
		l.open().Hash.All(func(field, value []byte) bool {
			l.env.Meter.AddCost(int64(len(named)) / 16)
			if named.Get(string(field)).Kind == aggregate.Missing {
				add(string(field), aggregate.NewString(string(value)))
			}
			return true
		})
	}
	l.env.Charge(-charged)
	return row
}

// charge counts the work and the memory of a loaded property, and returns that memory.
func (l *loader) charge(p *aggregate.Property) int64 {
	size := p.Value.Bytes()
	l.env.Charge(size)
	l.env.Meter.AddByteCost(size + int64(len(p.Name)))
	return size
}

// distanceColumns returns the distances that a query names.
func distanceColumns(q *query.Query) (columns []column) {
	if q.Nearest != nil {
		columns = append(columns, column{
			name: q.Nearest.As, get: func(l *loader) aggregate.Value { return aggregate.NewNumber(l.hit.Distance) },
		})
	}
	for _, w := range q.Yields {
		var inBranch func(doc uint64) bool
		columns = append(columns, column{name: w.As, get: func(l *loader) aggregate.Value {
			if inBranch == nil && l.isCurrent() {
				inBranch = l.search.BranchTest(w)
			}
			if inBranch != nil && !inBranch(l.hit.Doc) {
				return aggregate.Value{}
			}
			if distance, ok := l.search.Distance(l.hit.Doc, &w.Target); ok && distance <= w.Radius {
				return aggregate.NewNumber(distance)
			}
			return aggregate.Value{}
		}})
	}
	return columns
}

func findColumn(columns []column, name string) int {
	return slices.IndexFunc(columns, func(c column) bool { return c.name == name })
}

// A use says what a value is loaded for.
type use uint8

const (
	forReply   use = iota // as the document has it
	forLoad               // a numeric field is a number
	forSorting            // a field with SORTABLE also has its case folded, or is the first element of its array
)

// columnOf returns the column for the name of a field, or for any other field of a hash or path in a document.
func (q *request) columnOf(name string, u use) column {
	if name == keyProperty {
		return column{
			name: name,
			get:  func(l *loader) aggregate.Value { return aggregate.NewString(string(l.search.Key(l.hit.Doc))) },
		}
	}
	if f := q.index.Field(name); f != nil {
		return column{name: name, get: (&fieldLoader{Field: f, use: u}).get, field: f, use: u}
	}
	place, err := q.index.PlaceOf(name)
	if err != nil || q.index.JSON && !strings.HasPrefix(name, "$") {
		return column{name: name, get: func(*loader) aggregate.Value { return aggregate.Value{} }}
	}
	return column{name: name, get: func(l *loader) aggregate.Value { return l.value(l.open().At(&place), u) }}
}

// value returns the value of a result of Document.At.
func (l *loader) value(raw [][]byte, u use) aggregate.Value {
	switch {
	case raw == nil:
		return aggregate.Value{}
	case l.index.JSON:
		return l.fromJSON(raw, u == forReply)
	default:
		return aggregate.NewString(string(raw[0]))
	}
}

// showsAllMatches reports whether replies have an array of all matches of a path.
func (q *request) showsAllMatches() bool {
	return q.index.JSON && (q.Dialect >= 3 || q.format == expandedFormat)
}

// fromJSON returns the first match of a path. If replies show all matches, an array counts as its first element. With
// allDigits, they show a number as the document has it.
func (l *loader) fromJSON(matches [][]byte, allDigits bool) (v aggregate.Value) {
	first := matches[0]
	if l.showsAllMatches() && l.isCurrent() {
		first = index.FirstElement(first)
	}
	switch jsonpath.TypeOf(first) {
	case jsonpath.Null:
		v.Kind = aggregate.Null
	case jsonpath.Boolean:
		v.Kind = aggregate.Number
		if first[0] == 't' {
			v.Number = 1
		}
	case jsonpath.Integer, jsonpath.Float:
		n, _ := args.ParseFloat(string(first))
		v = aggregate.NewNumber(n)
		if allDigits {
			v.Shown = strings.TrimSuffix(string(first), ".0")
		}
	case jsonpath.String:
		v = aggregate.NewString(string(jsonpath.Unquote(first)))
	default:
		v = aggregate.NewString(string(first))
	}
	if l.showsAllMatches() {
		size := int64(0)
		for _, m := range matches {
			size += int64(len(m)) // the matches of a path may contain each other
		}
		l.env.Charge(size)
		v.Shown = "[" + string(bytes.Join(matches, []byte(","))) + "]"
		l.env.Charge(-size)
	}
	return v
}

// selection is an entry of RETURN or LOAD.
type selection struct{ source, as string }

// parseSelections parses a counted list of names, each of which may have AS and another name. trim is removed from the
// front of each.
func parseSelections(r *args.Reader, trim string) (all []selection) {
	all = []selection{}
	r.Sublist(func(list *args.Reader) {
		s := selection{source: strings.TrimPrefix(list.Next(), trim)}
		s.as = s.source
		if list.Take("AS") {
			s.as = list.Next()
		}
		all = append(all, s)
		if len(all) > PropertiesMax {
			list.Fail(errProperties)
		}
	})
	return all
}

// appendLoaded parses the list of a LOAD.
func appendLoaded(loaded []selection, r *args.Reader) []selection {
	loaded = append(loaded, parseSelections(r, "@")...)
	if len(loaded) > PropertiesMax {
		r.Fail(errProperties)
	}
	return loaded
}

var errProperties = args.Errorf("ERR a call may name up to %d properties", PropertiesMax)
