package jsontype

import (
	"bytes"
	"errors"
	"math"
	"strconv"

	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/numeric/detmath"
)

const (
	// printCost is the cost of printing a floating-point number, and powerCost that of a power.
	printCost = 1
	powerCost = 20
	// integerDigitsSafe is how many digits always fit into 64 bits, and floatDigitsSafe how many survive a round trip
	// through a float64.
	integerDigitsSafe = 18
	floatDigitsSafe   = 15
)

var errNotFinite = errors.New("result is not a number")

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isFinite(f float64) bool { return !math.IsInf(f, 0) && !math.IsNaN(f) }

// digits consumes at least one digit.
func (p *parser) digits() []byte {
	start := p.at
	for isDigit(p.peek()) {
		p.at++
	}
	if p.at == start {
		p.failIn("a value", "invalid number")
	}
	return p.in[start:p.at]
}

func (p *parser) number() {
	start := p.at
	if p.peek() == '-' {
		p.at++
	}
	whole := p.digits()
	if p.err == nil && len(whole) > 1 && whole[0] == '0' {
		p.at -= len(whole) - 1
		p.fail("invalid number")
	}
	var fraction []byte
	if p.peek() == '.' {
		p.at++
		fraction = p.digits()
	}
	hasExponent := p.peek()|0x20 == 'e'
	if hasExponent {
		p.at++
		if p.peek() == '+' || p.peek() == '-' {
			p.at++
		}
		p.digits()
	}
	switch text := p.in[start:p.at]; {
	case p.err != nil:
	case !hasExponent && (fraction == nil && isInteger(text) || fraction != nil && isShortest(whole, fraction)):
		p.out = append(p.out, text...)
	default:
		p.store.AddCost(jsonpath.NumberCost(text) + printCost)
		f, err := strconv.ParseFloat(string(text), 64)
		if err != nil {
			p.at--
			p.fail("number out of range")
			return
		}
		p.out = appendFloat(p.out, f)
	}
}

// isInteger reports whether a number without fraction and exponent is stored as an integer, with or without a sign.
func isInteger(text []byte) bool {
	var err error
	switch {
	case len(text) <= integerDigitsSafe:
		return string(text) != "-0"
	case text[0] == '-':
		_, err = strconv.ParseInt(string(text), 10, 64)
	default:
		_, err = strconv.ParseUint(string(text), 10, 64)
	}
	return err == nil
}

// isShortest reports whether appendFloat is sure to print a number with these digits, so that the number needs no
// conversion.
func isShortest(whole, fraction []byte) bool {
	return len(whole)+len(fraction) <= floatDigitsSafe && (len(fraction) == 1 || fraction[len(fraction)-1] != '0') &&
		!bytes.HasPrefix(fraction, []byte("00000"))
}

// appendFloat prints a finite number as Redis does: with the fewest digits that read back as the number, and always
// with a fraction or an exponent.
func appendFloat(dst []byte, f float64) []byte {
	start := len(dst)
	if size := math.Abs(f); size == 0 || 1e-5 <= size && size < 1e16 {
		dst = strconv.AppendFloat(dst, f, 'f', -1, 64)
		if bytes.IndexByte(dst[start:], '.') < 0 {
			dst = append(dst, ".0"...)
		}
		return dst
	}
	dst = strconv.AppendFloat(dst, f, 'e', -1, 64)
	afterE := bytes.LastIndexByte(dst, 'e') + 1
	exponent, _ := strconv.Atoi(string(dst[afterE:]))
	return strconv.AppendInt(dst[:afterE], int64(exponent), 10)
}

// Operator is an arithmetic operation.
type Operator uint8

// The operators of JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY.
const (
	Add Operator = iota
	Multiply
	Power
)

// Cost returns the cost of Apply.
func (o Operator) Cost(a, b []byte) int64 {
	cost := jsonpath.NumberCost(a) + jsonpath.NumberCost(b) + printCost
	if o == Power {
		cost += powerCost
	}
	return cost
}

// Apply returns the result for two numbers in compact text. Two signed integers give an integer, which wraps around as
// in Redis 8.0.
func (o Operator) Apply(a, b []byte) ([]byte, error) {
	i, errA := strconv.ParseInt(string(a), 10, 64)
	j, errB := strconv.ParseInt(string(b), 10, 64)
	if errA == nil && errB == nil && (o != Power || j >= 0) {
		return strconv.AppendInt(nil, o.onIntegers(i, j), 10), nil
	}
	x, _ := strconv.ParseFloat(string(a), 64)
	y, _ := strconv.ParseFloat(string(b), 64)
	result := o.onFloats(x, y)
	if !isFinite(result) {
		return nil, errNotFinite
	}
	return appendFloat(nil, result), nil
}

func (o Operator) onIntegers(a, b int64) int64 {
	switch o {
	case Add:
		return a + b
	case Multiply:
		return a * b
	}
	power := int64(1)
	for ; b > 0; a, b = a*a, b/2 {
		if b%2 == 1 {
			power *= a
		}
	}
	return power
}

func (o Operator) onFloats(a, b float64) float64 {
	switch o {
	case Add:
		return a + b
	case Multiply:
		return a * b
	}
	return detmath.Pow(a, b)
}
