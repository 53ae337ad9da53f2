// Package prefetch issues CPU prefetch instructions. Unlike a load, a prefetch does not stall later instructions,
// cannot fault and cannot race with a write.
package prefetch

import "unsafe"

// Bytes prefetches size bytes starting at p.
func Bytes[T any](p *T, size uintptr) {
	const line = 64
	start := uintptr(unsafe.Pointer(p))
	lines(start&^(line-1), start+size)
}

// Value prefetches *p.
func Value[T any](p *T) { Bytes(p, unsafe.Sizeof(*p)) }

// Start prefetches the start of b. The hardware prefetcher takes over once b is being read.
func Start(b []byte) { Bytes(unsafe.SliceData(b), uintptr(min(len(b), 256))) }
