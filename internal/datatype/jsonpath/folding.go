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
// them case-sensitively, and once to be measured without them. Folding cannot change a class that has all or none of
// them.

const classChar = `(?:\\x\{\w+\}|\\x..|\\[0-7]{1,3}|\\.|[^\]])`

var (
	mayNameLate = regexp.MustCompile(`[^\x00-\x7f]|\\x\{|\\[67]`)
	// atomSyntax finds the quotations, classes, escapes and non-ASCII literals of a valid expression.
	atomSyntax = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|` +
		`\[\^?(?:\](?:-` + classChar + `)?)?(?:\[:\^?\w+:\]|\\[dswDSW]|` + classChar + `(?:-` + classChar + `)?)*\]|` +
		`\\x\{\w+\}|\\[0-7]{3}|\\.|[^\x00-\x7f]`)
)

// An atom is a character class or a literal, without case folding. The text between them is an atom without characters.
type atom struct {
	text    string
	negated bool
	late    []rune // the late letters that it lists
	others  spans
}

// splitAtoms splits a valid expression. It returns nil if the expression needs no rewriting.
func splitAtoms(expression string) (atoms []atom) {
	if !mayNameLate.MatchString(expression) {
		return nil
	}
	end := 0
	for _, match := range atomSyntax.FindAllStringIndex(expression, -1) {
		atoms = append(atoms, atom{text: expression[end:match[0]]})
		end = match[1]
		text := expression[match[0]:end]
		quoted, isQuotation := strings.CutPrefix(text, `\Q`)
		if !isQuotation {
			atoms = append(atoms, parseAtom(text))
			continue
		}
		atoms = append(atoms, atom{text: `\Q\E`}) // an empty quotation still separates its neighbours
		for _, r := range strings.TrimSuffix(quoted, `\E`) {
			atoms = append(atoms, parseAtom(escape(r)))
		}
	}
	if !slices.ContainsFunc(atoms, atom.hasSomeLate) {
		return nil
	}
	return append(atoms, atom{text: expression[end:]})
}

func parseAtom(text string) atom {
	body, negated := strings.CutPrefix(text, "[^")
	a := atom{text: text, negated: negated}
	if negated {
		text = "[" + body
		if body[0] == '^' {
			text = `[\` + body
		}
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return a
	}
	bounds := tree.Rune
	if tree.Op == syntax.OpLiteral {
		r := tree.Rune[0]
		bounds = []rune{r, r}
		if tree.Flags&syntax.FoldCase != 0 { // a class of both cases of one letter
			bounds = append(bounds, unicode.SimpleFold(r), unicode.SimpleFold(r))
		}
	}
	var all spans
	for pair := range slices.Chunk(bounds, 2) {
		all = all.add(pair[0], pair[1])
	}
	a.late, a.others = all.cut(casing.Late)
	return a
}

func (a atom) hasSomeLate() bool { return len(a.late) > 0 && len(a.late) < len(casing.Late) }

// frozen returns an expression that matches like the atoms, but never folds a late letter.
func frozen(atoms []atom) string {
	var text strings.Builder
	for _, a := range atoms {
		switch {
		case !a.hasSomeLate():
			text.WriteString(a.text)
		case a.negated:
			_, unlisted := spansOf(casing.Late).cut(a.late)
			fmt.Fprintf(&text, "(?:[^%s%s]|(?-i:[%s]))", a.others, spansOf(casing.Late), unlisted)
		case len(a.others) == 0:
			fmt.Fprintf(&text, "(?-i:[%s])", spansOf(a.late))
		default:
			fmt.Fprintf(&text, "(?:[%s]|(?-i:[%s]))", a.others, spansOf(a.late))
		}
	}
	return text.String()
}

// caseless returns the expression with private-use characters in place of its late letters. The parser merges letters
// that fold to each other, which would change the size of the expression.
//
// The size is the same in all builds that rewrite. It can still differ slightly from that in Go 1.26, if the stand-ins
// change which classes the parser finds equal at the start of two alternatives.
func caseless(atoms []atom) string {
	const privateUse = 0x10f000
	var text strings.Builder
	for _, a := range atoms {
		if !a.hasSomeLate() {
			text.WriteString(a.text)
			continue
		}
		class := slices.Clone(a.others)
		for _, r := range a.late {
			i, _ := slices.BinarySearch(casing.Late, r)
			class = class.add(privateUse+rune(i), privateUse+rune(i))
		}
		switch {
		case a.text[0] != '[':
			text.WriteString(escape(class[0].low))
		case a.negated:
			fmt.Fprintf(&text, "[^%s]", class)
		default:
			fmt.Fprintf(&text, "[%s]", class)
		}
	}
	return text.String()
}

func escape(r rune) string { return fmt.Sprintf(`\x{%x}`, r) }

// spans is a set of characters, as inclusive ranges.
type spans []span

type span struct{ low, high rune }

func spansOf(letters []rune) (set spans) {
	for _, r := range letters {
		set = set.add(r, r)
	}
	return set
}

// add appends a range unless it is empty. Adjacent ranges are merged, because fewer compile faster.
func (set spans) add(low, high rune) spans {
	switch last := len(set) - 1; {
	case low > high:
	case last >= 0 && set[last].high+1 == low:
		set[last].high = high
	default:
		set = append(set, span{low: low, high: high})
	}
	return set
}

// cut returns which of the sorted letters are in the set, and the set without them.
func (set spans) cut(letters []rune) (found []rune, rest spans) {
	for _, s := range set {
		first, _ := slices.BinarySearch(letters, s.low)
		end, _ := slices.BinarySearch(letters, s.high+1)
		for _, r := range letters[first:end] {
			rest = rest.add(s.low, r-1)
			s.low = r + 1
		}
		found = append(found, letters[first:end]...)
		rest = rest.add(s.low, s.high)
	}
	return found, rest
}

// String returns the set in the syntax of a class.
func (set spans) String() string {
	var text []byte
	for _, s := range set {
		text = fmt.Appendf(text, `\x{%x}-\x{%x}`, s.low, s.high)
	}
	return string(text)
}
