// Package stringtype implements partial reads and writes of strings, as used by GETRANGE, SETBIT and APPEND. Long
// strings that are modified this way are stored in chunks; an ordinary string is simply its row's value.
package stringtype

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// A string that commands change in place (SETBIT, SETRANGE, APPEND) is kept in chunks, so that a call reads and writes
// a few chunks instead of the whole string. The chunks are the entries of a tree without keys, like the elements of a
// list. A chunk is stored without its trailing zeros, so a sparse bitmap takes little space. Trees.Extra has the length
// of the string.
const chunkBytes = 1 << 10

// partBytes is how many bytes Fill and Parts handle at a time.
const partBytes = 256 << 10

// chunkBatch is how many chunks are added at a time.
const chunkBatch = 10_000

// Value is the string at a key, in any of its forms. The first Write moves it into chunks, and Save must follow.
type Value struct {
	store   datatype.Store
	key     []byte
	row     datatype.Row
	trees   *datatype.Trees // of a string in chunks
	inParts bool            // see InParts; if neither trees nor inParts is set, the row has the bytes
	size    int64
}

// Open returns the string at a key. row is its row, of Kind String or LongString, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) Value {
	s := Value{store: store, key: key}
	if row != nil {
		s.row = *row
	}
	if s.row.Kind != datatype.LongString {
		s.size = int64(len(s.row.Value))
		return s
	}
	s.inParts = s.row.IsInParts()
	if s.inParts {
		s.size = int64(s.row.ValueSize())
		return s
	}
	s.trees = datatype.OpenTrees(store, row.Value)
	if len(s.trees.Extra) != 8 {
		store.Fail(datatype.Damaged(key))
		return s
	}
	s.size = int64(binary.BigEndian.Uint64(s.trees.Extra))
	return s
}

func (s *Value) tree() *btree.Tree { return &s.trees.Tree[0] }

// Len returns the length in bytes.
func (s *Value) Len() int64 { return s.size }

// InChunks reports whether the string is stored in chunks. Unlike InParts, the result is the same on all nodes.
func (s *Value) InChunks() bool { return s.trees != nil }

var zeros [chunkBytes]byte

// Each calls fn with consecutive parts of the bytes [from, to), until fn returns false. to is at most Len. fn must not
// change or keep a part.
func (s *Value) Each(from, to int64, fn func(part []byte) bool) {
	if s.inParts {
		s.eachPart(from, to, fn)
		return
	}
	if s.trees == nil {
		if from < to {
			fn(s.row.Value[from:to])
		}
		return
	}
	var c btree.Cursor
	s.tree().SeekRank(&c, uint64(from/chunkBytes))
	for ; from < to && c.Valid(); c.Forward() {
		i := from % chunkBytes
		j := min(i+to-from, chunkBytes)
		from += j - i
		chunk := c.Value()
		if stored := min(int64(len(chunk)), j); i < stored {
			if !fn(chunk[i:stored]) {
				return
			}
			i = stored
		}
		if i < j && !fn(zeros[:j-i]) {
			return
		}
	}
}

// eachPart is Each for a string that was left on disk.
func (s *Value) eachPart(from, to int64, fn func(part []byte) bool) {
	for more := true; more && from < to; {
		part, closer := s.store.ReadPart(s.key, s.row, from)
		if closer == nil {
			return
		}
		more = fn(part[:min(int64(len(part)), to-from)])
		from += int64(len(part))
		closer.Close() // can only fail with the error of the search
	}
}

// Read returns a copy of the bytes [from, to). to is at most Len. In the log only chunks have a cost, because a node
// that has an ordinary string in memory does not call Read, and all nodes must charge the same.
func (s *Value) Read(from, to int64) []byte {
	b := make([]byte, 0, max(0, to-from))
	s.Each(from, to, func(part []byte) bool {
		b = append(b, part...)
		return true
	})
	if s.InChunks() || !s.store.InLog() {
		s.store.AddByteCost(int64(len(b)))
	}
	return b
}

// AppendPart appends the next part of the bytes [from, to). A part has about partBytes. If the string was left on disk,
// the part ends where a stored part ends, so that no stored part is read twice.
func (s *Value) AppendPart(dst []byte, from, to int64) []byte {
	if !s.inParts {
		to = min(to, from+partBytes)
	}
	s.Each(from, to, func(b []byte) bool {
		dst = append(dst, b...)
		return !s.inParts
	})
	return dst
}

// Parts iterates over the bytes of the string. Unlike Each, it keeps nothing of the storage engine open while the body
// of the loop runs.
func (s *Value) Parts() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		part := make([]byte, 0, min(s.size, partBytes))
		for from := int64(0); from < s.size; from += int64(len(part)) {
			part = s.AppendPart(part[:0], from, s.size)
			if len(part) == 0 {
				s.store.Fail(datatype.ErrCollection)
				return
			}
			if !yield(part) {
				return
			}
		}
	}
}

// copyTo copies the bytes from an offset on to dst, up to the end of the string.
func (s *Value) copyTo(dst []byte, from int64) {
	s.Each(from, min(s.size, from+int64(len(dst))), func(part []byte) bool {
		dst = dst[copy(dst, part):]
		return true
	})
}

// Fill replaces the string with one of this size in chunks, and writes each chunk once. It calls part for consecutive
// pieces, with a zeroed buffer to fill and with the offset of the piece.
func (s *Value) Fill(size int64, part func(dst []byte, from int64)) {
	s.trees = datatype.NewTrees(s.store)
	s.inParts = false
	s.size = size
	piece, all := make([]byte, min(size, partBytes)), s.tree().Build()
	for from := int64(0); from < size; from += partBytes {
		piece = piece[:min(size-from, partBytes)]
		clear(piece)
		part(piece, from)
		for chunk := range slices.Chunk(piece, chunkBytes) {
			all.Add(nil, withoutZeros(chunk))
		}
	}
	all.End()
}

// Write overwrites the bytes from an offset on. The string grows as needed, and a gap before the offset is filled with
// zeros.
func (s *Value) Write(offset int64, data []byte) {
	end := offset + int64(len(data))
	if s.trees == nil {
		old := *s
		if offset > s.size {
			s.Fill(s.size, old.copyTo)
		} else {
			s.Fill(max(s.size, end), func(part []byte, from int64) {
				old.copyTo(part, from)
				if from < end && offset < from+int64(len(part)) {
					copy(part[max(0, offset-from):], data[max(0, from-offset):])
				}
			})
			return
		}
	}
	for at := offset; at < end && uint64(at/chunkBytes) < s.tree().Count; {
		next := min(end, (at/chunkBytes+1)*chunkBytes)
		s.writeChunk(at, data[at-offset:next-offset])
		at = next
	}
	s.addChunks(offset, data)
	s.size = max(s.size, end)
}

// writeChunk overwrites a part of a chunk that exists.
func (s *Value) writeChunk(at int64, data []byte) {
	var c btree.Cursor
	s.tree().SeekRank(&c, uint64(at/chunkBytes))
	if !c.Valid() {
		return // the transaction has failed
	}
	i, old := int(at%chunkBytes), c.Value()
	chunk := make([]byte, max(len(old), i+len(data)))
	copy(chunk, old)
	copy(chunk[i:], data)
	c.Set(withoutZeros(chunk))
}

// addChunks appends the missing chunks up to the end of data.
func (s *Value) addChunks(offset int64, data []byte) {
	end := offset + int64(len(data))
	var batch [][]byte
	for first := int64(s.tree().Count) * chunkBytes; first < end; first += chunkBytes {
		var chunk []byte
		if last := min(end, first+chunkBytes); last > offset {
			from := max(first, offset)
			chunk = append(append(chunk, zeros[:from-first]...), data[from-offset:last-offset]...)
		}
		batch = append(batch, withoutZeros(chunk))
		if len(batch) == chunkBatch || first+chunkBytes >= end {
			var c btree.Cursor
			s.tree().SeekRank(&c, s.tree().Count)
			c.InsertValues(batch)
			batch = batch[:0]
		}
	}
}

func withoutZeros(b []byte) []byte {
	const step = 64
	for bytes.HasSuffix(b, zeros[:step]) {
		b = b[:len(b)-step]
	}
	return bytes.TrimRight(b, "\x00")
}

// Save stores the string.
func (s *Value) Save() {
	s.row.Kind, s.row.Value = datatype.LongString, s.value()
	s.store.PutShared(s.key, s.row)
}

// value returns the value for the row of a string in chunks.
func (s *Value) value() []byte {
	s.trees.Extra = binary.BigEndian.AppendUint64(nil, uint64(s.size))
	return s.trees.Value(datatype.FormLarge)
}

// InParts reports whether the lookup has left the bytes of the string on disk. That differs between nodes.
func (s *Value) InParts() bool { return s.inParts }

// Row returns the row as it was opened or last saved.
func (s *Value) Row() datatype.Row { return s.row }

// Append adds text to a string in chunks that no key refers to yet. value describes the string as the value of a row
// does, and is nil for a new string. Append returns the new description.
func Append(store datatype.Store, value, text []byte) []byte {
	s := Value{store: store, trees: datatype.NewTrees(store)}
	if value != nil {
		s = Open(store, nil, &datatype.Row{Kind: datatype.LongString, Value: value})
	}
	s.Write(s.size, text)
	return s.value()
}
