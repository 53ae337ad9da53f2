package jsonpath

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// patternLengthMax bounds the bytes of a regular expression, and patternSizeMax its size with all repetitions
	// written out.
	patternLengthMax = 1 << 10
	patternSizeMax   = 1 << 12

	// Compiling costs work for each byte and for each unit of size. Matching costs work for each unit of size and each
	// byte of the subject.
	workPerPatternByte = 16 * workPerUnit
	workPerPatternSize = 8 * workPerUnit
	workPerMatchStep   = 8
	// workPerFoldedRange is charged for each range in a possibly case-insensitive pattern, since the parser then visits
	// each of its characters.
	workPerFoldedRange = 1 << 15 * workPerUnit
)

var (
	errPatternSize = fmt.Errorf("ERR the regular expression is longer than %d bytes, or than %d with its repetitions",
		patternLengthMax, patternSizeMax)
	errPatternClass = errors.New("ERR regular expressions with classes of Unicode are not supported")

	foldingFlag = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	wideRange   = regexp.MustCompile(`-(\\x\{|[^\x00-\x7f])`)
)

// pattern is a compiled regular expression. As in Redis, an invalid one matches nothing: its compiled is nil.
type pattern struct {
	compiled *regexp.Regexp
	size     int64
}

// matches reports whether a regular expression matches a part of a subject. Both are strings in compact text.
func (w *Walker) matches(subject, expression []byte) bool {
	if !w.spend(int64(len(expression))) {
		return false
	}
	p := w.patterns[string(expression)]
	if p == nil {
		if w.patterns == nil {
			w.patterns = map[string]*pattern{}
		}
		p = w.compile(string(Unquote(expression)))
		w.patterns[string(expression)] = p
	}
	return p.compiled != nil && w.spend(workPerMatchStep*p.size*int64(len(subject))) &&
		p.compiled.Match(Unquote(subject))
}

func (w *Walker) compile(expression string) *pattern {
	p := &pattern{}
	if len(expression) > patternLengthMax {
		w.err = errPatternSize
		return p
	}
	work := workPerPatternByte * int64(len(expression))
	mayFold := foldingFlag.MatchString(expression)
	if mayFold {
		work += workPerFoldedRange * int64(len(wideRange.FindAllStringIndex(expression, -1)))
	}
	if !w.spend(work) {
		return p
	}
	// Unicode classes grow with Go releases, so nodes running different builds would disagree on what they match.
	tree, err := syntax.Parse(expression, syntax.Perl&^syntax.UnicodeGroups)
	if bad := (*syntax.Error)(nil); errors.As(err, &bad) && (bad.Expr == `\p` || bad.Expr == `\P`) {
		w.err = errPatternClass
	}
	if err != nil {
		return p
	}
	atoms := splitAtoms(expression)
	if atoms != nil {
		if tree, err = syntax.Parse(caseless(atoms), syntax.Perl); err != nil {
			return p
		}
	}
	p.size = sizeOf(tree)
	if p.size > patternSizeMax {
		w.err = errPatternSize
	}
	if !w.spend(workPerPatternSize * p.size) {
		return p
	}
	if mayFold && atoms != nil {
		expression = frozen(atoms)
	}
	p.compiled, _ = regexp.Compile(expression)
	return p
}

// sizeOf estimates the number of instructions of a regular expression before they are allocated.
func sizeOf(tree *syntax.Regexp) int64 {
	if tree.Op == syntax.OpLiteral {
		return int64(len(tree.Rune))
	}
	size := int64(1)
	for _, sub := range tree.Sub {
		size += sizeOf(sub)
	}
	if tree.Op == syntax.OpRepeat {
		size *= int64(max(tree.Min, tree.Max, 1))
	}
	return size
}
