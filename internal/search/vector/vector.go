// Package vector computes vector distances, either exactly or as estimates from quantised vectors (codes).
//
// Results are identical on every CPU architecture: products are rounded before they are added, sums are evaluated in a
// fixed order, and SIMD instructions are used only on integers.
package vector

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/x448/float16"
)

// DimensionsMax is the largest number of elements of a vector.
const DimensionsMax = 32768

// Type is the type of the elements of a vector, by its name in FT.CREATE.
type Type string

// The types of elements.
const (
	Float32  Type = "FLOAT32"
	Float64  Type = "FLOAT64"
	Float16  Type = "FLOAT16"
	BFloat16 Type = "BFLOAT16"
	Int8     Type = "INT8"
	Uint8    Type = "UINT8"
)

// Bytes returns the size of an element, or 0 for an unknown type.
func (t Type) Bytes() int {
	switch t {
	case Float64:
		return 8
	case Float32:
		return 4
	case Float16, BFloat16:
		return 2
	case Int8, Uint8:
		return 1
	}
	return 0
}

// Decode returns the elements of a blob, which are in little-endian order.
func (t Type) Decode(blob []byte) []float64 { return t.DecodeInto(nil, blob) }

// DecodeInto is like Decode, but reuses v if it is large enough.
func (t Type) DecodeInto(v []float64, blob []byte) []float64 {
	n := len(blob) / t.Bytes()
	v = slices.Grow(v[:0], n)[:n]
	var element func(i int) float64
	switch order := binary.LittleEndian; t {
	case Float64:
		element = func(i int) float64 { return math.Float64frombits(order.Uint64(blob[8*i:])) }
	case Float32: // the usual type does without a call for each element
		for i := range v {
			v[i] = float64(math.Float32frombits(order.Uint32(blob[4*i:])))
		}
		return v
	case Float16:
		element = func(i int) float64 { return float64(float16.Frombits(order.Uint16(blob[2*i:])).Float32()) }
	case BFloat16:
		element = func(i int) float64 { return float64(math.Float32frombits(uint32(order.Uint16(blob[2*i:])) << 16)) }
	case Int8:
		element = func(i int) float64 { return float64(int8(blob[i])) }
	default:
		element = func(i int) float64 { return float64(blob[i]) }
	}
	for i := range v {
		v[i] = element(i)
	}
	return v
}

// Round returns the element that stands for a number of a JSON document. ok is false if an integer type cannot hold the
// number.
func (t Type) Round(n float64) (element float64, ok bool) {
	switch t {
	case Float32:
		return float64(float32(n)), true
	case Float16:
		return float64(float16.Fromfloat32(float32(n)).Float32()), true
	case BFloat16:
		bits := math.Float32bits(float32(n))
		return float64(math.Float32frombits((bits + 0x7fff + bits>>16&1) &^ 0xffff)), true
	case Int8:
		return n, n == math.Trunc(n) && n >= math.MinInt8 && n <= math.MaxInt8
	case Uint8:
		return n, n == math.Trunc(n) && n >= 0 && n <= math.MaxUint8
	}
	return n, true
}

// Metric is a kind of distance, by its name in FT.CREATE.
type Metric string

// The metrics.
const (
	L2     Metric = "L2"     // the square of the Euclidean distance
	IP     Metric = "IP"     // 1 less the inner product
	Cosine Metric = "COSINE" // IP of the vectors at length 1
)

// IsKnown reports whether m is one of the metrics.
func (m Metric) IsKnown() bool { return m == L2 || m == IP || m == Cosine }

// Space describes the vectors of a field.
type Space struct {
	Type       Type
	Dimensions int
	Metric     Metric
}

// BlobBytes returns the size of a vector as clients send it.
func (s Space) BlobBytes() int { return s.Dimensions * s.Type.Bytes() }

// Prepare changes a vector in place into the form that Distance and a Coder take, and returns the vector.
func (s Space) Prepare(v []float64) []float64 {
	switch {
	case s.Metric != Cosine:
	case s.Type == Float64:
		normalise[float64](v)
	default:
		normalise[float32](v)
	}
	return v
}

func normalise[F float32 | float64](v []float64) {
	length := F(lengthOf(v))
	for i, x := range v {
		v[i] = float64(F(x) / length)
	}
}

func lengthOf(v []float64) float64 { return math.Sqrt(inner(v, v)) }

func inner(a, b []float64) (sum float64) {
	for i, x := range a {
		sum += float64(x * b[i])
	}
	return sum
}

// plus returns a + times * b.
func plus(a []float64, times float64, b []float64) []float64 { return add(slices.Clone(a), times, b) }

// add is like plus, but updates a in place.
func add(a []float64, times float64, b []float64) []float64 {
	for i := range a {
		a[i] += float64(times * b[i])
	}
	return a
}

// Distance returns the distance of two prepared vectors. As in Redis, it has the precision of float32 unless the type
// is Float64.
func (s Space) Distance(a, b []float64) float64 {
	if s.Type == Float64 {
		return distance[float64](s.Metric, a, b)
	}
	return distance[float32](s.Metric, a, b)
}

func distance[F float32 | float64](m Metric, a, b []float64) float64 {
	var sum F
	if m == L2 {
		for i := range a {
			d := F(a[i]) - F(b[i])
			sum += F(d * d)
		}
		return float64(sum)
	}
	for i := range a {
		sum += F(F(a[i]) * F(b[i]))
	}
	return float64(1 - sum)
}

// Less orders distances. NaN is the greatest.
func Less(a, b float64) bool { return a < b || math.IsNaN(b) && !math.IsNaN(a) }
