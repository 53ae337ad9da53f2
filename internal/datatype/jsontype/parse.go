package jsontype

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
)

const (
	// SizeMax is the length of the longest document, in bytes of compact text.
	SizeMax = 64 << 20
	// DepthMax is the number of levels of the deepest document. As in Redis, the values inside the innermost array or
	// object are a level, even if there are none.
	DepthMax = 128
	// nestingMax is how many arrays and objects may be inside each other.
	nestingMax = DepthMax - 1

	parsedBytesPerUnit = 16
	// comparisonsPerUnit is how many names are compared for one unit of cost.
	comparisonsPerUnit = 4
)

var (
	//lint:ignore ST1005 the text is that of Redis
	errUTF8  = errors.New("Couldn't parse as UTF-8 string")
	errDepth = fmt.Errorf("ERR recursion limit exceeded: a document has at most %d levels", DepthMax)
)

func checkSize(limits datatype.Limits, size int) error {
	if limit := limits.Scaled(SizeMax); int64(size) > limit {
		return fmt.Errorf("ERR a document has at most %d bytes", limit)
	}
	return nil
}

// Parse validates JSON and returns its compact text, which has no whitespace, canonical strings and numbers, and no
// duplicate member names. The parser is hand-written because its errors must match Redis's in cause and position, and
// because a library upgrade must never change stored bytes.
func Parse(store datatype.Store, input []byte) ([]byte, error) {
	store.AddCost(int64(len(input)) / parsedBytesPerUnit)
	if !utf8.Valid(input) {
		return nil, errUTF8
	}
	p := parser{store: store, in: input, outMax: int(store.Scaled(SizeMax))}
	p.out = make([]byte, 0, min(len(input), p.outMax))
	p.value(0)
	p.skipSpace()
	if p.at < len(input) {
		p.fail("trailing characters")
	}
	if p.err != nil {
		return nil, p.err
	}
	return p.out, nil
}

// parser is a recursive descent JSON parser. On the first error it skips to the end of the input, which terminates all
// loops.
type parser struct {
	store  datatype.Store
	in     []byte
	at     int
	out    []byte
	outMax int
	err    error
}

func (p *parser) stop(err error) {
	if p.err == nil {
		p.err = err
		p.at = len(p.in)
	}
}

// fail records a syntax error at the current byte, or at the last byte if the input is exhausted.
func (p *parser) fail(cause string) {
	if p.err != nil {
		return
	}
	read := p.in[:min(p.at+1, len(p.in))]
	line := 1 + bytes.Count(read, []byte("\n"))
	column := len(read) - 1 - bytes.LastIndexByte(read, '\n')
	p.stop(fmt.Errorf("%s at line %d column %d", cause, line, column))
}

// failIn is like fail, but reports an "EOF while parsing" error at the end of the input.
func (p *parser) failIn(what, cause string) {
	if p.at >= len(p.in) {
		cause = "EOF while parsing " + what
	}
	p.fail(cause)
}

// peek returns the current byte, or 0 at the end.
func (p *parser) peek() byte {
	if p.at < len(p.in) {
		return p.in[p.at]
	}
	return 0
}

// skipSpace is peek after white space.
func (p *parser) skipSpace() byte {
	for ; p.at < len(p.in); p.at++ {
		if c := p.in[p.at]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// keep copies the current byte.
func (p *parser) keep() {
	p.out = append(p.out, p.in[p.at])
	p.at++
}

// hasRoom reports whether the text may grow by some bytes.
func (p *parser) hasRoom(bytes int) bool {
	if len(p.out)+bytes > p.outMax {
		p.stop(checkSize(p.store, len(p.out)+bytes))
	}
	return p.err == nil
}

func (p *parser) value(depth int) {
	switch c := p.skipSpace(); {
	case c == '"':
		p.quoted()
	case c == '-' || isDigit(c):
		p.number()
	case (c == '{' || c == '[') && depth == nestingMax:
		p.fail("recursion limit exceeded")
	case c == '{':
		p.object(depth)
	case c == '[':
		for more := p.begin(']', "a list"); more; more = p.next(']', "a list") {
			p.value(depth + 1)
		}
	case c == 't':
		p.word("true")
	case c == 'f':
		p.word("false")
	case c == 'n':
		p.word("null")
	default:
		p.failIn("a value", "expected value")
	}
	p.hasRoom(0)
}

func (p *parser) word(word string) {
	for i := range len(word) {
		if p.peek() != word[i] {
			p.failIn("a value", "expected ident")
			return
		}
		p.keep()
	}
}

// begin consumes the opening bracket of an array or an object, and reports whether a child follows.
func (p *parser) begin(closing byte, what string) bool {
	p.keep()
	switch {
	case p.skipSpace() == closing:
		p.keep()
		return false
	case p.at == len(p.in):
		p.failIn(what, "")
	}
	return p.err == nil
}

// next consumes what follows a child, and reports whether another child follows.
func (p *parser) next(closing byte, what string) bool {
	switch p.skipSpace() {
	case closing:
		p.keep()
		return false
	case ',':
		p.keep()
		if p.skipSpace() == closing {
			p.fail("trailing comma")
		}
	default:
		p.failIn(what, "expected `,` or `"+string(closing)+"`")
	}
	return p.err == nil
}

// member locates an object member in the compact text. The offsets are 32 bits wide, since an object may have millions
// of members.
type member struct{ lead, start, end int32 }

func (p *parser) object(depth int) {
	start := len(p.out)
	members := make([]member, 0, 16)
	for more := p.begin('}', "an object"); more; more = p.next('}', "an object") {
		m := member{lead: int32(len(p.out))}
		if p.skipSpace() != '"' {
			p.failIn("a value", "key must be a string")
			return
		}
		p.quoted()
		if p.skipSpace() != ':' {
			p.failIn("an object", "expected `:`")
			return
		}
		p.keep()
		m.start = int32(len(p.out))
		p.value(depth + 1)
		m.end = int32(len(p.out))
		members = append(members, m)
	}
	if p.err == nil && p.mayRepeatName(members) {
		p.dropRepeatedNames(start, members)
	}
}

// mayRepeatName reports whether any two member names collide under a one-byte hash. This lets most objects skip
// sorting.
func (p *parser) mayRepeatName(members []member) bool {
	var seen [256]bool
	for _, m := range members {
		var hash byte
		for _, c := range p.out[m.lead:m.start] {
			hash = 31*hash + c
		}
		if seen[hash] {
			return true
		}
		seen[hash] = true
	}
	return false
}

// dropRepeatedNames rewrites the object at the end of the text if it has a name twice. The member keeps the place of
// the first occurrence, and the value of the last one.
func (p *parser) dropRepeatedNames(start int, members []member) {
	name := func(m member) []byte { return p.out[m.lead:m.start] }
	byPlace := func(a, b member) int { return cmp.Compare(a.lead, b.lead) }
	p.store.AddCost(int64(len(members)*bits.Len(uint(len(members)))) / comparisonsPerUnit)
	slices.SortFunc(members, func(a, b member) int { return cmp.Or(bytes.Compare(name(a), name(b)), byPlace(a, b)) })
	repeats := func(i int) bool { return i > 0 && bytes.Equal(name(members[i-1]), name(members[i])) }
	first := 0
	for first < len(members) && !repeats(first) {
		first++
	}
	if first == len(members) {
		return
	}
	p.store.AddByteCost(2 * int64(len(p.out)-start))
	type renewed struct{ first, last member }
	var kept []renewed
	for i, m := range members {
		if !repeats(i) {
			kept = append(kept, renewed{first: m})
		}
		kept[len(kept)-1].last = m
	}
	slices.SortFunc(kept, func(a, b renewed) int { return byPlace(a.first, b.first) })
	object := append(make([]byte, 0, len(p.out)-start), '{')
	for _, m := range kept {
		object = append(separate(object), p.out[m.last.lead:m.last.end]...)
	}
	p.out = append(append(p.out[:start], object...), '}')
}

// separate prepares an unfinished array or object for its next child.
func separate(text []byte) []byte {
	if last := text[len(text)-1]; last == '[' || last == '{' {
		return text
	}
	return append(text, ',')
}

func (p *parser) quoted() {
	for n := 1; p.err == nil; n = 0 { // the first run of plain bytes begins with the quote
		rest := p.in[p.at:]
		for n < len(rest) && rest[n] >= ' ' && rest[n] != '"' && rest[n] != '\\' {
			n++
		}
		if !p.hasRoom(n) {
			return
		}
		p.out = append(p.out, rest[:n]...)
		p.at += n
		switch p.peek() {
		case '"':
			p.keep()
			return
		case '\\':
			p.at++
			p.escape()
		default:
			p.failIn("a string", `control character (\u0000-\u001F) found while parsing a string`)
		}
	}
}

// escape consumes what follows a backslash.
func (p *parser) escape() {
	switch c := p.peek(); {
	case strings.IndexByte(`"\bfnrt`, c) >= 0:
		p.out = append(p.out, '\\')
		p.keep()
	case c == '/':
		p.keep()
	case c == 'u':
		if r := p.character(); r < utf8.RuneSelf {
			p.out = jsonpath.AppendEscaped(p.out, byte(r))
		} else {
			p.out = utf8.AppendRune(p.out, r)
		}
	default:
		p.failIn("a string", "invalid escape")
	}
}

// character consumes uXXXX, and the second half of a surrogate pair.
func (p *parser) character() rune {
	const firstLowSurrogate = 0xdc00
	r := p.codeUnit()
	if !utf16.IsSurrogate(r) {
		return r
	}
	if r < firstLowSurrogate {
		if !bytes.HasPrefix(p.in[p.at:], []byte(`\u`)) {
			p.failIn("a string", "unexpected end of hex escape")
			return 0
		}
		p.at++
		r = utf16.DecodeRune(r, p.codeUnit())
		if r != utf8.RuneError {
			return r
		}
	}
	if p.err == nil {
		p.at--
		p.fail("lone leading surrogate in hex escape")
	}
	return 0
}

// codeUnit consumes uXXXX.
func (p *parser) codeUnit() rune {
	const digits = 4
	p.at += digits
	if p.at < len(p.in) {
		if unit, err := strconv.ParseUint(string(p.in[p.at-digits+1:p.at+1]), 16, 16); err == nil {
			p.at++
			return rune(unit)
		}
	}
	p.failIn("a string", "invalid escape")
	return 0
}
