package cache

import "slices"

// An Arena makes many short copies with one allocation. It never reuses memory, so a copy is valid for ever, but it
// keeps its whole block alive. A nil Arena allocates each copy separately.
type Arena struct{ block []byte }

const arenaBlockBytes = 2 << 10

// Clone returns a copy of b. It is not nil.
func (a *Arena) Clone(b []byte) []byte {
	if a == nil || len(b) > arenaBlockBytes/8 {
		clone := make([]byte, len(b))
		copy(clone, b)
		return clone
	}
	if len(b) >= cap(a.block)-len(a.block) {
		a.block = make([]byte, 0, arenaBlockBytes)
	}
	start := len(a.block)
	a.block = append(a.block, b...)
	return slices.Clip(a.block[start:])
}
