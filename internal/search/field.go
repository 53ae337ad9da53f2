package search

import (
	"math"
	"strconv"
	"strings"

	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// A fieldLoader gets the values of a field of the schema, from the index if that has them.
type fieldLoader struct {
	*schema.Field
	use use

	// known caches the first values seen, keyed by source. Grouping fields have few distinct values, so each is built
	// only once.
	known map[string]*aggregate.Value
	loads int
}

const (
	knownMax      = 1024 // of all fields of a call
	knownBytesMax = 256  // of one source
	knownFrom     = 16   // loads, so that short results do without the map
)

func (f *fieldLoader) get(l *loader) aggregate.Value {
	if f.Type != schema.Numeric || f.use == forReply || l.showsAllMatches() && !l.isCurrent() {
		return f.load(l)
	}
	n, ok := l.search.Number(l.hit.Doc, f.Field)
	if !ok {
		return f.load(l)
	}
	v := aggregate.NewNumber(n)
	if l.showsAllMatches() {
		v.Shown = f.load(l).Shown
	}
	return v
}

func (f *fieldLoader) load(l *loader) aggregate.Value {
	var raw [][]byte
	copied := false
	if l.isCurrent() {
		raw, copied = l.search.Source(l.hit.Doc, f.Field)
	}
	if !copied {
		return f.convert(l, l.open().At(&f.Place))
	}
	f.loads++
	if len(raw) != 1 || len(raw[0]) > knownBytesMax || f.loads < knownFrom {
		return f.convert(l, raw)
	}
	if v := f.known[string(raw[0])]; v != nil {
		return *v
	}
	v := f.convert(l, raw)
	if l.knownValues < knownMax {
		if f.known == nil {
			f.known = map[string]*aggregate.Value{}
		}
		l.knownValues++
		l.env.Charge(v.Bytes() + int64(len(raw[0])))
		f.known[string(raw[0])] = new(v)
	}
	return v
}

// convert returns the value of a source.
func (f *fieldLoader) convert(l *loader, raw [][]byte) aggregate.Value {
	sorts := f.use == forSorting
	if raw != nil && sorts && f.Sortable && l.index.JSON && !l.showsAllMatches() && l.isCurrent() {
		raw = [][]byte{index.FirstElement(raw[0])}
	}
	v := l.value(raw, f.use)
	switch {
	case v.Kind != aggregate.String || f.use == forReply:
	case f.Type == schema.Numeric:
		if n, ok := args.ParseFloat(v.Text); ok {
			return aggregate.NewNumber(n)
		}
	case !sorts || !l.index.SortsFolded(f.Field):
	case l.isCurrent():
		var room [64]byte
		l.env.Meter.AddCost(int64(len(v.Text)) / 16)
		if folded := text.AppendFolded(room[:0], raw[0]); string(folded) != v.Text {
			v.Text = string(folded)
		}
	default:
		v.Text = text.Lower(v.Text)
	}
	return v
}

// returnedColumn returns the column for a RETURN entry. Numeric hash fields are returned in their shortest form, unless
// that might lose digits or require an exponent.
func (q *request) returnedColumn(s selection) column {
	c := q.columnOf(s.source, forReply).as(s.as)
	if c.field == nil || c.field.Type != schema.Numeric || q.index.JSON || !q.isCurrent() {
		return c
	}
	stored := c.get
	c.get = func(l *loader) aggregate.Value {
		v := stored(l)
		const exactDigits = 15
		digits := len(strings.Trim(v.Text, "+-0."))
		n, ok := args.ParseFloat(v.Text)
		if ok && (digits == 0 || digits <= exactDigits && 1e-4 <= math.Abs(n) && math.Abs(n) < 1<<53) {
			v.Text = strconv.FormatFloat(n, 'f', -1, 64)
		}
		return v
	}
	return c
}
