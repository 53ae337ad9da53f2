package registry

import (
	"slices"
	"testing"

	"redoubt/internal/datatype"
)

// All returns the registered types.
func All() []*datatype.Type { return all }

// Register does for the duration of a test what a line in the list of all types does.
func Register(t *testing.T, typ *datatype.Type) {
	before := all
	all = append(slices.Clip(all), typ)
	byKind = index(all)
	t.Cleanup(func() { all, byKind = before, index(before) })
}
