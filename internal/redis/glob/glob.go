// Package glob implements the Redis glob syntax used by KEYS, PSUBSCRIBE and ACL rules.
package glob

// depthMax bounds the stars in a pattern, as in Redis. A pattern with more of them matches nothing.
const depthMax = 1000

// Match reports whether s matches a pattern: * stands for any bytes, ? for one byte, [ab-z] for one byte of a
// set, [^ab] for one outside a set, and \ escapes the next byte. fold ignores the case of ASCII letters.
// No pattern is invalid: an unclosed set ends with the pattern.
func Match(pattern, s []byte, fold bool) bool {
	if string(pattern) == "*" {
		return true
	}
	if len(s) == 0 { // as in Redis, "**" does not match an empty string
		return len(pattern) == 0
	}
	g := matcher{fold: fold}
	return g.match(pattern, s, 0)
}

// EndsWithStar reports whether a pattern ends with a star that is neither escaped nor in a set.
func EndsWithStar(pattern []byte) (star bool) {
	for p := pattern; len(p) > 0; {
		star = p[0] == '*'
		switch {
		case p[0] == '[':
			p, _ = new(matcher).set(p[1:], 0)
		case p[0] == '\\' && len(p) > 1:
			p = p[2:]
		default:
			p = p[1:]
		}
	}
	return star
}

// matcher is the state of one match.
type matcher struct {
	fold bool
	// failed is set if the pattern after some star matches nowhere in the rest of s. A longer match of an earlier star
	// cannot help then. Without this the time would grow exponentially.
	failed bool
}

func (g *matcher) match(p, s []byte, depth int) bool {
	if depth > depthMax {
		return false
	}
	for len(p) > 0 && len(s) > 0 {
		switch p[0] {
		case '*':
			return g.star(p, s, depth)
		case '?':
			p = p[1:]
		case '[':
			var ok bool
			p, ok = g.set(p[1:], s[0])
			if !ok {
				return false
			}
		default:
			if p[0] == '\\' && len(p) > 1 {
				p = p[1:]
			}
			if g.lower(p[0]) != g.lower(s[0]) {
				return false
			}
			p = p[1:]
		}
		s = s[1:]
	}
	if len(s) == 0 {
		for len(p) > 0 && p[0] == '*' {
			p = p[1:]
		}
	}
	return len(p) == 0 && len(s) == 0
}

// star tries the pattern after the star at every position of s.
func (g *matcher) star(p, s []byte, depth int) bool {
	for len(p) > 1 && p[1] == '*' {
		p = p[1:]
	}
	if len(p) == 1 {
		return true
	}
	for ; len(s) > 0; s = s[1:] {
		if g.match(p[1:], s, depth+1) {
			return true
		}
		if g.failed {
			return false
		}
	}
	g.failed = true
	return false
}

// set matches a byte with a set. p begins after the bracket; rest is the pattern after the set.
func (g *matcher) set(p []byte, c byte) (rest []byte, ok bool) {
	negate := len(p) > 0 && p[0] == '^'
	if negate {
		p = p[1:]
	}
	found := false
	for len(p) > 0 && p[0] != ']' {
		switch {
		case p[0] == '\\' && len(p) > 1:
			// Redis compares an escaped byte in its own case even when it ignores case.
			found = found || p[1] == c
			p = p[2:]
		case len(p) > 2 && p[1] == '-':
			found = found || g.inRange(c, p[0], p[2])
			p = p[3:]
		default:
			found = found || g.lower(p[0]) == g.lower(c)
			p = p[1:]
		}
	}
	if len(p) > 0 {
		p = p[1:]
	}
	return p, found != negate
}

// inRange compares bytes as signed numbers, as Redis does on x86: "[a-\xff]" is the range from \xff, which is
// -1, to a.
func (g *matcher) inRange(c, from, to byte) bool {
	low, high := int8(from), int8(to)
	if low > high {
		low, high = high, low
	}
	at := int8(g.lower(c))
	return int8(g.lower(byte(low))) <= at && at <= int8(g.lower(byte(high)))
}

func (g *matcher) lower(c byte) byte {
	if g.fold && 'A' <= c && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}
