package script

import "math"

// notNumber returns the NaN that amd64 CPUs produce for an operation: the first operand that is a NaN, or else a
// negative NaN. Other CPUs produce a positive NaN or take the second operand, and scripts can store those bits.
func notNumber(first, second float64) float64 {
	const quiet, negative = 1 << 51, 0xfff8 << 48
	switch {
	case first != first:
		return math.Float64frombits(math.Float64bits(first) | quiet)
	case second != second:
		return math.Float64frombits(math.Float64bits(second) | quiet)
	}
	return math.Float64frombits(negative)
}

// plus, minus and times compute a+b, a-b and a*b of two numbers in an expression. For sums and products, a NaN in the
// second operand takes precedence.
func plus(a, b float64) float64 {
	if n := a + b; n == n {
		return n
	}
	return notNumber(b, a)
}

func minus(a, b float64) float64 {
	if n := a - b; n == n {
		return n
	}
	return notNumber(a, b)
}

func times(a, b float64) float64 {
	if n := a * b; n == n {
		return n
	}
	return notNumber(b, a)
}

func squareRoot(a float64) float64 {
	if n := math.Sqrt(a); n == n {
		return n
	}
	return notNumber(a, a)
}

// numberOr returns a version of f that passes a NaN through unchanged. Some CPUs would change one of its bits.
func numberOr(f func(float64) float64) func(float64) float64 {
	return func(a float64) float64 {
		if a != a {
			return a
		}
		return f(a)
	}
}
