package aggregate

import (
	"math"
	"slices"
	"strings"

	"redoubt/internal/search/args"
	"redoubt/internal/search/text"
)

// An accumulator reduces the rows of one group.
type accumulator interface {
	// add takes the value of the reducer's property, and the row that has it.
	add(e *Env, v *Value, row Row)
	result() Value
}

// Reducer is one REDUCE of a GROUPBY.
type Reducer struct {
	As         string
	Properties []string // the inputs; the first is the property being reduced
	start      func() accumulator
}

// sampleMax is the largest size of RANDOM_SAMPLE, as in Redis.
const sampleMax = 1000

// ParseReducer parses what follows REDUCE.
func ParseReducer(r *args.Reader) *Reducer {
	name := r.Option()
	arguments := r.List()
	red := &Reducer{
		As: text.Lower("__generated_alias" + name + strings.ReplaceAll(strings.Join(arguments, ","), "@", "")),
	}
	if r.Take("AS") {
		red.As = r.Next()
	}
	list := args.NewReader(arguments).Of(name)
	red.parse(name, list)
	if list.Len() > 0 {
		list.Bad("Unknown argument")
	}
	r.Fail(list.Err())
	return red
}

func (red *Reducer) parse(name string, r *args.Reader) {
	property := func() string {
		red.Properties = append(red.Properties, strings.TrimPrefix(r.Next(), "@"))
		return red.Properties[len(red.Properties)-1]
	}
	if name == "COUNT" {
		red.start = func() accumulator { return new(counter) }
		return
	}
	property()
	switch name {
	case "SUM", "AVG", "MIN", "MAX", "STDDEV":
		red.start = func() accumulator { return &moments{wanted: name, least: math.Inf(1), greatest: math.Inf(-1)} }
	case "COUNT_DISTINCT", "COUNT_DISTINCTISH", "TOLIST":
		red.start = func() accumulator { return &distinct{lists: name == "TOLIST"} }
	case "QUANTILE":
		q := r.Float()
		if q < 0 || q > 1 {
			r.Fail(args.Error("Percentage must be between 0.0 and 1.0"))
		}
		if r.Len() > 0 {
			r.Int(1, math.MaxInt64) // the resolution of Redis's estimate
		}
		red.start = func() accumulator { return &quantile{q: q} }
	case "RANDOM_SAMPLE":
		size := uint64(r.Int(0, sampleMax))
		red.start = func() accumulator { return &sample{size: size} }
	case "FIRST_VALUE":
		var order firstValue
		order.sorted = r.Take("BY")
		if order.sorted {
			order.by, order.descending = property(), !r.Take("ASC") && r.Take("DESC")
		}
		red.start = func() accumulator { return new(order) }
	default:
		r.Fail(args.Errorf("No such reducer: %s", name))
	}
}

// eachElement calls fn with the elements of a list, or with any other value itself. It omits null.
func eachElement(v *Value, fn func(*Value)) {
	for i := range v.List {
		eachElement(&v.List[i], fn)
	}
	if v.Kind == Number || v.Kind == String {
		fn(v)
	}
}

func eachNumber(v *Value, fn func(float64)) {
	eachElement(v, func(v *Value) {
		if v.Kind == Number {
			fn(v.Number)
		} else if n, ok := v.toNumber(); ok {
			fn(n)
		}
	})
}

type counter float64

func (c *counter) add(*Env, *Value, Row) { *c++ }
func (c *counter) result() Value         { return NewNumber(float64(*c)) }

// moments accumulates single-pass statistics. It computes variance with Welford's algorithm.
type moments struct {
	wanted                                        string
	count, sum, least, greatest, mean, deviations float64
}

func (m *moments) add(_ *Env, v *Value, _ Row) {
	eachNumber(v, func(n float64) {
		m.count++
		m.sum += n
		m.least = min(m.least, n)
		m.greatest = max(m.greatest, n)
		before := n - m.mean
		m.mean += before / m.count
		m.deviations += float64(before * (n - m.mean))
	})
}

func (m *moments) result() Value {
	switch {
	case m.wanted == "MIN":
		return NewNumber(m.least)
	case m.wanted == "MAX":
		return NewNumber(m.greatest)
	case m.wanted == "STDDEV":
		return NewNumber(math.Sqrt(m.deviations / max(m.count-1, 1)))
	case m.wanted == "SUM" && m.count > 0:
		return NewNumber(m.sum)
	}
	return NewNumber(m.sum / m.count)
}

// distinct counts or lists the different values.
type distinct struct {
	lists bool
	seen  map[string]bool
	list  []Value
}

func (d *distinct) add(e *Env, v *Value, _ Row) {
	if d.seen == nil {
		d.seen = map[string]bool{}
	}
	eachElement(v, func(v *Value) {
		e.AddCost(1)
		e.identity = appendIdentity(e.identity[:0], v)
		if !d.seen[string(e.identity)] {
			const entryBytes = 48
			e.Memory.Add(entryBytes + int64(len(e.identity)))
			d.seen[string(e.identity)] = true
			if d.lists {
				d.list = append(d.list, e.keep(*v))
			}
		}
	})
}

func (d *distinct) result() Value {
	if d.lists {
		return Value{Kind: List, List: d.list}
	}
	return NewNumber(float64(len(d.seen)))
}

type quantile struct {
	q       float64
	numbers []float64
}

func (q *quantile) add(e *Env, v *Value, _ Row) {
	eachNumber(v, func(n float64) {
		e.Memory.Add(16)
		e.AddCost(1)
		q.numbers = append(q.numbers, n)
	})
}

func (q *quantile) result() Value {
	if len(q.numbers) == 0 {
		return NewNumber(math.NaN())
	}
	slices.Sort(q.numbers)
	return NewNumber(q.numbers[max(int(math.Ceil(q.q*float64(len(q.numbers))))-1, 0)])
}

// sample draws values without replacement, by reservoir sampling.
type sample struct {
	size, seen uint64
	list       []Value
}

func (s *sample) add(e *Env, v *Value, _ Row) {
	if v.Kind == Missing {
		return
	}
	s.seen++
	if s.seen <= s.size {
		s.list = append(s.list, e.keep(*v))
	} else if i := e.Rand() % s.seen; i < s.size {
		e.replace(&s.list[i], *v)
	}
}

func (s *sample) result() Value { return Value{Kind: List, List: s.list} }

// firstValue holds the value of the first row, or of the row that is first by another property.
type firstValue struct {
	sorted, descending, started bool
	by                          string
	value, key                  Value
}

func (f *firstValue) add(e *Env, v *Value, row Row) {
	var key Value
	if f.sorted {
		key = e.read(e.get(row, f.by))
	}
	if !f.started || Order(key, f.key, f.descending) < 0 {
		f.started = true
		e.replace(&f.value, *v)
		e.replace(&f.key, key)
	}
}

func (f *firstValue) result() Value {
	if f.value.Kind == Missing {
		return null
	}
	return f.value
}
