package jsonpath

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// Replicas must agree on what (?i) matches, whichever Go release built them, so folding is frozen at Unicode 15.0.
// Package regexp has no such option. Later versions of Unicode have only paired up letters that used to have no other
// case, so it is enough to rewrite an expression to match those letters case-sensitively.

// lateLetters are the letters that have gained another case since Unicode 15.0, in ascending order.
var lateLetters = func() (letters []rune) {
	for _, span := range [][2]rune{
		{0x19b, 0x19b}, {0x264, 0x264}, {0x390, 0x390}, {0x3b0, 0x3b0}, {0x1c89, 0x1c8a}, {0x1fd3, 0x1fd3},
		{0x1fe3, 0x1fe3}, {0xa7cb, 0xa7cf}, {0xa7d2, 0xa7d5}, {0xa7da, 0xa7dc}, {0xfb05, 0xfb06}, {0x10d50, 0x10d65},
		{0x10d70, 0x10d85}, {0x16ea0, 0x16eb8}, {0x16ebb, 0x16ed3},
	} {
		for r := span[0]; r <= span[1]; r++ {
			letters = append(letters, r)
		}
	}
	return letters
}()

// atoms finds the parts of a valid expression that can name a late letter: quotations, classes, escapes and literals.
var atoms = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]|\\x\{\w+\}|\\[0-7]{3}|\\.|` +
	`[^\x00-\x7f]`)

// freezeFolding rewrites a valid expression so that (?i) matches what it did with Unicode 15.0.
func freezeFolding(expression string) string {
	return atoms.ReplaceAllStringFunc(expression, func(atom string) string {
		quoted, isQuotation := strings.CutPrefix(atom, `\Q`)
		if !isQuotation {
			return freezeAtom(atom)
		}
		var text []byte
		for _, r := range strings.TrimSuffix(quoted, `\E`) {
			text = append(text, freezeAtom(fmt.Sprintf(`\x{%x}`, r))...)
		}
		return `\Q\E` + string(text) // an empty quotation still separates its neighbours
	})
}

func freezeAtom(atom string) string {
	listed := atom
	body, negated := strings.CutPrefix(atom, "[^")
	switch {
	case negated && body[0] == '^':
		listed = `[\` + body
	case negated:
		listed = "[" + body
	}
	others, late := splitLate(listed)
	lacksPartner := func(r rune) bool { return !slices.Contains(late, unicode.SimpleFold(r)) }
	switch {
	case !slices.ContainsFunc(late, lacksPartner):
		return atom
	case negated:
		unlisted := slices.DeleteFunc(slices.Clone(lateLetters), func(r rune) bool { return slices.Contains(late, r) })
		return fmt.Sprintf("(?:[^%s%s]|(?-i:[%s]))", others, string(lateLetters), string(unlisted))
	case others == "":
		return fmt.Sprintf("(?-i:[%s])", string(late))
	}
	return fmt.Sprintf("(?:[%s]|(?-i:[%s]))", others, string(late))
}

// splitLate returns the late letters of a literal or class, and its other characters in the syntax of a class.
func splitLate(atom string) (others string, late []rune) {
	tree, err := syntax.Parse(atom, syntax.Perl)
	if err != nil || tree.Flags&syntax.FoldCase != 0 { // the flag marks a class of both cases of one letter
		return "", nil
	}
	spans := tree.Rune
	if tree.Op == syntax.OpLiteral {
		spans = []rune{tree.Rune[0], tree.Rune[0]}
	}
	var text []byte
	add := func(low, high rune) {
		if low <= high {
			text = fmt.Appendf(text, `\x{%x}-\x{%x}`, low, high)
		}
	}
	for span := range slices.Chunk(spans, 2) {
		low, high := span[0], span[1]
		for _, r := range lateLetters {
			if low <= r && r <= high {
				add(low, r-1)
				late = append(late, r)
				low = r + 1
			}
		}
		add(low, high)
	}
	return string(text), late
}
