package jsontype

import (
	"bytes"
	"iter"
)

// Layout holds the options INDENT, NEWLINE and SPACE of JSON.GET.
type Layout struct{ Indent, Newline, Space []byte }

// IsCompact reports whether the layout adds nothing to compact text.
func (l *Layout) IsCompact() bool { return len(l.Indent)+len(l.Newline)+len(l.Space) == 0 }

// Size returns the length of a compact text in the layout.
func (l *Layout) Size(text []byte) int64 {
	size := int64(len(text))
	for _, depth := range gaps(text) {
		if depth == afterColon {
			size += int64(len(l.Space))
		} else {
			size += int64(len(l.Newline)) + int64(depth)*int64(len(l.Indent))
		}
	}
	return size
}

// Append appends a compact text in the layout.
func (l *Layout) Append(dst, text []byte) []byte {
	var indents []byte
	copied := 0
	for at, depth := range gaps(text) {
		dst, copied = append(dst, text[copied:at]...), at
		if depth == afterColon {
			dst = append(dst, l.Space...)
			continue
		}
		if len(indents) < depth*len(l.Indent) {
			indents = bytes.Repeat(l.Indent, depth)
		}
		dst = append(append(dst, l.Newline...), indents[:depth*len(l.Indent)]...)
	}
	return append(dst, text[copied:]...)
}

// afterColon is the sentinel depth for a gap that does not start a new line.
const afterColon = -1

// gaps returns the offsets at which a layout inserts something, each with the depth of the line that begins there.
func gaps(text []byte) iter.Seq2[int, int] {
	return func(yield func(at, depth int) bool) {
		inString, more := false, true
		for at, depth := 0, 0; at < len(text) && more; at++ {
			switch c := text[at]; {
			case c == '\\':
				at++
			case c == '"':
				inString = !inString
			case inString:
			case (c == '[' || c == '{') && (text[at+1] == ']' || text[at+1] == '}'):
				at++
			case c == '[' || c == '{':
				depth++
				more = yield(at+1, depth)
			case c == ']' || c == '}':
				depth--
				more = yield(at, depth)
			case c == ',':
				more = yield(at+1, depth)
			case c == ':':
				more = yield(at+1, afterColon)
			}
		}
	}
}
