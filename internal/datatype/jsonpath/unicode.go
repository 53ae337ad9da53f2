package jsonpath

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

// In Redis, \w, \d, \s and \b follow Unicode. Package regexp knows them only for ASCII, so other subjects get an
// expression whose classes are written out, and a matcher that knows the boundaries of their words.

// workPerClass is charged for writing out and parsing a class.
const workPerClass = 1 << 12 * workPerUnit

var (
	classEscape = regexp.MustCompile(`\\[dswbDSWB]`)
	anyEscape   = regexp.MustCompile(`(?s)\\.`)
)

// unicodeClasses returns the characters of each class. Replicas must agree on them, so they end with Unicode 15.0.
var unicodeClasses = sync.OnceValue(func() map[string]spans {
	classes, assigned := map[string]spans{}, rangetable.Assigned("15.0.0")
	add := func(escape, complement string, tables ...*unicode.RangeTable) {
		var in, out spans
		rangetable.Visit(rangetable.Merge(tables...), func(r rune) {
			if unicode.Is(assigned, r) {
				in = in.add(r, r)
			}
		})
		next := rune(0)
		for _, s := range in {
			out = out.add(next, s.low-1)
			next = s.high + 1
		}
		classes[escape] = in
		classes[complement] = out.add(next, unicode.MaxRune)
	}
	add(`\d`, `\D`, unicode.Nd)
	add(`\s`, `\S`, unicode.White_Space)
	add(`\w`, `\W`, unicode.L, unicode.Nl, unicode.Other_Alphabetic, unicode.M, unicode.Nd, unicode.Pc,
		unicode.Join_Control)
	return classes
})

// needsUnicode reports whether the classes of ASCII could misjudge a subject. Theirs lacks the vertical tab.
func needsUnicode(subject []byte) bool {
	return slices.ContainsFunc(subject, func(b byte) bool { return b >= utf8.RuneSelf || b == '\v' })
}

// compileUnicode compiles a valid expression for matchesUnicode. It returns nil after an error.
func (w *Walker) compileUnicode(expression string) *syntax.Prog {
	work, mayFold := int64(workPerClass), foldingFlag.MatchString(expression)
	if mayFold {
		work += workPerFoldedRange
	}
	writeOut := func(escape string) string {
		if class := unicodeClasses()[escape]; class != nil && w.spend(work) {
			return class.String()
		}
		return escape
	}
	w.spend(compileWork(expression))
	expression = atomSyntax.ReplaceAllStringFunc(expression, func(atom string) string {
		switch {
		case atom[0] == '[':
			return anyEscape.ReplaceAllStringFunc(atom, writeOut)
		case unicodeClasses()[atom] != nil:
			return "[" + writeOut(atom) + "]"
		}
		return atom
	})
	if w.err != nil {
		return nil
	}
	if mayFold {
		if atoms := splitAtoms(expression); atoms != nil {
			expression = frozen(atoms)
		}
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		w.err = errPatternSize
		return nil
	}
	prog, _ := syntax.Compile(tree.Simplify()) // it never fails
	return prog
}

// matchesUnicode reports whether a program matches a part of a subject. It follows all paths through the program at
// once, so it takes at most one step for each instruction and character.
func matchesUnicode(prog *syntax.Prog, subject []byte) bool {
	var paths, next []uint32
	visitedAt := slices.Repeat([]int{-1}, len(prog.Inst))
	for at, before := 0, rune(-1); ; {
		r, size := utf8.DecodeRune(subject[at:])
		if size == 0 {
			r = -1
		}
		context := contextBetween(before, r)
		paths, next = append(next, uint32(prog.Start)), paths
		for len(paths) > 0 {
			pc := paths[len(paths)-1]
			paths = paths[:len(paths)-1]
			if visitedAt[pc] == at {
				continue
			}
			visitedAt[pc] = at
			switch inst := &prog.Inst[pc]; inst.Op {
			case syntax.InstMatch:
				return true
			case syntax.InstFail:
			case syntax.InstAlt, syntax.InstAltMatch:
				paths = append(paths, inst.Out, inst.Arg)
			case syntax.InstNop, syntax.InstCapture:
				paths = append(paths, inst.Out)
			case syntax.InstEmptyWidth:
				if syntax.EmptyOp(inst.Arg)&^context == 0 {
					paths = append(paths, inst.Out)
				}
			default:
				if inst.MatchRune(r) {
					next = append(next, inst.Out)
				}
			}
		}
		if size == 0 {
			return false
		}
		at, before = at+size, r
	}
}

// contextBetween is syntax.EmptyOpContext with the words of Unicode.
func contextBetween(before, after rune) syntax.EmptyOp {
	context := syntax.EmptyOpContext(before, after) &^ (syntax.EmptyWordBoundary | syntax.EmptyNoWordBoundary)
	if word := unicodeClasses()[`\w`]; word.has(before) != word.has(after) {
		return context | syntax.EmptyWordBoundary
	}
	return context | syntax.EmptyNoWordBoundary
}

// has reports whether a sorted set has a character.
func (set spans) has(r rune) bool {
	i, _ := slices.BinarySearchFunc(set, r, func(s span, r rune) int { return int(s.high - r) })
	return i < len(set) && set[i].low <= r
}
