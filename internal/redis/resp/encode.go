package resp

import (
	"bytes"
	"math"
	"strconv"
)

const (
	crlf     = "\r\n"
	pairHead = "*2\r\n"
)

// Append appends the reply's RESP2 or RESP3 encoding to dst. It allocates only to grow dst.
func (r Reply) Append(dst []byte, proto int) []byte {
	if r.Kind == None {
		return dst
	}
	return r.append(dst, proto)
}

func (r *Reply) append(dst []byte, proto int) []byte {
	if r.Stream != nil {
		return r.Stream.append(dst, proto)
	}
	switch r.Kind {
	case Simple:
		return appendLine(append(dst, '+'), r.Text)
	case Error:
		return appendLine(append(dst, '-'), r.Text)
	case Integer:
		return appendNumber(dst, ':', r.Int)
	case Bulk:
		return r.appendBulk(dst)
	case Array, Map, Pairs, PairMap, Set, Push:
		return r.appendElems(dst, proto)
	case Double:
		return r.appendDouble(dst, proto)
	case Boolean:
		return appendBool(dst, proto, r.Int != 0)
	case BigNumber:
		if proto == 3 {
			return appendLine(append(dst, '('), r.Text)
		}
		return appendString(dst, '$', r.Text)
	case Verbatim:
		return appendVerbatim(dst, proto, r.Text)
	case Either:
		return r.In(proto).append(dst, proto)
	case Encoded:
		return append(dst, r.Bytes...)
	case NullArray:
		if proto != 3 {
			return append(dst, "*-1\r\n"...)
		}
	}
	if proto == 3 {
		return append(dst, "_\r\n"...)
	}
	return append(dst, "$-1\r\n"...)
}

// appendLine appends s and CRLF. Line breaks in s are replaced by spaces to prevent reply injection.
func appendLine(dst []byte, s string) []byte {
	start := len(dst)
	dst = append(dst, s...)
	for i := start; i < len(dst); i++ {
		if dst[i] == '\r' || dst[i] == '\n' {
			dst[i] = ' '
		}
	}
	return append(dst, crlf...)
}

func appendNumber(dst []byte, mark byte, n int64) []byte {
	switch { // most numbers are lengths of short strings
	case uint64(n) < 10:
		return append(dst, mark, '0'+byte(n), '\r', '\n')
	case uint64(n) < 100:
		return append(dst, mark, '0'+byte(n)/10, '0'+byte(n)%10, '\r', '\n')
	}
	dst = strconv.AppendInt(append(dst, mark), n, 10)
	return append(dst, crlf...)
}

func appendString[S string | []byte](dst []byte, mark byte, s S) []byte {
	dst = appendNumber(dst, mark, int64(len(s)))
	dst = append(dst, s...)
	return append(dst, crlf...)
}

func (r *Reply) appendBulk(dst []byte) []byte {
	if r.Bytes == nil {
		return appendString(dst, '$', r.Text)
	}
	dst = appendNumber(dst, '$', int64(len(r.Bytes)))
	dst = append(dst, r.Bytes...)
	return append(dst, crlf...)
}

// written returns the Elems to write for an aggregate, and the number of elements that they represent.
func (r *Reply) written() (elems []Reply, count int) {
	count = len(r.Elems)
	switch {
	case r.count != 0:
		return r.Elems, int(r.count)
	case r.Kind == Map || r.Kind == Pairs || r.Kind == PairMap:
		count &^= 1
	}
	return r.Elems[:count], count
}

func (r *Reply) appendElems(dst []byte, proto int) []byte {
	elems, count := r.written()
	mark, count := aggregateMark(r.Kind, count, proto)
	dst = appendNumber(dst, mark, int64(count))
	if needsPairHeads(r.Kind, elems, proto) {
		return appendPairs(dst, elems, proto)
	}
	for i := range elems {
		dst = elems[i].append(dst, proto)
	}
	return dst
}

// aggregateMark returns the type byte and the length for an aggregate's RESP header.
func aggregateMark(kind Kind, elems, proto int) (mark byte, count int) {
	switch {
	case kind == Bulk:
		return '$', elems
	case isNested(kind, proto):
		return '*', elems / 2
	case proto == 3:
		switch kind {
		case Map, PairMap:
			return '%', elems / 2
		case Set:
			return '~', elems
		case Push:
			return '>', elems
		}
	}
	return '*', elems
}

func appendBool(dst []byte, proto int, b bool) []byte {
	switch {
	case proto == 3 && b:
		return append(dst, "#t\r\n"...)
	case proto == 3:
		return append(dst, "#f\r\n"...)
	case b:
		return append(dst, ":1\r\n"...)
	}
	return append(dst, ":0\r\n"...)
}

// verbatimPrefix is the length of "txt:".
const verbatimPrefix = 4

func appendVerbatim(dst []byte, proto int, s string) []byte {
	if proto == 3 {
		return appendString(dst, '=', s)
	}
	return appendString(dst, '$', s[min(verbatimPrefix, len(s)):])
}

// VerbatimText returns the text of a Verbatim reply without its format.
func (r *Reply) VerbatimText() string { return r.Text[min(verbatimPrefix, len(r.Text)):] }

func (r *Reply) appendDouble(dst []byte, proto int) []byte {
	var scratch [64]byte
	digits := append(scratch[:0], r.Text...)
	if r.Text == "" {
		digits = AppendDouble(digits, r.Float)
	}
	if proto == 3 {
		dst = append(append(dst, ','), digits...)
		return append(dst, crlf...)
	}
	return appendString(dst, '$', digits)
}

// AppendDouble writes f as Redis 7.2 prints scores: integers up to half of the int64 range in
// full, everything else with the fewest digits that read back as f, and an exponent only for
// numbers that would need many zeros. (Redis 7.0 printed 17 digits instead.)
func AppendDouble(dst []byte, f float64) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, "nan"...)
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case f == 0 && math.Signbit(f):
		return append(dst, "-0"...)
	}
	if math.Abs(f) <= math.MaxInt64/2 && f == math.Trunc(f) {
		return strconv.AppendInt(dst, int64(f), 10)
	}
	// Most scores have few decimals. A number of up to 15 digits that reads back as f is the only such number.
	const million = 1e6
	millionths := math.Floor(float64(math.Abs(f)*million) + 0.5)
	if millionths < 1e15 && millionths/million == math.Abs(f) {
		if f < 0 {
			dst = append(dst, '-')
		}
		dst = append(strconv.AppendUint(dst, uint64(millionths)/million, 10), '.')
		for rest := uint64(millionths) % million; rest > 0; rest = rest * 10 % million {
			dst = append(dst, '0'+byte(rest*10/million))
		}
		return dst
	}
	if 1e-3 <= math.Abs(f) && math.Abs(f) < 1e4 { // no number of digits leads to an exponent
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	}
	// Scientific notation of strconv: an optional sign, d.ddd, e, sign, exponent.
	var scratch [32]byte
	sci := strconv.AppendFloat(scratch[:0], f, 'e', -1, 64)
	e := bytes.IndexByte(sci, 'e')
	exponent, _ := strconv.Atoi(string(sci[e+1:])) // strconv wrote it
	digits := 0
	for _, c := range sci[:e] {
		if '0' <= c && c <= '9' {
			digits++
		}
	}
	scale := exponent - digits + 1 // f is its digits, as an integer, times 10^scale
	switch {
	case scale >= 0 && exponent < digits+7, -7 < scale && scale < 0:
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	case exponent >= 0:
		dst = append(append(dst, sci[:e]...), "e+"...)
	default:
		dst = append(append(dst, sci[:e]...), 'e')
	}
	return strconv.AppendInt(dst, int64(exponent), 10)
}

// isNested reports whether an aggregate's elements are encoded as nested two-element arrays.
func isNested(kind Kind, proto int) bool {
	return kind == Pairs && proto == 3 || kind == PairMap && proto != 3
}

// needsPairHeads is like isNested, but returns false for a Builder's pieces. Those already include the pair headers, so
// they start with an Encoded reply.
func needsPairHeads(kind Kind, elems []Reply, proto int) bool {
	return isNested(kind, proto) && len(elems) > 0 && elems[0].Kind != Encoded
}

// appendPairs encodes each pair of elements as a two-element array.
func appendPairs(dst []byte, elems []Reply, proto int) []byte {
	for i := range elems {
		if i%2 == 0 {
			dst = append(dst, pairHead...)
		}
		dst = elems[i].append(dst, proto)
	}
	return dst
}
