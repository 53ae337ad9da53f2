package jsontype

import (
	"cmp"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
)

// Edit returns the replacement text for the match at index, or nil to leave its value unchanged.
type Edit func(index int, value []byte) ([]byte, error)

// Change edits the value of each match, and reports whether any edit has returned a text. Inner values are edited
// before the values around them, and a value that has matched twice is edited twice.
func (d *Document) Change(matches []jsonpath.Match, edit Edit) (changed bool, err error) {
	c := change{Document: d, matches: matches, edit: edit, pending: make([]int, len(matches)), size: len(d.Text())}
	for i := range c.pending {
		c.pending[i] = i
	}
	d.store.AddCost(int64(len(matches)))
	slices.SortFunc(c.pending, func(a, b int) int {
		return cmp.Or(cmp.Compare(matches[a].Start, matches[b].Start), cmp.Compare(a, b))
	})
	pieces := c.pieces(jsonpath.Root(d.Text()), [][]byte{{datatype.FormPacked}})
	if c.err != nil || !c.changed {
		return false, c.err
	}
	d.row.Value = slices.Concat(pieces...)
	d.walker = nil
	return true, nil
}

// change is the state of Document.Change.
type change struct {
	*Document
	matches []jsonpath.Match
	pending []int // indexes of matches, in the order of the text
	edit    Edit
	size    int // of the document with the edits so far
	changed bool
	err     error
}

// take removes and returns the next pending matches that begin before an offset.
func (c *change) take(before int) (indexes []int) {
	n := 0
	for n < len(c.pending) && c.matches[c.pending[n]].Start < before {
		n++
	}
	indexes, c.pending = c.pending[:n], c.pending[n:]
	return indexes
}

// next returns the next pending match, if it is within a value.
func (c *change) next(within jsonpath.Match) (m jsonpath.Match, ok bool) {
	if c.err != nil || len(c.pending) == 0 {
		return m, false
	}
	m = c.matches[c.pending[0]]
	return m, m.Start < within.End
}

// pieces appends the parts of the text of a value after the edits of all pending matches within the value.
func (c *change) pieces(within jsonpath.Match, pieces [][]byte) [][]byte {
	at := within.Start
	for m, ok := c.next(within); ok; m, ok = c.next(within) {
		repetitions := c.take(m.Start + 1)
		value := m.Value(c.Text())
		if _, nested := c.next(m); nested {
			value = slices.Concat(c.pieces(m, nil)...)
		}
		for _, index := range repetitions {
			if c.err == nil {
				value, c.err = c.edited(index, value)
			}
		}
		pieces = append(pieces, c.Text()[at:m.Start], value)
		at = m.End
	}
	return append(pieces, c.Text()[at:within.End])
}

// edited returns the text of a match after its edit.
func (c *change) edited(index int, value []byte) ([]byte, error) {
	if err := c.Walker().Visit(value); err != nil {
		return nil, err
	}
	text, err := c.edit(index, value)
	if text == nil || err != nil {
		return value, err
	}
	c.changed = true
	c.size += len(text) - len(value)
	c.Walker().Grow(c.size)
	if err := cmp.Or(checkSize(c.store, c.size), c.Walker().Visit(text)); err != nil {
		return nil, err
	}
	if c.matches[index].Depth+jsonpath.Depth(text) > nestingMax {
		return nil, errDepth
	}
	return text, nil
}

// Outermost sorts matches by offset, and removes nested and duplicate ones.
func (d *Document) Outermost(matches []jsonpath.Match) []jsonpath.Match {
	d.store.AddCost(int64(len(matches)))
	slices.SortFunc(matches, func(a, b jsonpath.Match) int { return cmp.Compare(a.Start, b.Start) })
	end := 0
	return slices.DeleteFunc(matches, func(m jsonpath.Match) bool {
		inside := m.Start < end
		end = max(end, m.End)
		return inside
	})
}
