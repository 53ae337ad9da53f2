package bloomtype

import (
	"bytes"
	"encoding/binary"
	"iter"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

const (
	// packedBytesMax is the size of the longest bit array in a row. Rewriting such a row costs about as much as
	// rewriting the pages that one item changes.
	packedBytesMax = 8 << 10
	// chunkBytes is the size of a chunk. Four of them fill a page.
	chunkBytes = 240
)

// array is the bit array of a filter. A short one is packed. A long one is a tree of chunks, whose keys are their
// numbers. Chunks of zeros are not stored.
type array struct {
	trees *datatype.Trees // nil: the array is packed
	// value is the value of the row of a packed array, which begins at the offset start. It is shared with the stored
	// row until owned is set.
	value []byte
	start int
	owned bool
}

type chunk = [chunkBytes]byte

var zeros chunk

func chunkKey(number uint64) (key [4]byte) {
	binary.BigEndian.PutUint32(key[:], uint32(number))
	return key
}

func (a *array) tree() *btree.Tree { return &a.trees.Tree[0] }

// seek moves c to where a chunk is or belongs, and returns the chunk, which the caller must not change.
func (a *array) seek(c *btree.Cursor, number uint64) *chunk {
	if key := chunkKey(number); !a.tree().Seek(c, key[:]) {
		return &zeros
	}
	if len(c.Value()) != chunkBytes {
		a.tree().Fail(datatype.ErrCollection)
		return &zeros
	}
	return (*chunk)(c.Value())
}

// store replaces the chunk that seek has returned.
func (a *array) store(c *btree.Cursor, number uint64, old, changed *chunk) {
	switch key := chunkKey(number); {
	case *changed == *old:
	case old == &zeros:
		c.Insert(key[:], changed[:])
	case *changed == zeros:
		c.Remove()
	default:
		c.Set(changed[:])
	}
}

// writable returns a packed array's bytes for modification, copying them first if they are shared.
func (a *array) writable() []byte {
	if !a.owned {
		a.value = bytes.Clone(a.value)
		a.owned = true
	}
	return a.value[a.start:]
}

func (a *array) has(bit uint64) bool {
	at, mask := bit/8, byte(1)<<(bit%8)
	if a.trees == nil {
		return a.value[a.start:][at]&mask != 0
	}
	var c btree.Cursor
	return a.seek(&c, at/chunkBytes)[at%chunkBytes]&mask != 0
}

func (a *array) set(bit uint64) {
	at, mask := bit/8, byte(1)<<(bit%8)
	if a.trees == nil {
		a.writable()[at] |= mask
		return
	}
	var c btree.Cursor
	old := a.seek(&c, at/chunkBytes)
	changed := *old
	changed[at%chunkBytes] |= mask
	a.store(&c, at/chunkBytes, old, &changed)
}

// write overwrites the bytes from an offset on.
func (a *array) write(offset uint64, data []byte) {
	if a.trees == nil {
		copy(a.writable()[offset:], data)
		return
	}
	var c btree.Cursor
	var changed chunk
	for len(data) > 0 {
		old := a.seek(&c, offset/chunkBytes)
		changed = *old
		n := copy(changed[offset%chunkBytes:], data)
		a.store(&c, offset/chunkBytes, old, &changed)
		offset, data = offset+uint64(n), data[n:]
	}
}

// read fills dst with the bytes from an offset on.
func (a *array) read(dst []byte, offset uint64) {
	if a.trees == nil {
		copy(dst, a.value[a.start:][offset:])
		return
	}
	clear(dst)
	var c btree.Cursor
	for a.seek(&c, offset/chunkBytes); c.Valid(); c.Forward() {
		begin := uint64(binary.BigEndian.Uint32(c.Key())) * chunkBytes
		if begin >= offset+uint64(len(dst)) {
			return
		}
		from := max(begin, offset)
		copy(dst[from-offset:], c.Value()[from-begin:])
	}
}

// build stores an array in chunks, and writes each page once. The array consists of the pieces followed by zeros.
func build(store datatype.Store, pieces iter.Seq[[]byte]) array {
	a := array{trees: datatype.NewTrees(store)}
	all := a.tree().Build()
	var next chunk
	number, filled := uint64(0), 0
	end := func() {
		if key := chunkKey(number); next != zeros {
			all.Add(key[:], next[:])
		}
		next = zeros
		number++
		filled = 0
	}
	for piece := range pieces {
		for len(piece) > 0 {
			n := copy(next[filled:], piece)
			piece, filled = piece[n:], filled+n
			if filled == chunkBytes {
				end()
			}
		}
	}
	end()
	all.End()
	return a
}
