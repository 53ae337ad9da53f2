// Package words implements the argument splitting and quoting rules of Redis inline commands and redis.conf.
package words

import (
	"fmt"
	"strconv"
	"strings"
)

// Split splits a line into words like Redis's sdssplitargs. Double quotes support the escapes \n \r \t \b \a \xHH and
// \", and single quotes support only \'. ok is false if a quote is unterminated or a closing quote is not followed by
// whitespace or the end of the line. Unlike in Redis, a NUL byte is an ordinary character.
func Split(line []byte) (words [][]byte, ok bool) {
	for {
		for len(line) > 0 && isSpace(line[0]) {
			line = line[1:]
		}
		if len(line) == 0 {
			return words, true
		}
		word, n := nextWord(line)
		if n < 0 {
			return nil, false
		}
		words = append(words, word)
		line = line[n:]
	}
}

// nextWord returns the word at the start of a line and how many bytes it takes, -1 if its quotes
// are unbalanced. Quotes may start in the middle of a word; they always end it.
func nextWord(line []byte) (word []byte, n int) {
	word = []byte{}
	for n < len(line) && !endsWord(line[n]) {
		quote := line[n]
		if quote != '"' && quote != '\'' {
			word = append(word, quote)
			n++
			continue
		}
		for n++; ; {
			if n >= len(line) {
				return nil, -1
			}
			if line[n] == quote {
				n++
				break
			}
			c, width := unescape(line[n:], quote)
			word = append(word, c)
			n += width
		}
		if n < len(line) && !isSpace(line[n]) {
			return nil, -1
		}
		break
	}
	return word, n
}

// unescape decodes the first byte of quoted text, and returns it with the number of input bytes consumed.
func unescape(text []byte, quote byte) (c byte, width int) {
	if text[0] != '\\' || len(text) < 2 {
		return text[0], 1
	}
	if quote == '\'' {
		if text[1] == '\'' {
			return '\'', 2
		}
		return '\\', 1
	}
	if text[1] == 'x' && len(text) >= 4 {
		if v, err := strconv.ParseUint(string(text[2:4]), 16, 8); err == nil {
			return byte(v), 4
		}
	}
	switch text[1] {
	case 'n':
		return '\n', 2
	case 'r':
		return '\r', 2
	case 't':
		return '\t', 2
	case 'b':
		return '\b', 2
	case 'a':
		return '\a', 2
	}
	return text[1], 2
}

// isSpace is C's isspace.
func isSpace(c byte) bool {
	return c == ' ' || '\t' <= c && c <= '\r'
}

// endsWord reports whether a byte outside quotes ends a word. Vertical tabs and form feeds separate words but do not
// end one, as in Redis.
func endsWord(c byte) bool {
	return c == ' ' || c == '\t' || c == '\n' || c == '\r'
}

// Quote returns a word in double quotes, as Redis's sdscatrepr does. Split returns the word again.
func Quote(word string) string {
	quoted := []byte{'"'}
	for _, c := range []byte(word) {
		switch {
		case c == '"' || c == '\\':
			quoted = append(quoted, '\\', c)
		case c < ' ' || c > '~':
			quoted = fmt.Appendf(quoted, `\x%02x`, c)
		default:
			quoted = append(quoted, c)
		}
	}
	return string(append(quoted, '"'))
}

// QuoteIfNeeded quotes a word only if Split would not return it unchanged.
func QuoteIfNeeded(word string) string {
	if quoted := Quote(word); word == "" || quoted != `"`+word+`"` || strings.ContainsAny(word, " '") {
		return quoted
	}
	return word
}
