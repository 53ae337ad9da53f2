package jsonpath

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
)

// anyOf is a filter. It holds if all conditions of one alternative hold.
type anyOf [][]condition

// condition is a filter in parentheses, a comparison of two terms, or one term that has to exist.
type condition struct {
	group       anyOf
	operator    string
	left, right term
}

// term is a literal, or a path from the root or from the value that the filter tests.
type term struct {
	literal  []byte
	steps    []step
	fromRoot bool
}

func (w *Walker) holds(filter anyOf, current Match) bool {
	fails := func(c condition) bool { return !w.spend(0) || !w.meets(&c, current) }
	return slices.ContainsFunc(filter, func(all []condition) bool { return !slices.ContainsFunc(all, fails) })
}

func (w *Walker) meets(c *condition, current Match) bool {
	if c.group != nil {
		return w.holds(c.group, current)
	}
	left := w.valueOf(&c.left, current)
	if c.operator == "" {
		return left != nil
	}
	right := w.valueOf(&c.right, current)
	if left == nil || right == nil {
		return c.operator == "!="
	}
	switch c.operator {
	case "==", "!=":
		return w.equal(left, right) == (c.operator == "==")
	case "=~":
		return TypeOf(left) == String && TypeOf(right) == String && w.matches(left, right)
	}
	order, ordered := w.compare(left, right)
	switch {
	case !ordered:
		return false
	case order == 0:
		return c.operator == "<=" || c.operator == ">="
	}
	return (order < 0) == (c.operator[0] == '<')
}

// valueOf returns the text of a term, or nil unless the term has exactly one value.
func (w *Walker) valueOf(t *term, current Match) (value []byte) {
	if t.literal != nil {
		return t.literal
	}
	if t.fromRoot {
		current = Root(w.doc)
	}
	matches := 0
	w.walk(t.steps, current, func(m Match) bool {
		value = m.Value(w.doc)
		matches++
		return matches == 1
	})
	if matches != 1 {
		return nil
	}
	return value
}

// compare orders two numbers, two strings, two truth values or two nulls.
func (w *Walker) compare(a, b []byte) (order int, ordered bool) {
	typeA, typeB := TypeOf(a), TypeOf(b)
	switch {
	case typeA.IsNumber() && typeB.IsNumber():
		w.spend(workPerUnit * (NumberCost(a) + NumberCost(b)))
		return compareNumbers(a, b, typeA == Integer && typeB == Integer), true
	case typeA != typeB || typeA == Array || typeA == Object:
		return 0, false
	case typeA == String:
		w.spend(int64(len(a) + len(b)))
		return bytes.Compare(Unquote(a), Unquote(b)), true
	}
	return bytes.Compare(a, b), true // "false" sorts before "true"
}

func compareNumbers(a, b []byte, integers bool) int {
	if integers {
		x, errA := strconv.ParseInt(string(a), 10, 64)
		y, errB := strconv.ParseInt(string(b), 10, 64)
		if errA == nil && errB == nil {
			return cmp.Compare(x, y)
		}
	}
	x, _ := strconv.ParseFloat(string(a), 64)
	y, _ := strconv.ParseFloat(string(b), 64)
	return cmp.Compare(x, y)
}

// equal reports whether two values are equal. The order of members does not matter.
func (w *Walker) equal(a, b []byte) bool {
	if a[0] != b[0] || a[0] != '[' && a[0] != '{' {
		order, ordered := w.compare(a, b)
		return ordered && order == 0
	}
	rootB, next := Root(b), 1
	for _, child := range w.children(a, Root(a)) {
		if next >= len(b)-1 {
			return false
		}
		other, found := rootB.childAt(b, next), true
		next = other.End + 1
		w.spend(int64(other.End - other.Lead))
		if name := child.Name(a); !bytes.Equal(name, other.Name(b)) {
			other, found = w.member(b, rootB, name)
		}
		if !found || !w.equal(child.Value(a), other.Value(b)) {
			return false
		}
	}
	return next >= len(b)-1
}
