package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/vector"
)

// Storage is a Tree's backing store. Several Trees can share the B+trees by using prefixes of equal length.
//
//	Rows     prefix                          -> the head: see Tree.numbers
//	         prefix | partition 8 | chunk 8  -> rows, each of which is: member 8 | code
//	Places   prefix | member 8               -> partition 8
//
// A member is a vector, or a partition with the code of its centre. Numbers are in big-endian order. Chunks are
// numbered from lastChunk down. That chunk stays when it is empty, so a scan ends without reading the next partition.
type Storage struct {
	Meter        datatype.Meter
	Rows, Places *btree.Tree
	Prefix       []byte
	Coder        *vector.Coder
}

const (
	numberBytes = 8
	// A probe does one lookup per chunk, so splits write large chunks. An insertion rewrites its chunk, so it appends
	// only to small ones.
	largeChunkBytes = 40 << 10
	smallChunkBytes = 12 << 10
	chunkCost       = 16
	lastChunk       = math.MaxUint64
)

var errDamaged = errors.New("the partitions of a vector field contradict each other")

type row []byte

func newRow(member uint64, code []byte) row {
	return append(binary.BigEndian.AppendUint64(nil, member), code...)
}

func (r row) member() uint64 { return binary.BigEndian.Uint64(r) }

func (r row) code() []byte { return r[numberBytes:] }

func (s *Storage) rowBytes() int { return numberBytes + s.Coder.CodeBytes() }

func (s *Storage) key(numbers ...uint64) []byte {
	key := append(make([]byte, 0, len(s.Prefix)+2*numberBytes), s.Prefix...)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// chunks iterates over a partition's rows. Each chunk is charged the cost of estimating its distances, because the
// normal cost of a large page would overcharge writes tenfold.
func (s *Storage) chunks(c *btree.Cursor, partition uint64) iter.Seq[row] {
	return func(yield func(row) bool) {
		prefix := s.key(partition)
		resume := s.Meter.WaiveCost()
		s.Rows.Seek(c, prefix)
		resume()
		for c.Valid() && bytes.HasPrefix(c.Key(), prefix) {
			chunk := c.Value()
			s.Meter.AddCost(chunkCost + int64(len(chunk)/s.rowBytes()+len(chunk)/1024))
			if !yield(chunk) || s.chunkAt(c) == lastChunk {
				return
			}
			resume = s.Meter.WaiveCost()
			c.Forward()
			resume()
		}
	}
}

func (s *Storage) chunkAt(c *btree.Cursor) uint64 {
	return binary.BigEndian.Uint64(c.Key()[len(s.Prefix)+numberBytes:])
}

func (s *Storage) scan(partition uint64, fn func(member uint64, code []byte)) {
	size := s.rowBytes()
	var c btree.Cursor
	for chunk := range s.chunks(&c, partition) {
		for ; len(chunk) > 0; chunk = chunk[size:] {
			fn(chunk.member(), chunk[:size].code())
		}
	}
}

func (s *Storage) size(partition uint64) (members int) {
	var c btree.Cursor
	for chunk := range s.chunks(&c, partition) {
		members += len(chunk) / s.rowBytes()
	}
	return members
}

// add puts a row into the first chunk that has room.
func (s *Storage) add(partition uint64, r row) {
	s.setPlace(r.member(), partition)
	var c btree.Cursor
	next := uint64(lastChunk)
	for chunk := range s.chunks(&c, partition) {
		if len(chunk) < smallChunkBytes {
			c.Set(slices.Concat(chunk, r))
			return
		}
		next = min(next, s.chunkAt(&c)-1)
	}
	s.Rows.Put(s.key(partition, next), r)
}

// remove takes a member out of its partition, and returns that partition.
func (s *Storage) remove(member uint64) (partition uint64) {
	partition = s.dropPlace(member)
	var c btree.Cursor
	for chunk := range s.chunks(&c, partition) {
		for at := 0; at < len(chunk); at += s.rowBytes() {
			if chunk[at:].member() != member {
				continue
			}
			rest := slices.Concat(chunk[:at], chunk[at+s.rowBytes():])
			if len(rest) > 0 || s.chunkAt(&c) == lastChunk {
				c.Set(rest)
			} else {
				c.Remove()
			}
			return partition
		}
	}
	s.Rows.Fail(errDamaged)
	return partition
}

// takeAll empties a partition, and returns its rows. Their places remain.
func (s *Storage) takeAll(partition uint64) (rows []row) {
	var keys [][]byte
	var c btree.Cursor
	for chunk := range s.chunks(&c, partition) {
		rows = slices.AppendSeq(rows, slices.Chunk(chunk, s.rowBytes()))
		keys = append(keys, c.Key())
	}
	s.Rows.RemoveKeys(len(keys), func(i int) []byte { return keys[i] })
	return rows
}

// fill is the reverse of takeAll.
func (s *Storage) fill(partition uint64, rows []row) {
	number := uint64(lastChunk)
	for chunk := range slices.Chunk(rows, max(largeChunkBytes/s.rowBytes(), 1)) {
		s.Rows.Put(s.key(partition, number), slices.Concat(chunk...))
		number--
	}
}

func (s *Storage) setPlace(member, partition uint64) {
	s.Places.Put(s.key(member), binary.BigEndian.AppendUint64(nil, partition))
}

func (s *Storage) dropPlace(member uint64) (partition uint64) {
	var c btree.Cursor
	if !s.Places.Seek(&c, s.key(member)) {
		s.Places.Fail(errDamaged)
		return 0
	}
	partition = binary.BigEndian.Uint64(c.Value())
	c.Remove()
	return partition
}

// between returns the members with numbers in [from, to).
func (s *Storage) between(from, to uint64) (members []uint64) {
	end := s.key(to)
	var c btree.Cursor
	for s.Places.Seek(&c, s.key(from)); c.Valid() && bytes.Compare(c.Key(), end) < 0; c.Forward() {
		members = append(members, binary.BigEndian.Uint64(c.Key()[len(s.Prefix):]))
	}
	return members
}
