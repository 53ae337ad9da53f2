package cache

import (
	"runtime"
	"unsafe"
)

// Preload touches the rows with these IDs, so that the CPU loads them in parallel. withValues includes the beginning of
// long values.
//
// The writer locks all their shards first, because each lock is a memory barrier that serializes the cache misses.
// Readers that did so would contend.
func (c *Cache) Preload(ids []uint64, isWriter, withValues bool) {
	b := c.Batch()
	if isWriter {
		for _, id := range ids {
			b.lock(id)
		}
		read := uint64(0)
		for _, id := range ids {
			read |= c.shard(id).rows.index.Touch(id)
		}
		runtime.KeepAlive(read)
	}
	cells := make([]preloadedCell, 0, 64)
	for _, id := range ids {
		rows := &b.lock(id).rows
		if ref := rows.index.Get(id); ref != 0 {
			cells = append(cells, preloadedCell{rows.at(ref), min(rows.classes[ref.class()].cellBytes, steppedMax)})
		}
		if !isWriter {
			b.Close()
		}
	}
	b.Close()
	touchCells(cells, withValues)
}

type preloadedCell struct {
	cell
	bytes uint32
}

// touchCells reads cells without their locks. That is harmless, because it discards what it reads, and the only
// pointer that it follows is loaded as one word.
//
//go:norace
func touchCells(cells []preloadedCell, withValues bool) {
	const cacheLine = 64
	read := byte(0)
	for _, c := range cells {
		memory := unsafe.Slice((*byte)(unsafe.Pointer(c.header)), c.bytes)
		for i := 0; i < len(memory); i += cacheLine {
			read |= memory[i]
		}
		read |= memory[len(memory)-1]
		if c.shared != nil {
			if value := unsafe.SliceData(c.shared.bytes); value != nil && withValues {
				read |= *value
			}
		}
	}
	runtime.KeepAlive(read)
}
