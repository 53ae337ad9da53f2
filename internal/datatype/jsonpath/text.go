package jsonpath

import (
	"bytes"
	"encoding/hex"
	"iter"
)

// The functions in this file operate on the compact text produced by package jsontype: valid JSON with no whitespace
// and canonical string escapes. They do not validate their input.

// Type is the type of a value.
type Type uint8

// The types. A number with a fraction or an exponent is a Float, even if it is whole.
const (
	Null Type = iota
	Boolean
	Integer
	Float
	String
	Array
	Object
)

// String returns the name that JSON.TYPE answers with.
func (t Type) String() string {
	return [...]string{"null", "boolean", "integer", "number", "string", "array", "object"}[t]
}

// IsNumber reports whether the type is Integer or Float.
func (t Type) IsNumber() bool { return t == Integer || t == Float }

// TypeOf returns the type of a value.
func TypeOf(value []byte) Type {
	switch value[0] {
	case 'n':
		return Null
	case 't', 'f':
		return Boolean
	case '"':
		return String
	case '[':
		return Array
	case '{':
		return Object
	}
	if bytes.ContainsAny(value, ".e") {
		return Float
	}
	return Integer
}

// NumberCost returns the cost of converting the text of a number. Package strconv takes a hundred times longer than
// usual for some numbers that have many digits or are near the ends of the range.
func NumberCost(text []byte) int64 {
	const usualBytesMax, usualExponentDigits, slowCost = 40, 2, 200
	e := bytes.IndexAny(text, "eE")
	if len(text) > usualBytesMax || e >= 0 && len(bytes.TrimLeft(text[e+1:], "+-")) > usualExponentDigits {
		return slowCost + int64(len(text))/usualBytesMax
	}
	return 1
}

// Match locates a value within a text.
type Match struct {
	// Lead is the offset of the name if the value is a member of an object. Otherwise it equals Start.
	Lead int
	// Start and End are the offsets of the value.
	Start, End int
	// Depth is the number of arrays and objects around the value.
	Depth int
}

// Root returns the Match that spans the whole text.
func Root(text []byte) Match { return Match{End: len(text)} }

// Value returns the text of the value.
func (m Match) Value(text []byte) []byte { return text[m.Start:m.End:m.End] }

// Name returns the name of a member with its quotes, or nothing for any other value.
func (m Match) Name(text []byte) []byte { return text[m.Lead:max(m.Lead, m.Start-1)] }

// Children returns the elements of an array or the members of an object. Other values have no children.
func (m Match) Children(text []byte) iter.Seq[Match] {
	return func(yield func(Match) bool) {
		for at := m.firstChild(text); at < m.End-1; {
			child := m.childAt(text, at)
			if !yield(child) {
				return
			}
			at = child.End + 1
		}
	}
}

// firstChild returns the offset at which children begin, or the end of a value that can have none.
func (m Match) firstChild(text []byte) int {
	if first := text[m.Start]; first != '[' && first != '{' {
		return m.End
	}
	return m.Start + 1
}

func (m Match) childAt(text []byte, at int) Match {
	child := Match{Lead: at, Start: at, Depth: m.Depth + 1}
	if text[m.Start] == '{' {
		child.Start = stringEnd(text, at) + 1
	}
	child.End = valueEnd(text, child.Start)
	return child
}

// Elements returns the text of each element of an array. Other values have no elements.
func Elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for at := 1; array[0] == '[' && at < len(array)-1; {
			end := valueEnd(array, at)
			if !yield(array[at:end:end]) {
				return
			}
			at = end + 1
		}
	}
}

// Len returns the number of elements of an array, or of members of an object.
func Len(value []byte) (n int) {
	for range Root(value).Children(value) {
		n++
	}
	return n
}

// Depth returns how many arrays and objects a value nests. It is 0 for other values.
func Depth(value []byte) (deepest int) {
	for at, depth := 0, 0; at < len(value); at++ {
		switch value[at] {
		case '"':
			at = stringEnd(value, at) - 1
		case '[', '{':
			depth++
			deepest = max(deepest, depth)
		case ']', '}':
			depth--
		}
	}
	return deepest
}

// valueEnd returns the offset after the value that begins at an offset.
func valueEnd(text []byte, at int) int {
	switch text[at] {
	case '"':
		return stringEnd(text, at)
	case '[', '{':
		return containerEnd(text, at)
	}
	for at < len(text) && text[at] != ',' && text[at] != ']' && text[at] != '}' {
		at++
	}
	return at
}

func containerEnd(text []byte, at int) int {
	for depth := 0; ; at++ {
		switch text[at] {
		case '"':
			at = stringEnd(text, at) - 1
		case '[', '{':
			depth++
		case ']', '}':
			depth--
			if depth == 0 {
				return at + 1
			}
		}
	}
}

func stringEnd(text []byte, at int) int {
	for {
		at += 1 + bytes.IndexByte(text[at+1:], '"')
		before := at - 1
		for text[before] == '\\' {
			before--
		}
		if (at-before)%2 == 1 { // the backslashes escape each other, not the quote
			return at + 1
		}
	}
}

// The characters with single-letter escapes, and the corresponding letters.
var (
	escapedCharacters = []byte("\"\\\b\f\n\r\t")
	escapeLetters     = []byte(`"\bfnrt`)
)

// Unquote returns the characters of a string. The result shares memory with the text unless the string has escapes.
func Unquote(rawString []byte) []byte {
	rest := rawString[1 : len(rawString)-1 : len(rawString)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest
	}
	plain := make([]byte, 0, len(rest))
	for at := 0; at < len(rest); at++ {
		switch {
		case rest[at] != '\\':
			plain = append(plain, rest[at])
		case rest[at+1] == 'u': // only control characters are spelled \u00XX
			plain, _ = hex.AppendDecode(plain, rest[at+4:at+6])
			at += 5
		default:
			at++
			plain = append(plain, escapedCharacters[bytes.IndexByte(escapeLetters, rest[at])])
		}
	}
	return plain
}

// AppendQuoted appends the compact text of a string.
func AppendQuoted(dst, characters []byte) []byte {
	dst = append(dst, '"')
	for _, c := range characters {
		dst = AppendEscaped(dst, c)
	}
	return append(dst, '"')
}

// AppendEscaped appends one byte of a string, as compact text spells it.
func AppendEscaped(dst []byte, c byte) []byte {
	if c >= ' ' && c != '"' && c != '\\' {
		return append(dst, c)
	}
	if i := bytes.IndexByte(escapedCharacters, c); i >= 0 {
		return append(dst, '\\', escapeLetters[i])
	}
	return hex.AppendEncode(append(dst, `\u00`...), []byte{c})
}
