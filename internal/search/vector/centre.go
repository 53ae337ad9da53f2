package vector

// With L2 and COSINE, the distance of a centre says both where a vector belongs and where its nearest vectors are.
// With IP these differ, unless all vectors have one length: the greatest products are those with the longest vectors.

// lengthWeight makes a tenth more length separate as much as an angle of 22 degrees.
const lengthWeight = 32

// Separation returns how badly the vector with a code fits into one group with that of the Probe. For IP it grows
// with the angle and with the difference of the lengths, so that the longest vectors gather in few groups.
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

// Prospect orders centres for a search by IP, the least first. Long vectors are few, so a group of them has members in
// all directions. The greatest product that the length allows therefore counts as much as that with the centre.
func (p *Probe) Prospect(centre []byte) float64 {
	distance, _ := p.Estimate(centre)
	return distance - float64(p.length*headNumber(centre, 1))
}

// Breadth estimates the squared distance between the vectors of two codes, as a share of that between the first one
// and the vector of the Probe. It is at most 1. It is also 1 if the first vector is more than twice as far as a limit.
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

// element returns about one element of the vector with a code.
func (p *Probe) element(code []byte, i int) float64 {
	n := float64(int8(code[codeHead+i]))
	if isShifted(code) && int(code[0]) < len(p.origins) { // a read that has failed finds no origins
		return p.origins[code[0]][i] + float64(n*shiftedScale(code))
	}
	return float64(n * headNumber(code, 0))
}
