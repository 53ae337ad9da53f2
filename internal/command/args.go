package command

import (
	"bytes"
	"math"
	"math/big"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// cString returns an argument up to its first NUL byte. Redis compares options and prints arguments as C
// strings: to it "NX\x00..." is the option NX.
func cString(arg []byte) []byte {
	if i := bytes.IndexByte(arg, 0); i >= 0 {
		return arg[:i]
	}
	return arg
}

// isOption reports whether arg is the option with this name, ignoring case. The name is given in upper case.
func isOption(arg []byte, name string) bool {
	if len(arg) < len(name) || len(arg) > len(name) && arg[len(name)] != 0 {
		return false
	}
	for i := range len(name) {
		c := arg[i]
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		if c != name[i] {
			return false
		}
	}
	return true
}

// parseInt parses a 64-bit integer. Like Redis it accepts only the form that resp.Decimal prints: no "+1", " 1"
// or "01".
func parseInt(b []byte) (int64, bool) { return fsm.ParseInt(b) }

// addInts adds two integers. ok is false if the sum is out of range.
func addInts(a, b int64) (sum int64, ok bool) {
	if b < 0 && a < math.MinInt64-b || b > 0 && a > math.MaxInt64-b {
		return 0, false
	}
	return a + b, true
}

// numKeysProblem is the reason for which splitKeys rejects a call. Each command maps it to its own error text.
type numKeysProblem uint8

const (
	numKeysOK numKeysProblem = iota
	numKeysNotInteger
	numKeysNegative
	numKeysZero
	numKeysTooMany // more than there are arguments
)

// splitKeys splits "numkeys key... rest..." into the keys and the remaining arguments.
func splitKeys(args [][]byte) (keys, rest [][]byte, problem numKeysProblem) {
	n, ok := parseInt(args[0])
	switch {
	case !ok:
		return nil, nil, numKeysNotInteger
	case n < 0:
		return nil, nil, numKeysNegative
	case n == 0:
		return args[1:1], args[1:], numKeysZero
	case n > int64(len(args)-1):
		return nil, nil, numKeysTooMany
	}
	return args[1 : 1+n], args[1+n:], numKeysOK
}

// parseInt32 parses an integer of 32 bits, where Redis has a C int. The reply is the error, or the zero Reply.
func parseInt32(b []byte) (int, resp.Reply) {
	n, ok := parseInt(b)
	switch {
	case !ok:
		return 0, errNotInteger
	case n < math.MinInt32 || n > math.MaxInt32:
		return 0, errIntRange
	}
	return int(n), resp.Reply{}
}

// ParseDB parses the number of a database. The reply is the error, or the zero Reply.
func ParseDB(arg []byte) (int, resp.Reply) {
	db, bad := parseInt32(arg)
	if bad.IsError() {
		return 0, bad
	}
	if db < 0 || db >= fsm.Databases {
		return 0, errDBRange
	}
	return db, resp.Reply{}
}

// INCRBYFLOAT and the like compute as Redis does on x86: with long doubles, which have a mantissa of 64 bits.
const (
	floatBytesMax     = 5*1024 - 1 // longest accepted text
	floatPrecision    = 64
	floatExponentMax  = 16384  // of the largest long double, with a mantissa in [0.5, 1)
	floatExponentHalf = -16445 // of half the smallest long double above zero
	decimalExponentAt = 4960   // powers of ten at least this far from 0 are out of range
)

// parseFloat parses a number as C's strtold does: decimal or hexadecimal digits with an exponent, or an infinity. It
// rejects NaN, leading spaces, trailing text, and numbers that are out of the range of a long double.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) == 0 || len(b) > floatBytesMax {
		return nil, false
	}
	text, negative := cutSign(b)
	if isInfinity(text) {
		return new(big.Float).SetInf(negative), true
	}
	text, base := cutBase(text)
	digits, exponent, ok := splitFloat(text, base)
	if !ok {
		return nil, false
	}
	f, ok := makeFloat(digits, exponent, base)
	if ok && negative {
		f.Neg(f)
	}
	return f, ok
}

// splitFloat parses digits with an optional point and exponent. The value is digits * 10^exponent for base
// 10, and digits * 2^exponent for base 16. Leading zeros are dropped, so that zero has no digits.
func splitFloat(text []byte, base int) (digits []byte, exponent int, ok bool) {
	mark, digitBits := byte('e'), 1
	if base == 16 {
		mark, digitBits = 'p', 4
	}
	point, seen := false, false
	i := 0
	for ; i < len(text); i++ {
		c := text[i]
		if c == '.' && !point {
			point = true
			continue
		}
		if !isDigit(c, base) {
			break
		}
		seen = true
		if point {
			exponent -= digitBits
		}
		if c != '0' || len(digits) > 0 {
			digits = append(digits, c)
		}
	}
	if !seen {
		return nil, 0, false
	}
	if i == len(text) {
		return digits, exponent, true
	}
	if text[i]|0x20 != mark {
		return nil, 0, false
	}
	power, ok := parseExponent(text[i+1:])
	return digits, exponent + power, ok
}

// parseExponent parses a decimal exponent. Exponents far out of range are clamped to a number that is still
// out of range.
func parseExponent(text []byte) (int, bool) {
	const enough = 1 << 20
	text, negative := cutSign(text)
	n := 0
	for _, c := range text {
		if !isDigit(c, 10) {
			return 0, false
		}
		n = min(n*10+int(c-'0'), enough)
	}
	if negative {
		n = -n
	}
	return n, len(text) > 0
}

func isDigit(c byte, base int) bool {
	if base == 16 && 'a' <= c|0x20 && c|0x20 <= 'f' {
		return true
	}
	return '0' <= c && c <= '9'
}

// makeFloat returns the long double nearest to the exact value.
func makeFloat(digits []byte, exponent, base int) (*big.Float, bool) {
	f := new(big.Float).SetPrec(floatPrecision)
	if len(digits) == 0 {
		return f, true
	}
	mantissa, ok := new(big.Int).SetString(string(digits), base)
	if !ok {
		return nil, false
	}
	if base == 16 {
		f.SetInt(mantissa)
		f.SetMantExp(f, exponent)
		return f, inFloatRange(f)
	}
	// Without this check the power could have a billion digits.
	if at := len(digits) + exponent; at > decimalExponentAt || at < -decimalExponentAt {
		return nil, false
	}
	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(exponent, -exponent))), nil)
	if exponent >= 0 {
		f.SetInt(mantissa.Mul(mantissa, power))
	} else {
		f.SetRat(new(big.Rat).SetFrac(mantissa, power))
	}
	return f, inFloatRange(f)
}

// inFloatRange returns false for a number that a long double would round to infinity or to zero. The limit at
// the lower end is half of the smallest long double, a power of two, which itself rounds to zero.
func inFloatRange(f *big.Float) bool {
	e := f.MantExp(nil)
	return e <= floatExponentMax &&
		(e > floatExponentHalf || e == floatExponentHalf && f.MinPrec() > 1)
}

// addFloats adds two long doubles. ok is false if the sum is not finite.
func addFloats(a, b *big.Float) (sum *big.Float, ok bool) {
	if a.IsInf() || b.IsInf() {
		return nil, false
	}
	sum = new(big.Float).SetPrec(floatPrecision).Add(a, b)
	return sum, sum.MantExp(nil) <= floatExponentMax
}

// formatFloat prints 17 digits after the point, without trailing zeros.
func formatFloat(f *big.Float) []byte {
	text := f.Append(nil, 'f', 17)
	text = bytes.TrimRight(text, "0")
	text = bytes.TrimSuffix(text, []byte("."))
	if string(text) == "-0" {
		return []byte("0")
	}
	return text
}

// parseIntPair parses the first two of args as integers.
func parseIntPair(args [][]byte) (first, second int64, bad resp.Reply) {
	first, firstOK := parseInt(args[0])
	second, secondOK := parseInt(args[1])
	if !firstOK || !secondOK {
		return 0, 0, errNotInteger
	}
	return first, second, resp.Reply{}
}

// parsePopCount parses the optional count of LPOP, SPOP and the like, which is args[2]. The default is 1.
func parsePopCount(args [][]byte) (int64, resp.Reply) {
	if len(args) < 3 {
		return 1, resp.Reply{}
	}
	count, ok := parseInt(args[2])
	return count, unless(ok && count >= 0, errNotPositive)
}

// cutSign removes a leading + or - from the text of a number.
func cutSign(text []byte) (unsigned []byte, negative bool) {
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		return text[1:], text[0] == '-'
	}
	return text, false
}

// cutBase removes the prefix 0x from the text of a hexadecimal number.
func cutBase(text []byte) (digits []byte, base int) {
	if len(text) > 2 && text[0] == '0' && text[1]|0x20 == 'x' {
		return text[2:], 16
	}
	return text, 10
}

func isInfinity(text []byte) bool {
	return bytes.EqualFold(text, []byte("inf")) || bytes.EqualFold(text, []byte("infinity"))
}

// strtoull parses a decimal number as the C function does: a minus sign negates the number modulo 2^64.
func strtoull(text []byte) (uint64, bool) {
	digits, negative := cutSign(text)
	n, err := strconv.ParseUint(string(digits), 10, 64)
	if negative {
		n = -n
	}
	return n, err == nil
}
