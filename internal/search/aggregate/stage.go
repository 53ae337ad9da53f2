package aggregate

import (
	"cmp"
	"iter"
	"math/bits"
	"strings"

	"redoubt/internal/datatype"
	"redoubt/internal/search/top"
)

// textBytesPerUnit is how many bytes are compared, parsed or copied for one unit of cost.
const textBytesPerUnit = 32

// Env is the state shared by the stages of one aggregation.
type Env struct {
	Meter  datatype.Meter
	Memory datatype.Counter
	Rand   func() uint64
	// Total counts the rows that have reached the last sort or left the last Group, without those that a Filter has
	// dropped since.
	Total int64
	// ZeroDivisorGivesNaN is set before gate.SearchLanguage.
	ZeroDivisorGivesNaN bool
	// NamesLimits is set from gate.NamedLimits on.
	NamesLimits bool
	// CostBatch is the cost that AddCost accumulates before charging the Meter. A Meter call takes as long as running a
	// step on one row.
	CostBatch int64

	kept, keptMost int64  // bytes that stages hold now, and at most so far
	cost           int64  // not charged yet
	identity       []byte // scratch buffer for appendIdentity
	err            error
	allowsMissing  bool // a missing property is no error, and makes a comparison false
}

// Fail records an error, unless there is one already. All stages then end.
func (e *Env) Fail(err error) { e.err = cmp.Or(e.err, err) }

// Err returns the first error.
func (e *Env) Err() error { return e.err }

// AddCost charges for work.
func (e *Env) AddCost(units int64) {
	e.cost += units
	if e.cost >= e.CostBatch {
		e.Meter.AddCost(e.cost)
		e.cost = 0
	}
}

// Charge counts memory that is taken, or given back if bytes is negative.
func (e *Env) Charge(bytes int64) {
	e.kept += bytes
	if e.kept > e.keptMost {
		e.Memory.Add(e.kept - e.keptMost)
		e.keptMost = e.kept
	}
}

// keep counts a value that outlives its row, and returns the value.
func (e *Env) keep(v Value) Value {
	e.Charge(v.Bytes())
	return v
}

// replace is keep for a value that takes the place of another.
func (e *Env) replace(old *Value, v Value) {
	e.Charge(-old.Bytes())
	*old = e.keep(v)
}

// get returns a property, and charges for the search.
func (e *Env) get(row Row, name string) Value { return *e.find(row, name) }

// find is get without a copy. The caller must not change the value.
func (e *Env) find(row Row, name string) *Value {
	e.AddCost(1 + int64(len(row)*(1+len(name)/textBytesPerUnit))/16)
	return row.find(name)
}

// read charges for one pass over a value, and returns the value.
func (e *Env) read(v Value) Value {
	e.AddCost(readCost(&v))
	return v
}

func readCost(v *Value) int64 {
	if v.Kind == List {
		return 1 + (v.Bytes()-valueBytes)/textBytesPerUnit
	}
	return 1 + int64(len(v.Text)+len(v.Shown))/textBytesPerUnit
}

// A Stage turns rows into other rows.
type Stage interface {
	Run(e *Env, rows iter.Seq[Row]) iter.Seq[Row]
}

// KeepNoRows reports whether stages finish with each input row before requesting the next.
func KeepNoRows(stages []Stage) bool {
	for _, stage := range stages {
		switch stage.(type) {
		case *Group:
			return true
		case *Apply, *Filter:
		default:
			return false
		}
	}
	return false
}

// Apply sets a property of each row.
type Apply struct {
	Expression Expression
	As         string
}

// Run implements Stage.
func (a *Apply) Run(e *Env, rows iter.Seq[Row]) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for row := range rows {
			v := e.read(a.Expression(e, row))
			v.Text = strings.Clone(v.Text) // a part of a string would keep all of it in memory
			e.Charge(v.Bytes())            // many stages may add long values to one row
			e.get(row, a.As)
			row.Set(a.As, v)
			more := e.err == nil && yield(row)
			e.Charge(-v.Bytes())
			if !more {
				return
			}
		}
	}
}

// Filter passes the rows for which an expression is true.
type Filter struct{ Expression Expression }

// Run implements Stage.
func (f *Filter) Run(e *Env, rows iter.Seq[Row]) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for row := range rows {
			passes := e.read(f.Expression(e, row)).isTrue()
			if e.err != nil || passes && !yield(row) {
				return
			}
			if !passes {
				e.Total = max(e.Total-1, 0)
			}
		}
	}
}

// SortKey is a property and its direction.
type SortKey struct {
	Property   string
	Descending bool
}

// Window sorts rows by Keys, if any, and yields Count rows starting at Offset.
type Window struct {
	Keys          []SortKey
	Offset, Count int64
	// CountsAll makes a window without keys read the rows beyond its end, for Env.Total.
	CountsAll bool
}

// Run implements Stage.
func (w *Window) Run(e *Env, rows iter.Seq[Row]) iter.Seq[Row] {
	if w.Keys != nil {
		rows = w.sort(e, rows)
	}
	return Within(e, w, rows)
}

// Within yields the items that fall within w. They must already be sorted in w's order.
func Within[T any](e *Env, w *Window, items iter.Seq[T]) iter.Seq[T] {
	counts := w.CountsAll || w.Count == 0
	end := w.Offset + w.Count
	return func(yield func(T) bool) {
		seen := int64(0)
		for item := range items {
			seen++
			if counts {
				e.Total = max(e.Total, seen)
			}
			if seen > w.Offset && seen <= end && !yield(item) || seen == end && !counts {
				return
			}
		}
	}
}

func (w *Window) sort(e *Env, rows iter.Seq[Row]) iter.Seq[Row] {
	type keyed struct {
		row    Row
		keys   []Value
		number int64
	}
	first := top.NewFirst(w.Offset+w.Count, func(a, b *keyed) int {
		for i, key := range w.Keys {
			if order := Order(a.keys[i], b.keys[i], key.Descending); order != 0 {
				return order
			}
		}
		return OrderOfTie(a.number, b.number, w.Keys[len(w.Keys)-1].Descending)
	})
	size := func(k *keyed) int64 { return k.row.Bytes() + valueBytes*int64(len(k.keys)) }
	return func(yield func(Row) bool) {
		seen := int64(0)
		for row := range rows {
			k := &keyed{row, make([]Value, len(w.Keys)), seen}
			for i, key := range w.Keys {
				k.keys[i] = e.get(row, key.Property)
				e.Meter.AddCost(SortCost(k.keys[i], min(seen, w.Offset+w.Count)))
			}
			seen++
			e.Charge(size(k))
			if dropped, full := first.Offer(k); full {
				e.Charge(-size(dropped))
			}
		}
		e.Total = seen
		for _, k := range first.Sorted() {
			e.Charge(-size(k))
			if e.err != nil || !yield(k.row) {
				return
			}
		}
	}
}

// OrderOfTie compares two rows with equal keys by their numbers. As in Redis, they follow the direction of the last
// key, so that a descending sort has the newest document first.
func OrderOfTie(a, b int64, descending bool) int {
	if descending {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// SortCost returns the cost of finding the place of a value among n others.
func SortCost(v Value, n int64) int64 {
	return 1 + int64(bits.Len64(uint64(n)))*(1+(v.Bytes()-valueBytes)/textBytesPerUnit)/2
}

// Group reduces rows with equal Properties to one row per group. A row with a list value joins one group per element.
type Group struct {
	Properties []string
	Reducers   []*Reducer
}

// grouping is one run of a Group.
type grouping struct {
	*Group
	env      *Env
	byValues map[string]*group
	groups   []*group // in the order of their first rows
	identity []byte
}

type group struct {
	values       []Value
	accumulators []accumulator
}

// Run implements Stage.
func (g *Group) Run(e *Env, rows iter.Seq[Row]) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		run := &grouping{Group: g, env: e, byValues: map[string]*group{}}
		values := make([]*Value, 0, len(g.Properties))
		for row := range rows {
			run.add(row, values)
		}
		e.Total = int64(len(run.groups))
		for _, done := range run.groups {
			row := make(Row, 0, len(g.Properties)+len(g.Reducers))
			for i, name := range g.Properties {
				row = append(row, Property{name, done.values[i]})
			}
			for i, r := range g.Reducers {
				row = append(row, Property{r.As, done.accumulators[i].result()})
			}
			if e.err != nil || !yield(row) {
				return
			}
		}
	}
}

// add adds a row to the groups whose first properties have these values.
func (g *grouping) add(row Row, values []*Value) {
	if len(values) < len(g.Properties) {
		v := g.env.find(row, g.Properties[len(values)])
		if v.Kind <= Null || v.Kind == List && len(v.List) == 0 {
			g.add(row, append(values, &null))
		}
		eachElement(v, func(element *Value) { g.add(row, append(values, element)) })
		return
	}
	for i, a := range g.groupOf(values).accumulators {
		v := &missing
		if properties := g.Reducers[i].Properties; len(properties) > 0 {
			v = g.env.find(row, properties[0])
		}
		g.env.AddCost(readCost(v))
		a.add(g.env, v, row)
	}
}

func (g *grouping) groupOf(values []*Value) *group {
	g.identity = g.identity[:0]
	for _, v := range values {
		g.env.AddCost(readCost(v))
		g.identity = appendIdentity(g.identity, v)
	}
	found := g.byValues[string(g.identity)]
	g.env.AddCost(1)
	if found != nil {
		return found
	}
	const groupBytes, accumulatorBytes = 128, 2 * valueBytes
	g.env.Memory.Add(groupBytes + int64(len(g.identity)+accumulatorBytes*len(g.Reducers)))
	found = &group{}
	for _, v := range values {
		found.values = append(found.values, g.env.keep(*v))
	}
	for _, r := range g.Reducers {
		found.accumulators = append(found.accumulators, r.start())
	}
	g.byValues[string(g.identity)], g.groups = found, append(g.groups, found)
	return found
}
