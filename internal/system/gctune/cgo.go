//go:build cgo

package gctune

// outsideHeap is what a small node needs outside Go's limit. With cgo, that includes Pebble's caches and memtables.
const outsideHeap = 2 * programBytes
