package cache

import (
	"cmp"
	"slices"
)

// An Arena packs many short copies into one allocation. Memory is never reused, so a copy stays valid indefinitely, but
// it pins its whole block.
type Arena struct {
	BlockBytes int // 0: 2 KB
	block      []byte
}

// Clone returns a copy of b. It is not nil.
func (a *Arena) Clone(b []byte) []byte {
	blockBytes := cmp.Or(a.BlockBytes, 2<<10)
	if len(b) > blockBytes/8 {
		clone := make([]byte, len(b))
		copy(clone, b)
		return clone
	}
	if len(b) >= cap(a.block)-len(a.block) {
		a.block = make([]byte, 0, blockBytes)
	}
	start := len(a.block)
	a.block = append(a.block, b...)
	return slices.Clip(a.block[start:])
}
