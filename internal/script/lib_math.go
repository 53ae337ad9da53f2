package script

import (
	"math"

	"redoubt/internal/numeric/detmath"
)

var mathFunctions = map[string]func(*thread, []value) []value{
	"abs": oneArg(math.Abs), "ceil": oneArg(numberOr(math.Ceil)), "floor": oneArg(numberOr(math.Floor)),
	"sqrt": oneArg(squareRoot),
	"sin":  ofAngle(detmath.Sin), "cos": ofAngle(detmath.Cos), "tan": ofAngle(detmath.Tan),
	"asin": bySeries(detmath.Asin), "acos": bySeries(detmath.Acos),
	"atan": bySeries(detmath.Atan), "sinh": bySeries(detmath.Sinh), "cosh": bySeries(detmath.Cosh),
	"tanh": bySeries(detmath.Tanh),
	"exp":  bySeries(detmath.Exp), "log": bySeries(detmath.Log), "log10": bySeries(detmath.Log10),
	"deg":   oneArg(func(x float64) float64 { return x / (math.Pi / 180) }),
	"rad":   oneArg(func(x float64) float64 { return x * (math.Pi / 180) }),
	"atan2": twoArgs(detmath.Atan2), "fmod": mathFmod, "pow": twoArgs(detmath.Pow),
	"frexp": mathFrexp, "ldexp": mathLdexp, "modf": mathModf,
	"max": extreme(func(a, b float64) bool { return a > b }), "min": extreme(func(a, b float64) bool { return a < b }),
	"random": mathRandom, "randomseed": mathRandomSeed,
}

func oneArg(f func(float64) float64) func(*thread, []value) []value {
	return func(th *thread, args []value) []value { return th.ret(number(f(th.checkNumber(args, 0)))) }
}

// Prices of functions of package detmath, and of reducing a large angle.
const (
	seriesCost = 16
	turnCost   = 500
)

func bySeries(f func(float64) float64) func(*thread, []value) []value {
	return func(th *thread, args []value) []value {
		th.r.charge(seriesCost)
		return th.ret(number(f(th.checkNumber(args, 0))))
	}
}

func ofAngle(f func(float64) float64) func(*thread, []value) []value {
	return func(th *thread, args []value) []value {
		angle := th.checkNumber(args, 0)
		th.r.charge(seriesCost)
		if math.Abs(angle) >= detmath.FarAngle {
			th.r.charge(turnCost)
		}
		return th.ret(number(f(angle)))
	}
}

func twoArgs(f func(a, b float64) float64) func(*thread, []value) []value {
	return func(th *thread, args []value) []value {
		th.r.charge(seriesCost)
		a := th.checkNumber(args, 0)
		return th.ret(number(f(a, th.checkNumber(args, 1))))
	}
}

// mathFmod charges for the difference between its arguments' binary exponents, since math.Mod takes one step per bit.
func mathFmod(th *thread, args []value) []value {
	a := th.checkNumber(args, 0)
	b := th.checkNumber(args, 1)
	_, high := math.Frexp(a)
	_, low := math.Frexp(b)
	th.r.charge(int64(max(0, high-low)))
	return th.ret(number(math.Mod(a, b)))
}

func mathFrexp(th *thread, args []value) []value {
	f, e := math.Frexp(th.checkNumber(args, 0))
	return th.ret(number(f), number(float64(e)))
}

func mathLdexp(th *thread, args []value) []value {
	n := th.checkNumber(args, 0)
	return th.ret(number(math.Ldexp(n, th.checkInt(args, 1))))
}

func mathModf(th *thread, args []value) []value {
	n := th.checkNumber(args, 0)
	whole := math.Trunc(n)
	part := math.Copysign(n-whole, n)
	if math.IsInf(n, 0) {
		part = math.Copysign(0, n)
	}
	return th.ret(number(whole), number(part))
}

// extreme returns math.max or math.min. The comparison decides, and not Go's max and min, which treat NaN and -0
// differently.
func extreme(isBeyond func(a, b float64) bool) func(*thread, []value) []value {
	return func(th *thread, args []value) []value {
		best := th.checkNumber(args, 0)
		for i := range args {
			if n := th.checkNumber(args, i); isBeyond(n, best) {
				best = n
			}
		}
		return th.ret(number(best))
	}
}

// The random numbers are those of drand48, as in Redis: a linear congruential generator with 48 bits.
const (
	randomFactor = 0x5DEECE66D
	randomAddend = 0xB
	randomMask   = 1<<48 - 1
	randomStart  = 0x330E
)

func seed(n int32) uint64 { return uint64(uint32(n))<<16 | randomStart }

// lrand48 returns a random number of 31 bits.
func (r *run) lrand48() int32 {
	r.random = (r.random*randomFactor + randomAddend) & randomMask
	return int32(r.random >> 17)
}

func mathRandom(th *thread, args []value) []value {
	x := float64(th.r.lrand48()%math.MaxInt32) / math.MaxInt32
	switch len(args) {
	case 0:
		return th.ret(number(x))
	case 1:
		high := th.checkInt(args, 0)
		if high < 1 {
			th.argError(0, "interval is empty")
		}
		return th.ret(number(math.Floor(x*float64(high)) + 1))
	case 2:
		low := th.checkInt(args, 0)
		high := th.checkInt(args, 1)
		if low > high {
			th.argError(1, "interval is empty")
		}
		return th.ret(number(math.Floor(x*float64(int32(high-low+1))) + float64(low)))
	}
	th.fail("wrong number of arguments")
	return nil
}

func mathRandomSeed(th *thread, args []value) []value {
	th.r.random = seed(int32(th.checkInt(args, 0)))
	return nil
}
