// Package jsonpath parses JSONPath expressions and evaluates them against a document's compact text. It scans the text
// without building a tree, so reading a single member allocates almost nothing.
//
//	path.go, parse.go  Path, in JSONPath and legacy syntax
//	text.go            scanning primitives for compact text
//	walk.go            Walker, which evaluates paths within a cost budget
//	filter.go          filter comparisons
//	pattern.go         regular expressions in filters; unicode.go has their classes
//
// The dialect follows Redis 8.0 rather than RFC 9535: a filter applied to a value without children tests the value
// itself, and a path inside a filter yields a value only if it matches exactly once.
package jsonpath

import (
	"slices"
)

// Path is a parsed path. It never changes, and is safe for concurrent use.
type Path struct {
	text   string // in the syntax that begins with $
	steps  []step
	legacy bool
}

// step leads from one value to any number of values.
type step struct {
	kind    stepKind
	names   [][]byte // in compact text
	indexes []int    // of a slice: start, end and stride
	filter  anyOf
}

type stepKind uint8

const (
	stepNames    stepKind = iota // .a ["a","b"]
	stepIndexes                  // [0,-1]
	stepSlice                    // [0:4:2]
	stepChildren                 // .* [*]
	stepDescend                  // ..
	stepFilter                   // [?(@.a>1)]
)

// Legacy reports whether the path has the old syntax, which does not begin with $. Commands answer such a path with one
// value or an error, and other paths with a list.
func (p *Path) Legacy() bool { return p.legacy }

// String returns the path in the syntax that begins with $.
func (p *Path) String() string { return p.text }

// IsRoot reports whether the path names the whole document.
func (p *Path) IsRoot() bool { return len(p.steps) == 0 }

// IsStatic reports whether each step names one member or one element, so that the path has at most one match.
func (p *Path) IsStatic() bool {
	return !slices.ContainsFunc(p.steps, func(s step) bool { return len(s.names)+len(s.indexes) != 1 })
}

// Member splits a static path into the path of an object and the name of a member, in compact text. ok is false if the
// path does not end with a name.
func (p *Path) Member() (object *Path, name []byte, ok bool) {
	last := len(p.steps) - 1
	if last < 0 || p.steps[last].kind != stepNames {
		return nil, nil, false
	}
	return &Path{steps: p.steps[:last]}, p.steps[last].names[0], true
}
