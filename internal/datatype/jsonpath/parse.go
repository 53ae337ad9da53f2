package jsonpath

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// LengthMax is the length of the longest path, in bytes.
	LengthMax = 64 << 10
	// nestingMax is how deep the filters and parentheses of a path may nest.
	nestingMax = 128
	// excerptMax is the number of context bytes quoted on each side of a syntax error.
	excerptMax = 128
)

var (
	errLength  = fmt.Errorf("ERR the path is longer than %d bytes", LengthMax)
	errNesting = fmt.Errorf("ERR the filters of the path nest deeper than %d levels", nestingMax)

	root       = &Path{text: "$"}
	legacyRoot = &Path{text: "$", legacy: true}
)

// IsLimit reports whether Parse has refused a path for its size rather than its syntax.
func IsLimit(err error) bool { return errors.Is(err, errLength) || errors.Is(err, errNesting) }

// IsLegacy reports whether the text of a path has the old syntax, in which $a is the name of a member.
func IsLegacy(text []byte) bool {
	return len(text) == 0 || text[0] != '$' || len(text) > 1 && text[1] != '.' && text[1] != '['
}

// Parse parses a path of either syntax. The text of an error is the reply for the client.
func Parse(text []byte) (*Path, error) {
	switch {
	case string(text) == "$":
		return root, nil
	case string(text) == ".":
		return legacyRoot, nil
	case len(text) > LengthMax:
		return nil, errLength
	}
	path := &Path{legacy: IsLegacy(text)}
	switch {
	case !path.legacy:
		path.text = string(text)
	case bytes.HasPrefix(text, []byte(".")):
		path.text = "$" + string(text)
	default:
		path.text = "$." + string(text)
	}
	p := parser{text: path.text, at: 1}
	path.steps = p.steps()
	p.peek()
	if p.at < len(p.text) || !utf8.Valid(text) {
		p.fail("'.', '['")
	}
	if p.err != nil {
		return nil, p.err
	}
	return path, nil
}

// parser is a recursive descent parser for paths. On the first error it skips to the end of the text, which terminates
// all loops.
type parser struct {
	text    string
	at      int
	nesting int
	err     error
}

func (p *parser) stop(err error) {
	if p.err == nil {
		p.err = err
		p.at = len(p.text)
	}
}

func (p *parser) fail(expected string) {
	before := p.text[max(0, p.at-excerptMax):p.at]
	after := p.text[p.at:min(len(p.text), p.at+excerptMax)]
	//lint:ignore ST1005 the text is that of Redis
	p.stop(fmt.Errorf("Error occurred on position %d, \"%s <<<<---- %s\", expected one of the following: %s",
		p.at, before, after, expected))
}

// peek skips spaces and returns the next byte, or 0 at the end.
func (p *parser) peek() byte {
	for ; p.at < len(p.text); p.at++ {
		if p.text[p.at] != ' ' {
			return p.text[p.at]
		}
	}
	return 0
}

// take consumes a token if it comes next.
func (p *parser) take(token string) bool {
	p.peek()
	found := strings.HasPrefix(p.text[p.at:], token)
	if found {
		p.at += len(token)
	}
	return found
}

func (p *parser) expect(token string) {
	if !p.take(token) {
		p.fail("'" + token + "'")
	}
}

// span consumes the bytes for which belongs is true.
func (p *parser) span(belongs func(c byte) bool) string {
	p.peek()
	start := p.at
	for p.at < len(p.text) && belongs(p.text[p.at]) {
		p.at++
	}
	return p.text[start:p.at]
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// isNamePart reports whether a byte may be part of a name without quotes.
func isNamePart(c byte) bool {
	return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'z' || c >= utf8.RuneSelf ||
		strings.IndexByte("_-`~+#%$^/:", c) >= 0
}

func (p *parser) steps() (steps []step) {
	for {
		switch {
		case p.take(".."):
			steps = append(steps, step{kind: stepDescend}, p.afterDot())
		case p.take("."):
			steps = append(steps, p.afterDot())
		case p.take("["):
			steps = append(steps, p.inBrackets())
		default:
			return steps
		}
	}
}

func (p *parser) afterDot() step {
	switch {
	case p.take("*"):
		return step{kind: stepChildren}
	case p.take("["):
		return p.inBrackets()
	}
	name := p.span(isNamePart)
	if name == "" {
		p.fail("<string>, '*'")
	}
	return step{kind: stepNames, names: [][]byte{AppendQuoted(make([]byte, 0, len(name)+2), []byte(name))}}
}

func (p *parser) inBrackets() (s step) {
	switch next := p.peek(); {
	case p.take("*"):
		s.kind = stepChildren
	case p.take("?"):
		s = step{kind: stepFilter, filter: p.anyOf()}
	case next == '"' || next == '\'':
		for more := true; more; more = p.take(",") {
			s.names = append(s.names, p.quoted())
		}
	default:
		s = p.indexesOrSlice()
	}
	p.expect("]")
	return s
}

func (p *parser) indexesOrSlice() step {
	first, found := p.integer(0)
	if p.take(":") {
		end, _ := p.integer(math.MaxInt32)
		stride := 1
		if p.take(":") {
			stride, _ = p.integer(1)
			if stride < 1 {
				p.fail("<positive number>")
			}
		}
		return step{kind: stepSlice, indexes: []int{first, end, stride}}
	}
	indexes := []int{first}
	for found && p.take(",") {
		first, found = p.integer(0)
		indexes = append(indexes, first)
	}
	if !found {
		p.fail("<string>, <number>, '*', ':', '?'")
	}
	return step{kind: stepIndexes, indexes: indexes}
}

// integer consumes an integer, or returns the fallback. It clamps the integer to 32 bits, since no array is longer.
func (p *parser) integer(fallback int) (n int, found bool) {
	start, negative := p.at, p.take("-")
	digits := p.span(isDigit)
	if digits == "" {
		p.at = start
		return fallback, false
	}
	clamped, _ := strconv.ParseInt(digits, 10, 32)
	if negative {
		clamped = -clamped
	}
	return int(clamped), true
}

// quoted consumes a string in single or double quotes, and returns its compact text. A backslash escapes only quotes
// and itself, so that regular expressions keep theirs.
func (p *parser) quoted() []byte {
	quote := p.peek()
	if quote != '"' && quote != '\'' {
		p.fail("<string>")
	}
	text := []byte{'"'}
	for p.at++; p.at < len(p.text); p.at++ {
		if p.text[p.at] == quote {
			p.at++
			return append(text, '"')
		}
		if p.text[p.at] == '\\' && p.at+1 < len(p.text) && strings.IndexByte(`\"'`, p.text[p.at+1]) >= 0 {
			p.at++
		}
		text = AppendEscaped(text, p.text[p.at])
	}
	p.at = len(p.text)
	p.fail("<closing quote>")
	return nil
}

func (p *parser) anyOf() (alternatives anyOf) {
	p.nesting++
	if p.nesting > nestingMax {
		p.stop(errNesting)
	}
	for more := true; more; more = p.take("||") {
		conditions := []condition{p.condition()}
		for p.take("&&") {
			conditions = append(conditions, p.condition())
		}
		alternatives = append(alternatives, conditions)
	}
	p.nesting--
	return alternatives
}

func (p *parser) condition() (c condition) {
	if p.take("(") {
		c.group = p.anyOf()
		p.expect(")")
		return c
	}
	c.left = p.term()
	for _, operator := range []string{"==", "!=", "<=", ">=", "=~", "<", ">"} {
		if p.take(operator) {
			c.operator, c.right = operator, p.term()
			break
		}
	}
	return c
}

func (p *parser) term() term {
	switch next := p.peek(); {
	case p.take("@"):
		return term{steps: p.steps()}
	case p.take("$"):
		return term{steps: p.steps(), fromRoot: true}
	case next == '"' || next == '\'':
		return term{literal: p.quoted()}
	}
	word := strings.ToLower(p.span(func(c byte) bool { return c < utf8.RuneSelf && isNamePart(c) || c == '.' }))
	if word == "true" || word == "false" || word == "null" {
		return term{literal: []byte(word)}
	}
	if _, err := strconv.ParseFloat(word, 64); err != nil || strings.Trim(word, "0123456789.e+-") != "" {
		p.fail("<number>, <string>, 'true', 'false', 'null', '@', '$'")
	}
	return term{literal: []byte(word)}
}
