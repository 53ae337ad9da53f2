package text

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// PatternBytesMax is the length of the longest wildcard or fuzzy pattern. A comparison takes time in proportion to it.
const PatternBytesMax = 256

// Shape describes how a Pattern is compared with a term.
type Shape uint8

// The shapes of patterns.
const (
	Whole    Shape = iota
	Prefix         // text*
	Suffix         // *text
	Infix          // *text*
	Wildcard       // w'te?t*'
	Fuzzy          // %text%
)

// A Pattern stands for a set of terms or tags.
type Pattern struct {
	Shape Shape
	Text  string
	Edits int // the largest Levenshtein distance of a Fuzzy pattern
}

// Start returns the prefix shared by all matching terms.
func (p Pattern) Start() string {
	switch p.Shape {
	case Whole, Prefix:
		return p.Text
	case Wildcard:
		return p.Text[:strings.IndexAny(p.Text+"*", `*?\`)]
	}
	return ""
}

// Work returns about how many bytes Match compares for a term.
func (p Pattern) Work(term string) int64 {
	if p.Shape >= Wildcard {
		return int64(len(term)) * int64(len(p.Text))
	}
	return int64(len(term))
}

// Match reports whether the pattern stands for a term.
func (p Pattern) Match(term string) bool {
	switch p.Shape {
	case Prefix:
		return strings.HasPrefix(term, p.Text)
	case Suffix:
		return strings.HasSuffix(term, p.Text)
	case Infix:
		return strings.Contains(term, p.Text)
	case Wildcard:
		return matchWildcard(p.Text, term)
	case Fuzzy:
		return len(term) <= len(p.Text)+p.Edits*utf8.UTFMax && withinEdits([]rune(p.Text), []rune(term), p.Edits)
	}
	return term == p.Text
}

// matchWildcard compares a term with a pattern in which * stands for any text and ? for one character. After a mismatch
// only the last star has to take more text, so the time is at most the product of the lengths.
func matchWildcard(pattern, term string) bool {
	var afterStar, starTerm string
	for starred := false; term != ""; {
		if rest, ok := strings.CutPrefix(pattern, "*"); ok {
			pattern = rest
			afterStar = rest
			starTerm = term
			starred = true
			continue
		}
		literal := pattern
		if len(literal) > 1 && literal[0] == '\\' {
			literal = literal[1:]
		}
		switch {
		case strings.HasPrefix(pattern, "?"):
			pattern, term = pattern[1:], skipRune(term)
		case literal != "" && literal[0] == term[0]:
			pattern, term = literal[1:], term[1:]
		case starred:
			starTerm = skipRune(starTerm)
			pattern, term = afterStar, starTerm
		default:
			return false
		}
	}
	return strings.Trim(pattern, "*") == ""
}

func skipRune(text string) string {
	_, size := utf8.DecodeRuneInString(text)
	return text[size:]
}

// withinEdits reports whether the Levenshtein distance of two words is at most limit.
func withinEdits(a, b []rune, limit int) bool {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i, r := range a {
		diagonal := row[0]
		row[0] = i + 1
		for j, s := range b {
			if r != s {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
		if slices.Min(row) > limit {
			return false
		}
	}
	return row[len(b)] <= limit
}
