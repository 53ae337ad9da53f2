// Package detmath provides trigonometric, exponential and logarithmic functions that return bit-identical results on
// every CPU architecture.
//
// Package math is unsuitable for replicated state: its results can differ in the last digit, because some functions are
// written in assembly and the compiler fuses multiply-add on some architectures. These functions compute with about
// twice the precision of a float64 and round once. Good C libraries nearly always produce the same result, which keeps
// replies compatible with Redis. Every product is either converted to float64 or fused explicitly, so the compiler has
// no choice to make.
package detmath

import "math"

// wide is a double-double number: the sum of hi and a far smaller lo.
type wide struct{ hi, lo float64 }

// Constants as sums of three doubles: pi/2, and the logarithms of 2 and 10.
var (
	halfPi = [3]float64{0x1.921fb54442d18p+0, 0x1.1a62633145c07p-54, -0x1.f1976b7ed8fbcp-110}
	ln2    = [3]float64{0x1.62e42fefa39efp-1, 0x1.abc9e3b39803fp-56, 0x1.7b57a079a1934p-111}
	ln10   = wide{0x1.26bb1bbb55516p+1, -0x1.f48ad494ea3e9p-53}
)

// sum returns a+b and the rounding error.
func sum(a, b float64) wide {
	s := a + b
	t := s - a
	return wide{s, (a - (s - t)) + (b - t)}
}

func product(a, b float64) wide {
	p := float64(a * b)
	return wide{p, math.FMA(a, b, -p)}
}

func (x wide) negated() wide { return wide{-x.hi, -x.lo} }

func (x wide) add(y wide) wide {
	s := sum(x.hi, y.hi)
	return sum(s.hi, s.lo+x.lo+y.lo)
}

func (x wide) mul(y wide) wide {
	p := product(x.hi, y.hi)
	return sum(p.hi, math.FMA(x.hi, y.lo, math.FMA(x.lo, y.hi, p.lo)))
}

// by returns x/n for a small integer n.
func (x wide) by(n float64) wide {
	q := x.hi / n
	return sum(q, (math.FMA(-q, n, x.hi)+x.lo)/n)
}

func (x wide) div(y wide) wide {
	q := x.hi / y.hi
	rest := x.add(y.mul(wide{-q, 0}))
	return sum(q, rest.hi/y.hi)
}

func (x wide) sqrt() wide {
	s := math.Sqrt(x.hi)
	if s == 0 {
		return x
	}
	rest := x.add(product(-s, s))
	return sum(s, float64(rest.hi/s/2))
}

// less returns x - times*constant.
func (x wide) less(times float64, constant [3]float64) wide {
	for _, part := range constant {
		x = x.add(product(-times, part))
	}
	return x
}

// series returns term + term*factor/((first+1)(first+2)) + ..., the Taylor series of sin, cos, sinh and cosh.
func series(factor, term wide, first int) wide {
	total := term
	for n := first + 1; math.Abs(term.hi) > math.Abs(total.hi)*0x1p-110; n += 2 {
		term = term.mul(factor).by(float64(n * (n + 1)))
		total = total.add(term)
	}
	return total
}

// arcSeries returns x + x*factor/3 + x*factor^2/5 + ..., the Taylor series of atan and atanh.
func arcSeries(factor, x wide) wide {
	total, power := x, x
	for n := 3.0; math.Abs(power.hi) > math.Abs(total.hi)*0x1p-110; n += 2 {
		power = power.mul(factor)
		total = total.add(power.by(n))
	}
	return total
}
