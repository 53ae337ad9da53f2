package index

import (
	"errors"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
)

// errFiltered keeps a key out of an index without counting as a failure.
var errFiltered = errors.New("the key does not pass the filter")

var errFilterWork = args.Error("The FILTER takes too much work or memory for this document")

// A filter may use 1/filterWorkDivisor of a document's work limit, and memory for filterCopies copies of the largest
// source.
const filterWorkDivisor, filterCopies = 8, 4

// screen returns nil if a document passes the FILTER of the index. It does not pass if the expression fails.
func (x *Index) screen(key []byte, d *Document) (err error) {
	if x.Filter == nil {
		return nil
	}
	b := &filterBudget{
		Meter: x.db,
		until: min(d.until, x.db.Cost()+int64(d.limits.work/filterWorkDivisor)),
		bytes: filterCopies * int64(d.limits.sourceBytes),
	}
	defer func() {
		if b.exceeded {
			_ = recover()
			err = errFilterWork
		}
	}()
	b.AddCost(1 + int64(len(x.Filter.Text))/8)
	row := make(aggregate.Row, len(x.Filter.Inputs))
	for i, input := range x.Filter.Inputs {
		row[i].Name = input.Name
		if input.Place == nil {
			row[i].Value = b.value(key, false)
		} else if raw := d.At(input.Place); raw != nil {
			row[i].Value = b.value(raw[0], x.JSON)
		}
		b.AddCost(1)
	}
	if d.err != nil {
		return errFilterWork
	}
	if !x.Filter.Expression.Admits(b, b, row) {
		return errFiltered
	}
	return nil
}

// filterBudget aborts filter evaluation by panicking. The normal call limits cannot be used: they do not apply to
// background steps or expiry, and an expensive filter must not fail the write.
type filterBudget struct {
	datatype.Meter
	until, bytes int64
	exceeded     bool
}

func (b *filterBudget) require(holds bool) {
	if !holds {
		b.exceeded = true
		panic(errFilterWork)
	}
}

// AddCost implements datatype.Meter.
func (b *filterBudget) AddCost(units int64) {
	b.require(b.Cost()+units <= b.until)
	b.Meter.AddCost(units)
}

// Add implements datatype.Counter.
func (b *filterBudget) Add(bytes int64) {
	b.bytes -= bytes
	b.require(b.bytes >= 0)
}

// value copies a value for the expression. As in Redis, a boolean is 1 or 0, and an array or an object is its text.
func (b *filterBudget) value(raw []byte, json bool) aggregate.Value {
	b.Add(int64(len(raw)))
	b.AddCost(int64(len(raw)) / 32)
	if !json {
		return aggregate.NewString(string(raw))
	}
	switch t := jsonpath.TypeOf(raw); {
	case t == jsonpath.Null:
		return aggregate.Value{Kind: aggregate.Null}
	case t == jsonpath.Boolean:
		return aggregate.NewNumber(float64(bitIf(string(raw) == "true", 1)))
	case t.IsNumber():
		n, _ := args.ParseFloat(string(raw))
		return aggregate.NewNumber(n)
	case t == jsonpath.String:
		raw = jsonpath.Unquote(raw)
	}
	return aggregate.NewString(string(raw))
}
