//go:build !cgo

package gctune

const outsideHeap = programBytes
