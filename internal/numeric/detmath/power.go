package detmath

import "math"

// Exponents above and below which a power of e is out of the range of a double.
const (
	highest = 710
	lowest  = -746
)

// exp returns e^x as a number near 1 and the exponent of a power of 2.
func exp(x wide) (wide, int) {
	twos := math.RoundToEven(x.hi / ln2[0])
	x = x.less(twos, ln2)
	total, term := wide{1, 0}, wide{1, 0}
	for n := 1.0; math.Abs(term.hi) > 0x1p-110; n++ {
		term = term.mul(x).by(n)
		total = total.add(term)
	}
	return total, int(twos)
}

// scaled returns x * 2^twos. Subnormal results are rounded a second time.
func scaled(x wide, twos int) float64 { return math.Ldexp(x.hi, twos) }

func power(x wide) float64 {
	switch {
	case x.hi > highest:
		return math.Inf(1)
	case x.hi < lowest:
		return 0
	}
	return scaled(exp(x))
}

// Exp returns e^x.
func Exp(x float64) float64 {
	if math.IsNaN(x) {
		return x
	}
	return power(wide{x, 0})
}

// log returns the natural logarithm of a number above 0.
func log(x float64) wide {
	m, twos := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, twos = 2*m, twos-1
	}
	part := sum(m, -1).div(sum(m, 1))
	part = arcSeries(part.mul(part), part)
	return wide{2 * part.hi, 2 * part.lo}.less(-float64(twos), ln2)
}

// logarithm returns log(x)/base, where base is the logarithm of the base.
func logarithm(x float64, base wide) float64 {
	switch {
	case x < 0 || math.IsNaN(x):
		return math.NaN()
	case x == 0:
		return math.Inf(-1)
	case math.IsInf(x, 1):
		return x
	}
	return log(x).div(base).hi
}

// Log returns the natural logarithm.
func Log(x float64) float64 { return logarithm(x, wide{1, 0}) }

// Log10 returns the logarithm to the base 10.
func Log10(x float64) float64 { return logarithm(x, ln10) }

// Pow returns x^y.
func Pow(x, y float64) float64 {
	a := math.Abs(x)
	if x < 0 && math.Abs(y) == 0.5 && !endless(x) {
		return math.Float64frombits(0xfff8 << 48) // math.Pow takes the root, whose sign depends on the CPU
	}
	if a == 0 || a == 1 || y == 0 || endless(a) || endless(y) || x < 0 && math.Trunc(y) != y {
		return math.Pow(x, y) // 0, 1, -1, infinite or NaN
	}
	p := power(log(a).mul(wide{y, 0}))
	if x < 0 && math.Mod(y, 2) != 0 {
		return -p
	}
	return p
}

// halves returns e^x/2 and e^-x/2, both divided by 2^twos.
func halves(x float64) (up, down wide, twos int) {
	up, twos = exp(wide{x, 0})
	down = wide{1, 0}.div(up)
	down = wide{math.Ldexp(down.hi, -2*twos), math.Ldexp(down.lo, -2*twos)}
	return up, down, twos - 1
}

// Sinh returns the hyperbolic sine.
func Sinh(x float64) float64 {
	a := math.Abs(x)
	switch {
	case a < tiny || endless(x):
		return x
	case a > highest+1:
		return math.Copysign(math.Inf(1), x)
	}
	return math.Copysign(scaled(sinh(a)), x)
}

func sinh(a float64) (wide, int) {
	if a < 1 { // the difference below would have too few digits
		x := wide{a, 0}
		return series(x.mul(x), x, 1), 0
	}
	up, down, twos := halves(a)
	return up.add(down.negated()), twos
}

// Cosh returns the hyperbolic cosine.
func Cosh(x float64) float64 {
	a := math.Abs(x)
	switch {
	case math.IsNaN(x):
		return x
	case a > highest+1:
		return math.Inf(1)
	}
	up, down, twos := halves(a)
	return scaled(up.add(down), twos)
}

// Tanh returns the hyperbolic tangent.
func Tanh(x float64) float64 {
	a := math.Abs(x)
	switch {
	case a < tiny || math.IsNaN(x):
		return x
	case a > 22:
		return math.Copysign(1, x)
	}
	s, more := sinh(a)
	up, down, twos := halves(a)
	return math.Copysign(math.Ldexp(s.div(up.add(down)).hi, more-twos), x)
}
