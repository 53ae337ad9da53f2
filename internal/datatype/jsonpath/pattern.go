package jsonpath

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"

	"redoubt/internal/cluster/gate"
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
	errPatternClass  = errors.New("ERR regular expressions with classes of Unicode are not supported")
	errPatternRepeat = errors.New("ERR the regular expression repeats a part more than 1000 times")
	errPatternSyntax = errors.New("ERR the regular expression has unsupported syntax, such as a flag other than i, " +
		`m, s and U, a repeated repetition, a nested class, &&, --, ~~, \u, \<, \> or \b{`)

	foldingFlag = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	wideRange   = regexp.MustCompile(`-(\\x\{|[^\x00-\x7f])`)
	lookaround  = regexp.MustCompile(`^\(\?<?[=!]`)
	// classItem finds the parts of a class in which brackets and doubled signs mean nothing to Redis.
	classItem   = regexp.MustCompile(`(?s)\\.|\[:\^?\w+:\]`)
	setOperator = regexp.MustCompile(`&&|--|~~`)
)

// pattern is a compiled regular expression. As in Redis, an invalid one matches nothing: its compiled is nil.
type pattern struct {
	compiled    *regexp.Regexp
	size        int64
	withClasses string       // the expression, if its result may depend on Unicode's classes
	unicode     *syntax.Prog // compiled for the first subject that needs it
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
	if p.compiled == nil || !w.spend(workPerMatchStep*p.size*int64(len(subject))) {
		return false
	}
	subject = Unquote(subject)
	if p.withClasses == "" || !needsUnicode(subject) {
		return p.compiled.Match(subject)
	}
	if p.unicode == nil {
		p.unicode = w.compileUnicode(p.withClasses)
	}
	return p.unicode != nil && matchesUnicode(p.unicode, subject)
}

func compileWork(expression string) int64 {
	work := workPerPatternByte * int64(len(expression))
	if foldingFlag.MatchString(expression) {
		work += workPerFoldedRange * int64(len(wideRange.FindAllStringIndex(expression, -1)))
	}
	return work
}

func (w *Walker) compile(expression string) *pattern {
	p := &pattern{}
	if len(expression) > patternLengthMax {
		w.err = errPatternSize
		return p
	}
	if !w.spend(compileWork(expression)) {
		return p
	}
	// Unicode classes grow with Go releases, so nodes running different builds would disagree on what they match.
	tree, err := syntax.Parse(expression, syntax.Perl&^syntax.UnicodeGroups)
	if bad := (*syntax.Error)(nil); errors.As(err, &bad) && (bad.Expr == `\p` || bad.Expr == `\P`) {
		w.err = errPatternClass
	}
	if w.err == nil && w.meter.Version() >= gate.UnicodePatterns {
		w.err = unlikeRedis(expression, err)
		if classEscape.MatchString(expression) {
			p.withClasses = expression
		}
	}
	if err != nil || w.err != nil {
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
	if atoms != nil && foldingFlag.MatchString(expression) {
		expression = frozen(atoms)
	}
	p.compiled, _ = regexp.Compile(expression)
	return p
}

// unlikeRedis returns an error if Redis, which uses Rust's regex crate, may accept an expression that the parser has
// rejected with err, or gives it another meaning.
func unlikeRedis(expression string, err error) error {
	bad, isInvalid := errors.AsType[*syntax.Error](err)
	if !isInvalid {
		if hasRustSyntax(expression) {
			return errPatternSyntax
		}
		return nil
	}
	invalidInRust := false
	switch bad.Code {
	case syntax.ErrInvalidRepeatSize:
		return errPatternRepeat
	case syntax.ErrMissingParen, syntax.ErrUnexpectedParen, syntax.ErrMissingBracket, syntax.ErrTrailingBackslash,
		syntax.ErrMissingRepeatArgument:
		invalidInRust = true
	case syntax.ErrInvalidEscape:
		invalidInRust = !strings.EqualFold(bad.Expr, `\u`) && !setOperator.MatchString(expression)
	case syntax.ErrInvalidCharRange:
		invalidInRust = !setOperator.MatchString(expression) && !strings.Contains(bad.Expr, "[")
	case syntax.ErrInvalidPerlOp, syntax.ErrInvalidNamedCapture:
		invalidInRust = lookaround.MatchString(bad.Expr)
	}
	if invalidInRust {
		return nil
	}
	return errPatternSyntax
}

// hasRustSyntax reports whether a valid expression has operators of Rust that the parser takes for characters.
func hasRustSyntax(expression string) bool {
	opensInnerClass := false
	for _, at := range atomSyntax.FindAllStringIndex(expression, -1) {
		atom := expression[at[0]:at[1]]
		if atom == `\<` || atom == `\>` || strings.HasPrefix(expression[at[0]:], `\b{`) {
			return true
		}
		if atom[0] == '[' {
			items := classItem.ReplaceAllString(atom[1:], "a")
			if setOperator.MatchString(items) {
				return true
			}
			opensInnerClass = opensInnerClass || strings.Contains(items, "[")
		}
	}
	return opensInnerClass && strings.Contains(atomSyntax.ReplaceAllString(expression, ""), "]")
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
