package query

import (
	"strings"

	"redoubt/internal/search/args"
	"redoubt/internal/search/text"
)

// scanner takes the tokens of a query. It records the first error, and is at the end from then on.
type scanner struct {
	query  string
	rest   string
	params map[string]string
	left   int // how many bytes of parameters the query may still use; a short query could repeat a long parameter
	err    error

	// singleQuotes is set if apostrophes enclose a phrase. In dialect 1 they only separate, and Redis OM for Node
	// relies on that.
	singleQuotes bool
}

// paramBytesMax has room for a hundred of the longest vectors.
const paramBytesMax = 32 << 20

func (s *scanner) fail(err error) {
	if s.err == nil && err != nil {
		s.rest = ""
		s.err = err
	}
}

// failHere records an error about the text at the current position.
func (s *scanner) failHere(what string) {
	near := s.rest[:max(text.WordEnd(s.rest), min(len(s.rest), 1))]
	s.fail(args.Errorf("%s at offset %d near %s", what, len(s.query)-len(s.rest), near))
}

func (s *scanner) syntaxError() { s.failHere("Syntax error") }

// peek skips separators and returns the first byte of the next token, or 0 at the end. As in Redis, any punctuation
// that is not an operator is a separator.
func (s *scanner) peek() byte {
	for ; s.rest != ""; s.rest = s.rest[1:] {
		c := s.rest[0]
		switch {
		case text.IsWordByte(c), c == '\\' && len(s.rest) > 1, strings.IndexByte(`()[]{}|-~*%":;`, c) >= 0, s.atArrow():
		case (c == '@' || c == '$') && text.WordEnd(s.rest[1:min(len(s.rest), 3)]) > 0:
		case c == '\'' && s.singleQuotes && !s.followsWord() && strings.Contains(s.rest[1:], "'"):
		default:
			continue
		}
		return c
	}
	return 0
}

func (s *scanner) atArrow() bool { return strings.HasPrefix(s.rest, "=>") }

func (s *scanner) followsWord() bool {
	at := len(s.query) - len(s.rest)
	return at > 0 && text.IsWordByte(s.query[at-1])
}

// cut consumes prefix if the remaining input starts with it.
func (s *scanner) cut(prefix string) (found bool) {
	s.rest, found = strings.CutPrefix(s.rest, prefix)
	return found
}

// take takes an operator if it is the next token.
func (s *scanner) take(operator string) bool { return s.peek() == operator[0] && s.cut(operator) }

func (s *scanner) expect(operator string) {
	if !s.take(operator) {
		s.syntaxError()
	}
}

// takeArrow takes => and a bracket, if both follow.
func (s *scanner) takeArrow(bracket string) bool {
	before := s.rest
	if s.take("=>") && s.take(bracket) {
		return true
	}
	s.rest = before
	return false
}

const space = " \t\r\n\v\f"

func (s *scanner) skipSpace() { s.rest = strings.TrimLeft(s.rest, space) }

// word takes the word that follows immediately, and returns it without escapes.
func (s *scanner) word() string {
	n := text.WordEnd(s.rest)
	if n == 0 {
		s.syntaxError()
	}
	word := s.rest[:n]
	s.rest = s.rest[n:]
	return text.Unescape(word)
}

// atWord reports whether a word or a parameter follows immediately.
func (s *scanner) atWord() bool {
	rest := strings.TrimPrefix(s.rest, "$")
	return text.WordEnd(rest[:min(len(rest), 2)]) > 0
}

// wordOrParam is word, or takes a parameter and returns its value.
func (s *scanner) wordOrParam() string {
	if s.cut("$") {
		return s.param(s.word())
	}
	return s.word()
}

func (s *scanner) param(name string) string {
	value, ok := s.params[name]
	if !ok {
		s.fail(args.Errorf("No such parameter `%s`", name))
	}
	s.left -= len(value)
	if s.left < 0 {
		s.fail(args.Errorf("ERR a query may use up to %d bytes of parameters", paramBytesMax))
		return ""
	}
	return value
}

// until consumes input up to the first unescaped byte in stops.
func (s *scanner) until(stops string) (raw string) {
	n := 0
	for n < len(s.rest) && strings.IndexByte(stops, s.rest[n]) < 0 {
		n++
		if s.rest[n-1] == '\\' && n < len(s.rest) {
			n++
		}
	}
	raw, s.rest = s.rest[:n], s.rest[n:]
	return raw
}

// quoted takes a text in quotes, if one follows immediately, and returns it with its escapes.
func (s *scanner) quoted() (raw string, ok bool) {
	for _, quote := range []string{`"`, `'`} {
		if s.cut(quote) {
			raw = s.until(quote)
			if !s.cut(quote) {
				s.syntaxError()
			}
			return raw, true
		}
	}
	return "", false
}

// atWildcard reports whether a pattern of the form w'...' follows immediately. Where apostrophes only separate, w may
// also be the last word between two of them.
func (s *scanner) atWildcard() bool {
	rest, ok := strings.CutPrefix(s.rest, "w'")
	return ok && strings.Contains(rest, "'") && (s.singleQuotes || !strings.ContainsAny(rest[:1], space+")|"))
}

// wildcard takes a pattern of the form w'...', if one follows immediately.
func (s *scanner) wildcard() (pattern string, ok bool) {
	if !s.atWildcard() {
		return "", false
	}
	s.cut("w")
	pattern, _ = s.quoted()
	return s.resolve(pattern), true
}

// resolve returns the parameter's value if raw has the form $name, and raw otherwise.
func (s *scanner) resolve(raw string) string {
	if name, ok := strings.CutPrefix(raw, "$"); ok && name != "" && text.WordEnd(name) == len(name) {
		return s.param(text.Unescape(name))
	}
	return raw
}

// item takes one of the values between brackets, with its escapes. It returns "" at a closing bracket.
func (s *scanner) item() string {
	s.rest = strings.TrimLeft(s.rest, space+",")
	return s.until(space + ",;)]}|")
}

// value is like item, but substitutes parameters.
func (s *scanner) value() string { return s.resolve(s.item()) }

// number parses value as a float, and records a syntax error if it is invalid.
func (s *scanner) number(value string) float64 {
	n, ok := args.ParseFloat(value)
	if !ok {
		s.fail(args.Errorf("Syntax error: invalid numeric value (%s)", value))
	}
	return n
}
