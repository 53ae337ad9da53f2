package detmath

import (
	"math"
	"math/big"
	"sync"
)

// tiny is the bound below which sin(x), tan(x) and their inverses round to x.
const tiny = 0x1p-27

// FarAngle is the angle at which halfPi becomes too imprecise. Beyond it, computing a sine takes fifty times as long.
const FarAngle = 1 << 20

// farDigits is the number of bits of pi/2 that the largest doubles need.
const farDigits = 1200

// farHalfPi returns pi/2 with farDigits bits, by Machin's formula.
var farHalfPi = sync.OnceValue(func() *big.Float {
	arccot := func(x int64) *big.Int {
		term := new(big.Int).Lsh(big.NewInt(1), farDigits+64)
		term.Quo(term, big.NewInt(x))
		total := new(big.Int).Set(term)
		part := new(big.Int)
		for n := int64(3); term.Sign() != 0; n += 2 {
			term.Quo(term, big.NewInt(-x*x))
			total.Add(total, part.Quo(term, big.NewInt(n)))
		}
		return total
	}
	pi := arccot(5)
	pi.Sub(pi.Lsh(pi, 2), arccot(239)) // a fourth of it
	f := new(big.Float).SetPrec(farDigits).SetInt(pi)
	return f.SetMantExp(f, 1-farDigits-64)
})

// turn returns the remainder of an angle after division by pi/2, and the quotient modulo 4.
func turn(angle float64) (rest wide, quarters int) {
	if math.Abs(angle) < FarAngle {
		quarters := math.RoundToEven(angle / halfPi[0])
		return wide{angle, 0}.less(quarters, halfPi), int(quarters) & 3
	}
	x := new(big.Float).SetPrec(2 * farDigits).SetFloat64(angle)
	turns := new(big.Float).SetPrec(2*farDigits).Quo(x, farHalfPi())
	n, _ := turns.Add(turns, big.NewFloat(math.Copysign(0.5, angle))).Int(nil)
	x.Sub(x, turns.Mul(turns.SetInt(n), farHalfPi()))
	hi, _ := x.Float64()
	lo, _ := x.Sub(x, big.NewFloat(hi)).Float64()
	return wide{hi, lo}, int(n.And(n, big.NewInt(3)).Int64())
}

// sine returns the sine of an angle that turn has reduced.
func sine(x wide, quarters int) wide {
	square := x.mul(x).negated()
	s := x
	if quarters%2 == 0 {
		s = series(square, x, 1)
	} else {
		s = series(square, wide{1, 0}, 0)
	}
	if quarters&2 != 0 {
		return s.negated()
	}
	return s
}

func endless(x float64) bool { return math.IsNaN(x) || math.IsInf(x, 0) }

// Sin returns the sine of an angle in radians.
func Sin(angle float64) float64 {
	switch {
	case endless(angle):
		return math.NaN()
	case math.Abs(angle) < tiny:
		return angle
	}
	return sine(turn(angle)).hi
}

// Cos returns the cosine of an angle in radians.
func Cos(angle float64) float64 {
	if endless(angle) {
		return math.NaN()
	}
	x, quarters := turn(angle)
	return sine(x, quarters+1).hi
}

// Tan returns the tangent of an angle in radians.
func Tan(angle float64) float64 {
	switch {
	case endless(angle):
		return math.NaN()
	case math.Abs(angle) < tiny:
		return angle
	}
	x, quarters := turn(angle)
	return sine(x, quarters).div(sine(x, quarters+1)).hi
}

// arc returns the arc tangent of a number that is not negative.
func arc(x wide) wide {
	one := wide{1, 0}
	if x.hi > 1 {
		return wide{halfPi[0], halfPi[1]}.add(arc(one.div(x)).negated())
	}
	for range 2 { // halve the angle twice
		x = x.div(one.add(one.add(x.mul(x)).sqrt()))
	}
	a := arcSeries(x.mul(x).negated(), x)
	return wide{4 * a.hi, 4 * a.lo}
}

// Atan returns the arc tangent in radians.
func Atan(x float64) float64 {
	switch a := math.Abs(x); {
	case a < tiny || math.IsNaN(x):
		return x
	case a > 0x1p60:
		return math.Copysign(halfPi[0], x)
	default:
		return math.Copysign(arc(wide{a, 0}).hi, x)
	}
}

// Atan2 returns the angle of the point (x, y) in radians.
func Atan2(y, x float64) float64 {
	a, b := math.Abs(y), math.Abs(x)
	if a == 0 || b == 0 || endless(a) || endless(b) {
		return math.Atan2(y, x) // one of a few constants
	}
	angle := wide{}
	switch q := a / b; {
	case q > 0x1p60:
		return math.Copysign(halfPi[0], y)
	case q >= 0x1p-60:
		_, e := math.Frexp(b) // scaled, so that the low parts do not underflow
		angle = arc(wide{math.Ldexp(a, -e), 0}.div(wide{math.Ldexp(b, -e), 0}))
	case x > 0:
		return y / x
	}
	if x < 0 {
		angle = wide{2 * halfPi[0], 2 * halfPi[1]}.add(angle.negated())
	}
	return math.Copysign(angle.hi, y)
}

// leg returns the square root of 1-y*y.
func leg(y float64) wide { return sum(1, -y).mul(sum(1, y)).sqrt() }

// Asin returns the arc sine in radians.
func Asin(y float64) float64 {
	switch a := math.Abs(y); {
	case a > 1:
		return math.NaN()
	case a == 1:
		return math.Copysign(halfPi[0], y)
	case a < tiny || math.IsNaN(y):
		return y
	default:
		return math.Copysign(arc(wide{a, 0}.div(leg(a))).hi, y)
	}
}

// Acos returns the arc cosine in radians.
func Acos(y float64) float64 {
	switch {
	case math.IsNaN(y) || math.Abs(y) > 1:
		return math.NaN()
	case y == -1:
		return 2 * halfPi[0]
	}
	half := arc(sum(1, -y).div(sum(1, y)).sqrt())
	return 2 * half.hi
}
