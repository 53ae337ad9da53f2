package command

import (
	"bytes"
	"math"
	"strconv"
)

// Scores, weights and coordinates are parsed as C's strtod does.

// parseDouble parses a number or an infinity. It rejects NaN, leading spaces, and numbers out of the range of a double.
func parseDouble(b []byte) (float64, bool) {
	if n, ok := parseInt(b); ok { // most scores are integers, and the conversion rounds as strtod does
		return float64(n), true
	}
	f, inRange, ok := strtod(b)
	return f, ok && inRange
}

// parseScoreBound parses a limit of a range of scores, which is exclusive after "(". As in Redis, it accepts
// leading spaces, no text means 0, and a number out of range becomes the nearest double.
func parseScoreBound(arg []byte) (bound float64, open, ok bool) {
	text, open := bytes.CutPrefix(cString(arg), []byte("("))
	if len(text) == 0 {
		return 0, open, true
	}
	bound, _, ok = strtod(bytes.TrimLeft(text, " \t\n\v\f\r"))
	return bound, open, ok
}

// strtod parses a number. inRange is false if it was too large, or so small that it became zero.
func strtod(text []byte) (f float64, inRange, ok bool) {
	unsigned, negative := cutSign(text)
	if isInfinity(unsigned) {
		if negative {
			return math.Inf(-1), true, true
		}
		return math.Inf(1), true, true
	}
	digits, base := cutBase(unsigned)
	significant, _, ok := splitFloat(digits, base)
	if !ok {
		return 0, false, false
	}
	number := string(unsigned)
	if base == 16 && !bytes.ContainsAny(digits, "pP") {
		number += "p0"
	}
	f, err := strconv.ParseFloat(number, 64) // the syntax is valid: the only possible error is the range
	inRange = err == nil && (f != 0 || len(significant) == 0)
	if negative {
		f = -f
	}
	return f, inRange, true
}
