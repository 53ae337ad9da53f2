package jsontype

import (
	"cmp"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
)

const (
	// patchMemberBytes is the memory of an entry in the map of a patch, besides its name.
	patchMemberBytes = 96
	// mergedMemberCost is the cost of the look-ups for one member of a patch or of its target.
	mergedMemberCost = 2
)

// merger applies a JSON Merge Patch.
type merger struct {
	walker *jsonpath.Walker
	store  datatype.Store
	memory datatype.Counter
	err    error
}

// merge appends the result of applying patch to target. target is nil if it is missing.
func (m *merger) merge(dst, target, patch []byte) []byte {
	if jsonpath.TypeOf(patch) != jsonpath.Object {
		return append(dst, patch...)
	}
	if target == nil || jsonpath.TypeOf(target) != jsonpath.Object {
		target = []byte("{}")
	}
	m.err = cmp.Or(m.err, m.walker.Visit(target), m.walker.Visit(patch))
	if m.err != nil {
		return append(dst, target...)
	}
	unused := map[string][]byte{} // the values of the patch by their names
	for child := range jsonpath.Root(patch).Children(patch) {
		m.store.AddCost(mergedMemberCost)
		m.memory.Add(patchMemberBytes + int64(len(child.Name(patch))))
		unused[string(child.Name(patch))] = child.Value(patch)
	}
	isNull := func(name []byte) bool { return string(unused[string(name)]) == "null" }

	dst = append(dst, '{')
	for child := range survivors(target, jsonpath.Root(target), func(child jsonpath.Match) bool {
		return isNull(child.Name(target))
	}) {
		m.store.AddCost(mergedMemberCost)
		dst = append(separate(dst), target[child.Lead:child.Start]...)
		if value := unused[string(child.Name(target))]; value != nil {
			delete(unused, string(child.Name(target)))
			dst = m.merge(dst, child.Value(target), value)
		} else {
			dst = append(dst, child.Value(target)...)
		}
	}
	for child := range jsonpath.Root(patch).Children(patch) {
		if name := child.Name(patch); unused[string(name)] != nil && !isNull(name) {
			dst = m.merge(append(separate(dst), patch[child.Lead:child.Start]...), nil, child.Value(patch))
		}
	}
	return append(dst, '}')
}
