// Package aggregate implements the FT.AGGREGATE pipeline: rows, expressions, reducers and stages. It does not depend on
// indexes.
package aggregate

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search/args"
)

// Kind is the type of a Value.
type Kind uint8

// The kinds of values. Replies leave Missing out, and show Null.
const (
	Missing Kind = iota
	Null
	Number
	String
	List
)

// Value is the value of a property.
type Value struct {
	Kind   Kind
	Number float64
	Text   string
	List   []Value
	Shown  string // if not empty, replaces the value in replies
}

// valueBytes is the memory overhead of a Value and its reply.
const valueBytes = 160

// NewNumber returns a number.
func NewNumber(n float64) Value { return Value{Kind: Number, Number: n} }

// NewString returns a string.
func NewString(s string) Value { return Value{Kind: String, Text: s} }

func newBool(b bool) Value {
	if b {
		return NewNumber(1)
	}
	return NewNumber(0)
}

var missing, null = Value{}, Value{Kind: Null}

// IsNull reports whether the value is Null or Missing.
func (v Value) IsNull() bool { return v.Kind <= Null }

// Bytes estimates the value's memory use.
func (v Value) Bytes() int64 {
	size := int64(valueBytes + len(v.Text) + len(v.Shown))
	for _, e := range v.List {
		size += e.Bytes()
	}
	return size
}

// toNumber returns the value as a number, or NaN.
func (v Value) toNumber() (n float64, ok bool) {
	if v.Kind == Number {
		return v.Number, true
	}
	n, ok = args.ParseFloat(v.Text)
	if !ok {
		return math.NaN(), false
	}
	return n, true
}

// FormatNumber formats n like Redis's search module: integers in full, other numbers to twelve significant digits.
func FormatNumber(n float64) string {
	switch {
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 0):
		return map[bool]string{true: "inf", false: "-inf"}[n > 0]
	case n == math.Trunc(n) && math.Abs(n) < 1<<63:
		return strconv.FormatInt(int64(n), 10)
	}
	return strconv.FormatFloat(n, 'g', 12, 64)
}

// String returns the text of a string or a number, and "" for other values.
func (v Value) String() string {
	if v.Kind == Number {
		return FormatNumber(v.Number)
	}
	return v.Text
}

func (v Value) isTrue() bool { return v.Number != 0 || v.Text != "" || len(v.List) > 0 }

// Reply returns the value for a client.
func (v Value) Reply() resp.Reply {
	switch {
	case v.Shown != "":
		return resp.NewBulkString(v.Shown)
	case v.IsNull():
		return resp.Nil
	case v.Kind == List:
		return resp.ArrayFrom(v.List, Value.Reply)
	}
	return resp.NewBulkString(v.String())
}

// compare orders two values. Null is the least. A string that is compared with a number counts as a number, if it is
// one.
func compare(a, b Value) int {
	switch {
	case a.IsNull() || b.IsNull():
		return cmp.Compare(max(a.Kind, Null), max(b.Kind, Null))
	case a.Kind == List && b.Kind == List:
		return slices.CompareFunc(a.List, b.List, compare)
	case a.Kind == Number || b.Kind == Number:
		x, xOK := a.toNumber()
		if y, yOK := b.toNumber(); xOK && yOK {
			return cmp.Compare(x, y)
		}
	}
	return strings.Compare(a.String(), b.String())
}

// Order compares two values for a sort. Null comes last in both directions.
func Order(a, b Value, descending bool) int {
	if descending || a.IsNull() || b.IsNull() {
		return compare(b, a)
	}
	return compare(a, b)
}

// appendIdentity appends bytes that are the same for equal values, and differ for all others.
func appendIdentity(dst []byte, v *Value) []byte {
	dst = append(dst, byte(max(v.Kind, Null)))
	if v.Kind == Number {
		n := v.Number + 0 // without the sign of zero
		if math.IsNaN(n) {
			n = math.NaN() // the bits of a computed NaN differ between CPUs
		}
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(n))
	}
	dst = append(binary.AppendUvarint(dst, uint64(len(v.Text)+len(v.List))), v.Text...)
	for i := range v.List {
		dst = appendIdentity(dst, &v.List[i])
	}
	return dst
}

// Property is a named value of a row.
type Property struct {
	Name  string
	Value Value
}

// Row is a list of properties in insertion order.
type Row []Property

// Get returns a property, which may be Missing.
func (r Row) Get(name string) Value { return *r.find(name) }

func (r Row) find(name string) *Value {
	for i := range r {
		if r[i].Name == name {
			return &r[i].Value
		}
	}
	return &missing
}

// Set adds or replaces a property. It ignores a Missing value.
func (r *Row) Set(name string, v Value) {
	if v.Kind == Missing {
		return
	}
	if i := slices.IndexFunc(*r, func(p Property) bool { return p.Name == name }); i >= 0 {
		(*r)[i].Value = v
		return
	}
	*r = append(*r, Property{name, v})
}

// Bytes estimates the memory used by the row and its reply.
func (r Row) Bytes() int64 {
	const rowBytes, nameBytes = 700, 100
	size := int64(rowBytes)
	for i := range r {
		size += nameBytes + int64(len(r[i].Name)) + r[i].Value.Bytes()
	}
	return size
}

// Reply returns the row for a client: a map in RESP3, and names alternating with values in RESP2.
func (r Row) Reply() resp.Reply {
	pairs := make([]resp.Reply, 0, 2*len(r))
	for i := range r {
		pairs = append(pairs, resp.NewBulkString(r[i].Name), r[i].Value.Reply())
	}
	return resp.NewMap(pairs)
}
