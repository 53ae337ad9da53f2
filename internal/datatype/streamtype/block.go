package streamtype

import (
	"bytes"
	"encoding/binary"
	"sort"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Redis keeps the entries of a stream in blocks. A block is a listpack with a limit on its bytes and on its entries,
// including deleted ones (see datatype.Packing). Clients can observe blocks, because XTRIM with ~ deletes whole blocks
// only. So every entry stores the number of the block that it would be in, and the stream tracks when its last block is
// full.
const (
	blockBytesMax = 1 << 30
	// blockFieldsMax is the size up to which the field names of a block's first entry are stored. Longer names are
	// replaced by their hash.
	blockFieldsMax = 256
)

// lastBlock is the last block of a stream.
type lastBlock struct {
	number  uint64
	entries uint64 // added so far, including deleted ones
	bytes   uint64 // size of the listpack
	first   ID     // the id of the first entry; others are stored relative to it
	fields  []byte // names of the first entry's fields; entries with the same fields take less space
}

// full reports whether Redis would begin another block for an entry of this size.
func (b *lastBlock) full(total uint64, p *datatype.Packing) bool {
	bytes := p.StreamBytes
	if bytes == 0 || bytes > blockBytesMax {
		bytes = blockBytesMax
	}
	return b.bytes+total >= uint64(bytes) || p.StreamEntries > 0 && b.entries >= uint64(p.StreamEntries)
}

// add accounts for a new entry. It begins another block if the last block is full, or is not open because all its
// entries were deleted.
func (b *lastBlock) add(id ID, fields [][]byte, open bool, p *datatype.Packing) {
	total := uint64(0)
	for _, f := range fields {
		total += uint64(len(f))
	}
	names, named := make([]byte, 0, 64), uint64(0)
	for i := 0; i < len(fields); i += 2 {
		names = append(binary.AppendUvarint(names, uint64(len(fields[i]))), fields[i]...)
		named += datatype.ListpackBytes(fields[i])
	}
	if len(names) > blockFieldsMax {
		names = binary.BigEndian.AppendUint64(nil, xxhash.Sum64(names))
	}
	count := int64(len(fields) / 2)
	if !open || b.full(total, p) {
		*b = lastBlock{number: b.number + 1, first: id, fields: bytes.Clone(names)}
		b.bytes = datatype.ListpackOverhead + 2 + 2 + datatype.ListpackInt(count) + named + 2
	}
	b.entries++
	pieces := count + 3
	if !bytes.Equal(names, b.fields) {
		pieces += count + 1
		b.bytes += datatype.ListpackInt(count) + named
	}
	b.bytes += 2 + datatype.ListpackInt(int64(id.MS-b.first.MS)) + datatype.ListpackInt(int64(id.Seq-b.first.Seq)) +
		datatype.ListpackInt(pieces)
	for i := 1; i < len(fields); i += 2 {
		b.bytes += datatype.ListpackBytes(fields[i])
	}
}

// TrimBlocks is Trim for whole blocks only. It deletes at most limit entries, unless limit is 0.
func (s *Value) TrimBlocks(below ID, length, limit int64) (removed int64) {
	if s.store.Version() < gate.BoundedCalls {
		removed = s.countBlocks(below, length, limit)
	} else {
		removed = s.blockStart(s.excess(below, length, limit))
	}
	if removed > 0 {
		s.trees.Trim(s.entries(), 0, uint64(removed), 0, nil)
		s.replicateTrim(removed)
	}
	return removed
}

// excess returns how many entries Trim would delete, but at most limit if that is not 0.
func (s *Value) excess(below ID, length, limit int64) int64 {
	n := max(0, s.Len()-length)
	if below != (ID{}) {
		n = max(n, s.rankOf(below))
	}
	if limit > 0 {
		return min(n, limit)
	}
	return n
}

// rankOf returns the number of entries below an id.
func (s *Value) rankOf(id ID) int64 {
	var c btree.Cursor
	s.entries().Seek(&c, id.appendTo(nil))
	return int64(c.Rank())
}

// blockStart returns the rank of the first entry in the block that contains rank. It returns Len for Len.
func (s *Value) blockStart(rank int64) int64 {
	if rank == 0 || rank == s.Len() {
		return rank
	}
	block := s.blockAt(rank)
	if s.blockAt(0) == block {
		return 0
	}
	// The search begins nearby, because large entries have a block each.
	step := int64(1)
	for ; step < rank && s.blockAt(rank-step) == block; step *= 2 {
		rank -= step
	}
	before := max(rank-step, 0)
	return before + 1 +
		int64(sort.Search(int(rank-before-1), func(i int) bool { return s.blockAt(before+1+int64(i)) == block }))
}

// blockAt returns the number of the block that contains rank, or 0 if there is none.
func (s *Value) blockAt(rank int64) (block uint64) {
	var c btree.Cursor
	s.entries().SeekRank(&c, uint64(rank))
	if c.Valid() {
		block, _ = s.blockOf(c.Value())
	}
	return block
}

// countBlocks returns how many entries TrimBlocks deletes. It reads all of them, since that is the cost before
// gate.BoundedCalls.
func (s *Value) countBlocks(below ID, length, limit int64) int64 {
	removed, left := int64(0), s.Len()
	var c btree.Cursor
	s.entries().SeekRank(&c, 0)
	for c.Valid() {
		number, _ := s.blockOf(c.Value())
		entries, last := int64(0), ID{}
		for ; c.Valid(); c.Forward() {
			if n, _ := s.blockOf(c.Value()); n != number {
				break
			}
			entries, last = entries+1, idAtEnd(c.Key())
			if limit > 0 && removed+entries > limit {
				break
			}
		}
		byLength, byID := left-entries >= length, last.Compare(below) < 0
		if limit > 0 && removed+entries > limit || !byLength && !byID {
			break
		}
		removed, left = removed+entries, left-entries
	}
	return removed
}

// Blocks returns the number of blocks from the first to the last one, including empty ones between them.
func (s *Value) Blocks() int64 {
	first := s.blockAt(0)
	if s.Len() == 0 {
		return 0
	}
	return int64(s.tail.number-first) + 1
}
