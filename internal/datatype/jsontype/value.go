package jsontype

import (
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
)

// The functions of this file take and return the compact text of single values. They never modify their arguments.

// Array is an array and the number of its elements.
type Array struct {
	Text []byte
	Len  int
}

// ArrayOf counts the elements of an array.
func ArrayOf(text []byte) Array { return Array{text, jsonpath.Len(text)} }

// ParseArray returns an array of values that a client has sent one by one.
func ParseArray(store datatype.Store, inputs [][]byte) (Array, error) {
	text := []byte("[")
	for _, input := range inputs {
		store.AddCost(1)
		value, err := Parse(store, input)
		if err == nil {
			err = checkSize(store, len(text)+len(value))
		}
		if err != nil {
			return Array{}, err
		}
		text = append(separate(text), value...)
	}
	return Array{append(text, ']'), len(inputs)}, nil
}

// Elements returns the text of the elements from start up to end, with the commas between them.
func (a Array) Elements(start, end int) []byte {
	if start >= end {
		return nil
	}
	return a.Text[a.offset(start) : a.offset(end)-1]
}

// offset returns where the element with an index begins, or would begin after a comma.
func (a Array) offset(index int) int {
	if index == a.Len {
		return len(a.Text)
	}
	at := 1
	for element := range jsonpath.Elements(a.Text) {
		index--
		if index < 0 {
			break
		}
		at += len(element) + 1
	}
	return at
}

// Join concatenates results from Elements into an array.
func Join(parts ...[]byte) []byte {
	size := len("[]")
	for _, part := range parts {
		size += len(part) + 1
	}
	text := append(make([]byte, 0, size), '[')
	for _, part := range parts {
		if len(part) > 0 {
			text = append(separate(text), part...)
		}
	}
	return append(text, ']')
}

// Concat concatenates two JSON strings.
func Concat(a, b []byte) []byte { return slices.Concat(a[:len(a)-1], b[1:]) }

// Cleared returns the empty array, the empty object or 0 for a value of that type. It returns nil for other types, and
// for a value that is clear already.
func Cleared(value []byte) []byte {
	var cleared string
	switch jsonpath.TypeOf(value) {
	case jsonpath.Array:
		cleared = "[]"
	case jsonpath.Object:
		cleared = "{}"
	case jsonpath.Integer, jsonpath.Float:
		cleared = "0"
	default:
		return nil
	}
	if string(value) == cleared || string(value) == "0.0" || string(value) == "-0.0" {
		return nil
	}
	return []byte(cleared)
}
