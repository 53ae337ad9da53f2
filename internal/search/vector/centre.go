package vector

// With L2 and COSINE, distance to a centre determines both which cluster a vector belongs to and where to look for its
// neighbours. With IP the two differ unless all vectors have the same norm, because the longest vectors give the
// largest products.

// lengthWeight is chosen so that a 10% difference in norm gives the same separation as a 22-degree angle.
const lengthWeight = 32

// Separation measures how poorly the encoded vector would cluster with the Probe's. For IP it grows with both the angle
// and the difference in norms, which concentrates the longest vectors in a few clusters.
func (p *Probe) Separation(code []byte) float64 {
	distance, _ := p.Estimate(code)
	if !p.byProduct {
		return distance
	}
	a := max(p.length, tameMin)
	b := max(headNumber(code, 1), tameMin)
	difference := (a - b) / (a + b)
	return (distance-1)/(a*b) + float64(lengthWeight*difference*difference)
}

// Prospect ranks a centre for an IP search; lower is better. Long vectors are rare, so their clusters contain members
// pointing in all directions. The largest product that the norm allows is therefore weighted equally with the product
// with the centre.
func (p *Probe) Prospect(centre []byte) float64 {
	distance, _ := p.Estimate(centre)
	return distance - float64(p.length*headNumber(centre, 1))
}

// Breadth estimates the squared distance between the encoded vectors a and b, divided by the squared distance between a
// and the Probe's vector. The result is capped at 1, and is also 1 if a is more than twice as far away as limit.
func (p *Probe) Breadth(a, b []byte, limit float64) float64 {
	const elements = 32 // that are compared, at least
	least := 0.0
	if p.byProduct {
		least = 1 - float64(p.length*headNumber(a, 1))
	}
	if distance, _ := p.Estimate(a); distance-limit > limit-least {
		return 1
	}
	var between, away float64
	for i := 0; i < len(p.vector); i += max(len(p.vector)/elements, 1) {
		x := p.element(a, i)
		toOther, toProbe := x-p.element(b, i), x-p.vector[i]
		between += float64(toOther * toOther)
		away += float64(toProbe * toProbe)
	}
	if between < away {
		return between / away
	}
	return 1
}

// element returns an approximation of the encoded vector's i-th element.
func (p *Probe) element(code []byte, i int) float64 {
	n := float64(int8(code[codeHead+i]))
	if isShifted(code) && int(code[0]) < len(p.origins) { // a read that has failed finds no origins
		return p.origins[code[0]][i] + float64(n*shiftedScale(code))
	}
	return float64(n * headNumber(code, 0))
}
