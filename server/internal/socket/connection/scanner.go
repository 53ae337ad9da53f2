package connection

import (
	"fmt"
	"math"
)

// Redis's limits for requests.
const (
	lineBytesMax = 64 << 10      // an inline command, or the header line of an array or a bulk string
	countMax     = math.MaxInt32 // elements of an array
	lengthMax    = 512 << 20     // bytes of a bulk string
)

// Limits of this server, beside proto-max-bulk-len. A request beyond them is read to its end and refused.
const (
	wordsMax = 1 << 20 // arguments
	// RequestSlack is how much longer than proto-max-bulk-len a request may be: it allows for a value of
	// that length with its key and options.
	RequestSlack = 1 << 20
)

// verdict is the result of scanner.scan.
type verdict uint8

const (
	needMore verdict = iota // the request continues beyond the bytes given
	whole                   // a request ends here
	empty                   // an array without elements ends here: nothing to execute
	broken                  // the request violates the protocol, see scanner.violation
)

// state is the scanner's position within a request.
type state uint8

const (
	inCount   state = iota // before the first byte, or in "*3"
	afterCR                // the count is known, its line feed is to come
	inHeader               // before or in "$5"
	afterBulk              // the length is known, its line feed is to come
	inBody                 // in the bytes of a bulk string or the CRLF after them
)

// scanner incrementally finds the boundaries of RESP arrays. It examines each header byte once and skips over bulk
// strings, so its cost does not depend on how the input is fragmented. It parses numbers exactly as Redis does. Redis
// does not check the CRLF after a string or the LF after a header, but redcon does, so the scanner overwrites those
// bytes with the expected ones.
type scanner struct {
	state     state
	first     byte   // of the header line of a bulk string
	negative  bool   // the number in this line has a minus
	badNumber bool   // the line is not a valid number
	digits    uint8  // the digits of the number so far
	number    uint64 // the absolute value of the number
	line      int    // bytes of this line so far
	words     int64  // bulk strings to come
	body      int64  // bytes of this bulk string to come, CRLF included
	size      int64  // bytes of this request so far

	refusal   string // why the present request will not be executed
	violation string // Redis's text, set together with the verdict broken
}

// scan consumes b up to the end of a request, and returns the number of bytes consumed. That is len(b) unless the
// verdict is whole, empty or broken. After whole or empty, the scanner expects a new request, which must start with
// '*'.
func (s *scanner) scan(b []byte, limits bounds) (int, verdict) {
	if s.state == inCount && s.line == 0 && !limits.unauthenticated {
		if n := ScanSimple(b, nil); n > 0 {
			return n, whole
		}
	}
	i := 0
	for i < len(b) {
		switch s.state {
		case inCount, inHeader:
			n, found := s.scanLine(b[i:])
			i += n
			if s.line > lineBytesMax {
				return i, s.breaks(s.lineTooLong())
			}
			if found {
				s.state++
			}
		case afterCR:
			b[i] = '\n'
			i++
			if v := s.startArray(limits); v != needMore {
				return i, v
			}
		case afterBulk:
			b[i] = '\n'
			i++
			if v := s.startBulk(int64(i), limits); v != needMore {
				return i, v
			}
		case inBody:
			i += s.skip(b[i:])
			if s.body == 0 && s.endBulk() {
				return i, whole
			}
		}
	}
	s.size += int64(i)
	return i, needMore
}

// Redis's limits for requests of clients that have yet to log in.
const (
	unauthenticatedWords = 10
	unauthenticatedBulk  = 16384
)

// bounds are the limits of a request.
type bounds struct {
	bulk            int64 // bytes of an argument
	unauthenticated bool
}

// ScanSimple is the scanner's fast path. It returns the length of the request at the start of b if the request is
// complete, well formed, and has no number longer than five digits, which rules out oversized arguments. Otherwise it
// returns 0. If args is not nil, the arguments are appended to it.
func ScanSimple(b []byte, args *[][]byte) int {
	words, i := scanNumber(b, 1)
	if words == 0 {
		return 0
	}
	for ; words > 0; words-- {
		if i >= len(b) || b[i] != '$' {
			return 0
		}
		length, start := scanNumber(b, i+1)
		i = start + length + 2
		if start == 0 || i > len(b) || b[i-2] != '\r' || b[i-1] != '\n' {
			return 0
		}
		if args != nil {
			*args = append(*args, b[start:i-2])
		}
	}
	return i
}

// scanNumber parses the number and CRLF at b[i:]. next is the start of the following line, or 0 on failure.
func scanNumber(b []byte, i int) (n, next int) {
	for start := i; i+1 < len(b); i++ {
		d := b[i] - '0'
		if d > 9 {
			if b[i] != '\r' || b[i+1] != '\n' || i == start || i > start+5 ||
				b[start] == '0' && i > start+1 {
				break
			}
			return n, i + 2
		}
		n = n*10 + int(d)
	}
	return 0, 0
}

// scanLine consumes a header line through its carriage return. It overwrites the offending bytes of an invalid line,
// because redcon may see part of the line and must not send its own error.
func (s *scanner) scanLine(b []byte) (n int, found bool) {
	if s.line == 0 {
		s.first = b[0] // '*' or what should be '$'
		if s.state == inHeader {
			b[0] = '$'
		}
		if s.first == '\r' {
			return 1, true
		}
		s.line = 1
		n = 1
	}
	for n < len(b) && b[n] != '\r' {
		s.digit(b[n])
		if b[n] == '\n' {
			b[n] = ' '
		}
		s.line++
		n++
	}
	if n == len(b) {
		return n, false
	}
	return n + 1, true
}

// digit adds a byte to the number of this line. As in Redis there are no plus signs, no spaces
// and no leading zeros.
func (s *scanner) digit(c byte) {
	d := uint64(c - '0')
	switch {
	case c == '-' && s.digits == 0 && !s.negative:
		s.negative = true
		return
	case d > 9, s.digits == 19, s.digits == 1 && s.number == 0, d == 0 && s.negative && s.digits == 0:
		s.badNumber = true
		return
	}
	s.number = s.number*10 + d
	s.digits++
}

// value returns the number of this line and gets ready for the next line.
func (s *scanner) value() (v int64, ok bool) {
	ok = !s.badNumber && s.digits > 0
	switch {
	case s.negative && s.number <= math.MaxInt64+1:
		v = -int64(s.number)
	case !s.negative && s.number <= math.MaxInt64:
		v = int64(s.number)
	default:
		ok = false
	}
	s.negative = false
	s.badNumber = false
	s.digits = 0
	s.number = 0
	s.line = 0
	return v, ok
}

func (s *scanner) startArray(limits bounds) verdict {
	words, ok := s.value()
	if !ok || words > countMax {
		return s.breaks("invalid multibulk length")
	}
	if words > unauthenticatedWords && limits.unauthenticated {
		return s.breaks("unauthenticated multibulk length")
	}
	if words <= 0 {
		*s = scanner{}
		return empty
	}
	if words > wordsMax {
		s.refusal = fmt.Sprintf("ERR a command may have at most %d arguments, and this one has %d", wordsMax, words)
	}
	s.words = words
	s.state = inHeader
	return needMore
}

// startBulk begins a bulk string. done is the number of bytes consumed so far by the current call to scan.
func (s *scanner) startBulk(done int64, limits bounds) verdict {
	first := s.first
	length, ok := s.value()
	switch {
	case first == '\r' || first == '\n':
		return s.breaks("expected '$', got ' '") // line breaks can't be in an error's text
	case first != '$':
		return s.breaks("expected '$', got '" + string([]byte{first}) + "'")
	case !ok || length < 0 || length > max(lengthMax, limits.bulk):
		return s.breaks("invalid bulk length")
	case length > unauthenticatedBulk && limits.unauthenticated:
		return s.breaks("unauthenticated bulk length")
	case s.refusal != "":
	case length > limits.bulk:
		s.refusal = fmt.Sprintf("ERR an argument may have at most %d bytes (proto-max-bulk-len), and this one has %d",
			limits.bulk, length)
	case s.size+done+length > limits.bulk+RequestSlack:
		s.refusal = fmt.Sprintf("ERR a command may have at most %d bytes (proto-max-bulk-len and 1 MB): "+
			"send less at once", limits.bulk+RequestSlack)
	}
	s.body = length + 2
	s.state = inBody
	return needMore
}

// skip consumes the available part of a bulk string, and normalizes its trailing CRLF.
func (s *scanner) skip(b []byte) int {
	n := int(min(int64(len(b)), s.body))
	s.body -= int64(n)
	switch s.body {
	case 0:
		b[n-1] = '\n'
		if n > 1 {
			b[n-2] = '\r'
		}
	case 1:
		b[n-1] = '\r'
	}
	return n
}

// endBulk advances to the next bulk string, and reports whether the request is complete instead.
func (s *scanner) endBulk() bool {
	s.words--
	if s.words == 0 {
		*s = scanner{refusal: s.refusal}
		return true
	}
	s.state = inHeader
	return false
}

func (s *scanner) lineTooLong() string {
	if s.state == inCount {
		return "too big mbulk count string"
	}
	return "too big bulk count string"
}

func (s *scanner) breaks(text string) verdict {
	s.violation = text
	return broken
}
