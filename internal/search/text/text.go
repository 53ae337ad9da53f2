// Package text tokenises and stems text for search indexes, and matches terms against patterns.
//
// Terms are part of the replicated state, so any change to the output of Terms, Lower or a Stemmer requires a new
// cluster version.
package text

import (
	"iter"
	"strings"
	"unicode/utf8"

	"redoubt/internal/redis/casing"
)

// IsWordByte reports whether a byte belongs to a term without being escaped.
func IsWordByte(c byte) bool {
	return c >= utf8.RuneSelf || c == '_' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// WordEnd returns the length of the word at the beginning of a text. A backslash makes the next character part of the
// word.
func WordEnd(text string) (n int) {
	for n < len(text) {
		switch {
		case IsWordByte(text[n]):
			n++
		case text[n] == '\\' && n+1 < len(text):
			n += 2
		default:
			return n
		}
	}
	return n
}

// Unescape removes backslashes that precede non-word characters.
func Unescape(word string) string {
	if !strings.Contains(word, `\`) {
		return word
	}
	plain := make([]byte, 0, len(word))
	for i := 0; i < len(word); i++ {
		if word[i] == '\\' && i+1 < len(word) && (word[i+1] == '_' || !IsWordByte(word[i+1])) {
			i++
		}
		plain = append(plain, word[i])
	}
	return string(plain)
}

// Terms returns the words of a text in lower case. White space, punctuation and control characters of ASCII separate
// them.
func Terms(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := text; rest != ""; {
			n := WordEnd(rest)
			if n > 0 && !yield(Lower(Unescape(rest[:n]))) {
				return
			}
			rest = rest[max(n, 1):]
		}
	}
}

// Lower returns a text in lower case. Bytes that are not UTF-8 stay as they are.
func Lower(text string) string {
	from := 0
	for from < len(text) && text[from] < utf8.RuneSelf && (text[from] < 'A' || text[from] > 'Z') {
		from++
	}
	if from == len(text) {
		return text
	}
	lower := append(make([]byte, 0, len(text)), text[:from]...)
	for rest := text[from:]; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if l := casing.LowerRune(r); l != r {
			lower = utf8.AppendRune(lower, l)
		} else {
			lower = append(lower, rest[:size]...)
		}
		rest = rest[size:]
	}
	return string(lower)
}

// UpperASCII converts the ASCII letters in text to upper case.
func UpperASCII(text string) string {
	upper := []byte(text)
	for i, c := range upper {
		if 'a' <= c && c <= 'z' {
			upper[i] -= 'a' - 'A'
		}
	}
	return string(upper)
}

// DefaultStopWords are the words that an index omits unless it has a list of its own.
var DefaultStopWords = strings.Fields("a an and are as at be but by for if in into is it no not of on or such " +
	"that the their then there these they this to was will with")
