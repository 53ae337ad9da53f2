package vector

import "math"

// Embeddings from many models share a large common component and differ only by a small residual. Quantising such a
// vector directly introduces an error as large as those differences. A shifted code therefore quantises the residual:
// the vector minus an origin, which is the mean of some earlier vectors. The residual is never longer than the vector.
//
//	origin number 1 | quantisation error norm 1 | negated scale 2 |
//	vector norm 4 | inner product of origin and residual 4 | elements
//
// The scale is the upper half of a float32, and its sign distinguishes the two layouts. The error is rounded up to a
// multiple of errUnit times the scale. L2 distance is independent of the origin, so L2 codes store the residual's norm
// and a zero product.

// OriginsMax is how many origins a Coder can have.
const OriginsMax = 8

const noOrigin = -1

func isShifted(code []byte) bool { return code[3] >= 0x80 }

func shiftedScale(code []byte) float64 {
	return float64(math.Float32frombits(uint32(code[3]&0x7f)<<24 | uint32(code[2])<<16))
}

// errUnit lets the greatest error, of half a step in each element, fit into a byte.
func errUnit(dimensions int) float64 { return math.Sqrt(float64(dimensions)) / 500 }

// originFor returns the origin that minimises v's estimation error, or noOrigin, and a measure of that error.
func (c *Coder) originFor(v []float64) (best int, least float64) {
	largest := largestOf(v)
	if !isTame(largest) {
		return noOrigin, 0
	}
	length := lengthOf(v)
	best = noOrigin
	least = float64(length * largest)
	var rest []float64
	for i, origin := range c.Origins {
		rest = add(append(rest[:0], v...), -1, origin)
		restLength := lengthOf(rest)
		if doubt := float64(restLength * largestOf(rest)); doubt < least && restLength <= length {
			best, least = i, doubt
		}
	}
	return best, least
}

// appendShiftedHead appends the head of a shifted code, and sets its elements.
func (c *Coder) appendShiftedHead(dst []byte, elements []int8, v []float64, origin int) []byte {
	rest := plus(v, -1, c.Origins[origin])
	half := math.Float32bits(float32(max(largestOf(rest), tameMin)/math.MaxInt8))>>16 + 1
	r := roundTo(elements, rest, float64(math.Float32frombits(half<<16)))
	dst = append(dst, byte(origin), byte(math.Ceil(r.err/r.scale/errUnit(len(v)))), byte(half), byte(half>>8)|0x80)
	if c.Metric == L2 {
		return AppendFloat32s(dst, r.length, 0)
	}
	return AppendFloat32s(dst, lengthOf(v), inner(c.Origins[origin], rest))
}

// A shiftedFactor decomposes a Probe's vector into a multiple of an origin plus an orthogonal factor. Only the product
// of that factor with a code has to be estimated. For L2 the multiple is 1.
type shiftedFactor struct {
	factor
	along      float64 // the multiple
	withOrigin float64 // the inner product of the vector and the origin
	errUnit    float64
}

func (p *Probe) shift(number int) *shiftedFactor {
	s := &shiftedFactor{factor: factor{elements: make([]int16, len(p.elements))}, errUnit: errUnit(len(p.vector))}
	p.shifted[number] = s
	if math.IsInf(p.err, 1) || number >= len(p.origins) { // a read that has failed finds no origins
		return s
	}
	origin := p.origins[number]
	s.along = 1
	if !p.squared {
		s.withOrigin = inner(p.vector, origin)
		s.along = s.withOrigin / inner(origin, origin)
	}
	across := plus(p.vector, -s.along, origin)
	s.rounded = roundTo(s.elements, across, max(largestOf(across), tameMin)/factorLimit(len(across)))
	return s
}

// NewOrigin returns an origin that would halve the quantisation error of these vectors, or nil. Its elements are
// representable as float32.
func (c *Coder) NewOrigin(codes [][]byte) []float64 {
	if len(c.Origins) == OriginsMax {
		return nil
	}
	origin := Float32.Decode(AppendFloat32s(nil, c.Mean(codes...)...))
	with := Coder{Space: c.Space, Origins: [][]float64{origin}}
	gains := map[string]bool{} // copies of one vector count once, since no code can tell them apart
	for _, code := range codes {
		v := c.Mean(code)
		_, before := c.originFor(v)
		if _, after := with.originFor(v); 2*after < before {
			gains[string(code)] = true
		}
	}
	if 2*len(gains) <= len(codes) {
		return nil
	}
	return origin
}
