package vector

import (
	"encoding/binary"
	"math"
)

// A code is a vector quantised to one byte per element. It gives distance bounds at a fraction of the exact cost:
//
//	scale 4 | vector norm 4 | quantisation error norm 4 | elements, zero-padded to a multiple of lanes
//
// The first three fields are little-endian float32s. Multiplying an element by the scale approximates the original.
// origin.go defines a second layout of the same size.
const (
	codeHead = 12
	lanes    = 16 // elements that the vector instructions take at once
)

// Vectors whose largest element is outside this range, unless it is 0, get no estimates, because float32 may overflow
// or underflow in their distances. Their error is infinite.
const tameMin, tameMax = 1e-12, 1e12

func padded(dimensions int) int { return (dimensions + lanes - 1) / lanes * lanes }

// CodeBytes returns the size of a code.
func (s Space) CodeBytes() int { return codeHead + padded(s.Dimensions) }

// rounded describes a vector and its integers.
type rounded struct{ scale, length, err float64 }

// largestOf returns the greatest magnitude of the elements, or NaN if one of them is NaN.
func largestOf(v []float64) float64 {
	bits := uint64(0) // magnitudes and their bits have the same order
	for _, x := range v {
		bits = max(bits, math.Float64bits(x)&^(1<<63))
	}
	return math.Float64frombits(bits)
}

// IsTame reports whether codes can estimate the distances from a prepared vector.
func IsTame(v []float64) bool { return isTame(largestOf(v)) }

func isTame(largest float64) bool { return largest == 0 || largest >= tameMin && largest <= tameMax }

// round sets the elements of to, which are zero, to integers up to limit.
func round[I int8 | int16](to []I, v []float64, limit float64) rounded {
	largest := largestOf(v)
	if largest == 0 {
		return rounded{}
	}
	if !isTame(largest) {
		return rounded{err: math.Inf(1)}
	}
	return roundTo(to, v, float64(float32(largest/limit)))
}

// roundTo sets the elements of to to the nearest multiples of a scale.
func roundTo[I int8 | int16](to []I, v []float64, scale float64) rounded {
	squares := 0.0
	for i, x := range v {
		n := math.RoundToEven(x / scale)
		rest := x - float64(n*scale)
		to[i], squares = I(n), squares+float64(rest*rest)
	}
	return rounded{scale, lengthOf(v), math.Sqrt(squares)}
}

// A Coder makes and reads the codes of one field.
type Coder struct {
	Space
	Origins [][]float64 // see origin.go
}

// AppendCode appends the code of a prepared vector.
func (c *Coder) AppendCode(dst []byte, v []float64) []byte {
	elements := make([]int8, padded(len(v)))
	if origin, _ := c.originFor(v); origin != noOrigin {
		dst = c.appendShiftedHead(dst, elements, v, origin)
	} else {
		r := round(elements, v, math.MaxInt8)
		dst = AppendFloat32s(dst, r.scale, r.length, r.err)
	}
	for _, e := range elements {
		dst = append(dst, byte(e))
	}
	return dst
}

// AppendFloat32s is the reverse of Float32.Decode.
func AppendFloat32s(dst []byte, numbers ...float64) []byte {
	for _, n := range numbers {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(n)))
	}
	return dst
}

// headNumber returns one of the three numbers that begin a code.
func headNumber(code []byte, i int) float64 {
	return float64(math.Float32frombits(binary.LittleEndian.Uint32(code[4*i:])))
}

// Mean returns the approximate mean of the encoded vectors. Vectors that are not tame (see IsTame) count as zero.
func (c *Coder) Mean(codes ...[]byte) []float64 {
	mean := make([]float64, c.Dimensions)
	var uses [OriginsMax]float64
	for _, code := range codes {
		scale := headNumber(code, 0)
		if isShifted(code) {
			scale = shiftedScale(code)
			uses[code[0]]++
		}
		scale /= float64(len(codes))
		for i, e := range code[codeHead:][:len(mean)] {
			mean[i] += float64(scale * float64(int8(e)))
		}
	}
	for i, origin := range c.Origins {
		if uses[i] > 0 {
			mean = add(mean, uses[i]/float64(len(codes)), origin)
		}
	}
	return mean
}

// A Probe estimates the distances of one vector from others, by their codes.
type Probe struct {
	factor
	shifted   [OriginsMax]*shiftedFactor // nil: no code has needed it yet
	vector    []float64
	origins   [][]float64
	byProduct bool    // the metric is IP
	squared   bool    // the metric is L2
	noise     float64 // the relative error of Distance and of the numbers in a code
}

// A factor is a vector that is rounded for products with codes.
type factor struct {
	rounded
	elements []int16
}

// factorLimit returns the largest element of a factor. The sum of all products has to fit into 32 bits.
func factorLimit(dimensions int) float64 {
	return float64(min(math.MaxInt16, math.MaxInt32/math.MaxInt8/dimensions))
}

// NewProbe returns the Probe of a prepared vector.
func (c *Coder) NewProbe(v []float64) *Probe {
	p := &Probe{
		factor:    factor{elements: make([]int16, padded(len(v)))},
		vector:    v,
		origins:   c.Origins,
		byProduct: c.Metric == IP,
		squared:   c.Metric == L2,
		noise:     float64(len(v)+16) / (1 << 23),
	}
	p.rounded = round(p.elements, v, factorLimit(len(v)))
	return p
}

// Estimate returns the approximate Distance to the encoded vector and an error bound. A vector outside the range from
// tameMin to tameMax is treated as zero, with an infinite error bound.
func (p *Probe) Estimate(code []byte) (estimate, doubt float64) {
	f := &p.factor
	scale := headNumber(code, 0)
	length := headNumber(code, 1)
	err := headNumber(code, 2)
	product := 0.0
	if isShifted(code) {
		s := p.shifted[code[0]]
		if s == nil {
			s = p.shift(int(code[0]))
		}
		f = &s.factor
		doubt = tameMin * tameMin // the square of a small rest may underflow in Distance
		scale = shiftedScale(code)
		err = float64(float64(code[1]) * scale * s.errUnit)
		product = s.withOrigin + float64(s.along*headNumber(code, 2))
	}
	product += float64(float64(dot(f.elements, code[codeHead:codeHead+len(f.elements)])) * scale * f.scale)
	// By the inequality of Cauchy and Schwarz, the rounding errors change the inner product by no more than this.
	doubt += float64(f.length*err) + float64(f.err*(length+err))
	estimate = 1 - product
	magnitude := 1 + float64(p.length*length)
	if p.squared {
		estimate = float64(f.length*f.length) + float64(length*length) - product - product
		doubt = doubt + doubt
		magnitude = float64((f.length + length) * (f.length + length))
	}
	if err+p.err > math.MaxFloat64 {
		return estimate, math.Inf(1)
	}
	return estimate, doubt + float64(p.noise*(magnitude+doubt))
}

// Bounds returns lower and upper bounds on the Distance to the encoded vector. They are infinite if the distance could
// be NaN.
func (p *Probe) Bounds(code []byte) (low, high float64) {
	estimate, doubt := p.Estimate(code)
	return estimate - doubt, estimate + doubt
}

// plainDot returns the sum of the products of a probe's elements and those of a code, which are signed.
func plainDot(probe []int16, code []byte) (sum int32) {
	code = code[:len(probe)]
	for i, p := range probe {
		sum += int32(p) * int32(int8(code[i]))
	}
	return sum
}
