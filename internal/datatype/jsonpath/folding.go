package jsonpath

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"redoubt/internal/redis/casing"
)

// Replicas must agree on what a regular expression matches and costs, but package regexp folds case by the tables of
// the Go release. An expression that names some of the letters in casing.Late is therefore rewritten: once to match
// them case-sensitively, and once to be measured without them. A class with all or none of them needs neither.

const classChar = `(?:\\x\{\w+\}|\\x..|\\[0-7]{1,3}|\\.|[^\]])`

var (
	mayNameLate = regexp.MustCompile(`[^\x00-\x7f]|\\x\{|\\[67]`)
	// atoms finds the quotations, classes, escapes and non-ASCII literals of a valid expression.
	atoms = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|` +
		`\[\^?(?:\](?:-` + classChar + `)?)?(?:\[:\^?\w+:\]|\\[dswDSW]|` + classChar + `(?:-` + classChar + `)?)*\]|` +
		`\\x\{\w+\}|\\[0-7]{3}|\\.|[^\x00-\x7f]`)
)

// class is a character class or a literal, without case folding.
type class struct {
	literal bool
	negated bool
	late    []rune // the late letters that it lists
	others  string // the other characters, in the syntax of a class
}

// rewriteLate replaces the classes and literals of a valid expression that list some, but not all, late letters.
func rewriteLate(expression string, rewrite func(class) string) string {
	if !mayNameLate.MatchString(expression) {
		return expression
	}
	replace := func(atom string) string {
		if c := parseClass(atom); len(c.late) > 0 && len(c.late) < len(casing.Late) {
			return rewrite(c)
		}
		return atom
	}
	return atoms.ReplaceAllStringFunc(expression, func(atom string) string {
		quoted, isQuotation := strings.CutPrefix(atom, `\Q`)
		if !isQuotation {
			return replace(atom)
		}
		text := []byte(`\Q\E`) // an empty quotation still separates its neighbours
		for _, r := range strings.TrimSuffix(quoted, `\E`) {
			text = append(text, replace(fmt.Sprintf(`\x{%x}`, r))...)
		}
		return string(text)
	})
}

func parseClass(atom string) class {
	body, negated := strings.CutPrefix(atom, "[^")
	c := class{literal: atom[0] != '[', negated: negated}
	if negated {
		atom = "[" + body
		if body[0] == '^' {
			atom = `[\` + body
		}
	}
	tree, err := syntax.Parse(atom, syntax.Perl)
	if err != nil {
		return c
	}
	spans := tree.Rune
	if tree.Op == syntax.OpLiteral {
		r := tree.Rune[0]
		spans = []rune{r, r}
		if tree.Flags&syntax.FoldCase != 0 { // a class of both cases of one letter
			spans = append(spans, unicode.SimpleFold(r), unicode.SimpleFold(r))
		}
	}
	var others []byte
	for span := range slices.Chunk(spans, 2) {
		low, high := span[0], span[1]
		first, _ := slices.BinarySearch(casing.Late, low)
		end, _ := slices.BinarySearch(casing.Late, high+1)
		for _, r := range casing.Late[first:end] {
			others = appendRange(others, low, r-1)
			low = r + 1
		}
		c.late = append(c.late, casing.Late[first:end]...)
		others = appendRange(others, low, high)
	}
	c.others = string(others)
	return c
}

func appendRange(dst []byte, low, high rune) []byte {
	if low > high {
		return dst
	}
	return fmt.Appendf(dst, `\x{%x}-\x{%x}`, low, high)
}

// ranges lists letters in the syntax of a class. Ranges compile faster than single letters.
func ranges(letters []rune) (text []byte) {
	for len(letters) > 0 {
		n := 1
		for n < len(letters) && letters[n] == letters[n-1]+1 {
			n++
		}
		text = append(text, string([]rune{letters[0], '-', letters[n-1]})...)
		letters = letters[n:]
	}
	return text
}

// frozen returns an expression that matches like the class, but never folds a late letter.
func (c class) frozen() string {
	switch {
	case c.negated:
		isListed := func(r rune) bool { return slices.Contains(c.late, r) }
		unlisted := slices.DeleteFunc(slices.Clone(casing.Late), isListed)
		return fmt.Sprintf("(?:[^%s%s]|(?-i:[%s]))", c.others, ranges(casing.Late), ranges(unlisted))
	case c.others == "":
		return fmt.Sprintf("(?-i:[%s])", ranges(c.late))
	}
	return fmt.Sprintf("(?:[%s]|(?-i:[%s]))", c.others, ranges(c.late))
}

// caseless returns the class with private-use characters in place of its late letters. The parser merges letters that
// fold to each other, which would change the size of the expression.
func (c class) caseless() string {
	const privateUse = 0x10f000
	var standIns []rune
	for _, r := range c.late {
		i, _ := slices.BinarySearch(casing.Late, r)
		standIns = append(standIns, privateUse+rune(i))
	}
	switch {
	case c.literal:
		return string(standIns)
	case c.negated:
		return "[^" + string(standIns) + c.others + "]"
	}
	return "[" + string(standIns) + c.others + "]"
}
