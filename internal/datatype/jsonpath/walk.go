package jsonpath

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"redoubt/internal/cluster/gate"
)

// Meter counts the cost of a call, in units of about 100 ns, and knows its cluster version.
type Meter interface {
	AddCost(units int64)
	Version() uint32
}

// A memoryMeter is a Meter that also tracks the memory used by a path's matches.
type memoryMeter interface {
	WillKeep(bytes int64)
}

// matchBytes is the memory of a Match, counted twice because a list is copied when it grows.
const matchBytes = 2 * 32

const (
	// MatchesMax is the largest number of matches of one path.
	MatchesMax = 1 << 20

	// Work is counted in bytes of text that are skipped.
	workPerUnit        = 64
	workPerValue       = 32
	workPerVisitedByte = 4

	// A Walker's cost budget is a base amount plus an allowance per document byte, up to a maximum. Paths that visit
	// each value a few times fit within it. Chained descents, unions and filters multiply the work and can exceed it.
	unitsBase    = 1 << 20
	unitsPerByte = 4
	unitsMax     = 1 << 25

	// unitsUnchargedMax is how far the work may be ahead of the Meter, which has to notice early that a read is long.
	unitsUnchargedMax = 256
)

var (
	errWork    = errors.New("ERR the path takes too much work on this document")
	errMatches = fmt.Errorf("ERR the path has more than %d matches", MatchesMax)
)

// Walker reads one document for one call. It charges for its work, and all of that work shares one limit.
type Walker struct {
	meter    Meter
	doc      []byte
	work     int64
	workMax  int64
	charged  int64 // in units
	err      error
	patterns map[string]*pattern
}

// NewWalker returns a Walker for the compact text of a document.
func NewWalker(m Meter, doc []byte) *Walker {
	return &Walker{meter: m, doc: doc, workMax: workMaxFor(len(doc))}
}

func workMaxFor(size int) int64 {
	return workPerUnit * min(unitsBase+unitsPerByte*int64(size), unitsMax)
}

// Grow raises the work limit to suit a document of the given size. It is for calls that enlarge the document.
func (w *Walker) Grow(size int) { w.workMax = max(w.workMax, workMaxFor(size)) }

// Find returns the matches of a path in the order of Redis. A union may match a value several times. The text of an
// error is the reply for the client.
func (w *Walker) Find(p *Path) (matches []Match, err error) {
	memory, counts := w.meter.(memoryMeter)
	w.walk(p.steps, Root(w.doc), func(m Match) bool {
		if counts && len(matches) == cap(matches) {
			memory.WillKeep(matchBytes * int64(len(matches)))
		}
		matches = append(matches, m)
		if len(matches) > MatchesMax {
			w.err = errMatches
		}
		return w.err == nil
	})
	if err := w.settle(); err != nil {
		return nil, err
	}
	return matches, nil
}

// Index returns the index of the first element of an array that equals a value, from start up to end, or -1.
func (w *Walker) Index(array Match, value []byte, start, end int) (index int, err error) {
	index = -1
	for i, element := range w.children(w.doc, array) {
		if i >= end {
			break
		}
		if text := element.Value(w.doc); i >= start && TypeOf(text) == TypeOf(value) && w.equal(text, value) {
			index = i
			break
		}
	}
	return index, w.settle()
}

// Visit counts the work of going through a part of the document value by value, which the caller is about to do.
func (w *Walker) Visit(text []byte) error {
	w.spend(workPerVisitedByte * int64(len(text)))
	return w.settle()
}

// settle charges for the work so far, and returns the error that has ended it.
func (w *Walker) settle() error {
	units := min(w.work, w.workMax) / workPerUnit
	w.meter.AddCost(units - w.charged)
	w.charged = units
	return w.err
}

// spend counts the work on one value, and reports whether the walk may go on.
func (w *Walker) spend(work int64) bool {
	w.work += workPerValue + work
	if w.work > w.workMax && w.err == nil {
		w.err = w.workError()
	}
	if w.work > (w.charged+unitsUnchargedMax)*workPerUnit {
		return w.settle() == nil
	}
	return w.err == nil
}

func (w *Walker) workError() error {
	if w.meter.Version() < gate.NamedLimits {
		return errWork
	}
	return fmt.Errorf("%w (more than %d steps)", errWork, w.workMax/workPerUnit)
}

// children is Match.Children with indexes, and counts its work. It has a loop of its own, because an iterator inside an
// iterator allocates.
func (w *Walker) children(text []byte, parent Match) iter.Seq2[int, Match] {
	return func(yield func(int, Match) bool) {
		for i, at := 0, parent.firstChild(text); at < parent.End-1; i++ {
			child := parent.childAt(text, at)
			if !w.spend(int64(child.End-at)) || !yield(i, child) {
				return
			}
			at = child.End + 1
		}
	}
}

// walk calls found for each value to which the steps lead from a value. Both return whether the walk goes on.
func (w *Walker) walk(steps []step, from Match, found func(Match) bool) bool {
	if !w.spend(0) {
		return false
	}
	if len(steps) == 0 {
		return found(from)
	}
	s := &steps[0]
	rest := steps[1:]
	first := w.doc[from.Start]
	switch {
	case s.kind == stepNames:
		return first != '{' || w.walkNames(s.names, rest, from, found)
	case s.kind == stepIndexes:
		return first != '[' || w.walkIndexes(s.indexes, rest, from, found)
	case s.kind == stepSlice:
		return first != '[' || w.walkSlice(s.indexes, rest, from, found)
	case s.kind == stepFilter && first != '[' && first != '{':
		return !w.holds(s.filter, from) || w.walk(rest, from, found)
	case s.kind == stepDescend:
		if !w.walk(rest, from, found) {
			return false
		}
		rest = steps
	}
	for _, child := range w.children(w.doc, from) {
		if (s.kind != stepFilter || w.holds(s.filter, child)) && !w.walk(rest, child, found) {
			return false
		}
	}
	return w.err == nil
}

func (w *Walker) walkNames(names [][]byte, rest []step, object Match, found func(Match) bool) bool {
	for _, name := range names {
		if member, ok := w.member(w.doc, object, name); !w.spend(0) || ok && !w.walk(rest, member, found) {
			return false
		}
	}
	return true
}

func (w *Walker) member(text []byte, object Match, name []byte) (Match, bool) {
	for _, member := range w.children(text, object) {
		if bytes.Equal(member.Name(text), name) {
			return member, true
		}
	}
	return Match{}, false
}

func (w *Walker) walkIndexes(indexes []int, rest []step, array Match, found func(Match) bool) bool {
	for _, index := range indexes {
		start := w.fromStart(index, array)
		if !w.spend(0) || !w.walkRange(start, start+1, 1, rest, array, found) {
			return false
		}
	}
	return true
}

func (w *Walker) walkSlice(slice []int, rest []step, array Match, found func(Match) bool) bool {
	start := max(w.fromStart(slice[0], array), 0)
	end := w.fromStart(slice[1], array)
	return w.walkRange(start, end, slice[2], rest, array, found)
}

func (w *Walker) walkRange(start, end, stride int, rest []step, array Match, found func(Match) bool) bool {
	for i, element := range w.children(w.doc, array) {
		if i >= start && i < end && (i-start)%stride == 0 && !w.walk(rest, element, found) {
			return false
		}
		if i+1 >= end {
			break
		}
	}
	return w.err == nil
}

// fromStart converts an index that may count from the end of an array. The result is negative for a place before the
// array.
func (w *Walker) fromStart(index int, array Match) int {
	if index >= 0 {
		return index
	}
	for range w.children(w.doc, array) {
		index++
	}
	return index
}
