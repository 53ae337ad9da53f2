package replicas

import "redoubt/internal/redis/replication"

const defaultBlockBytes = 128 << 10

// backlog holds the latest bytes of a stream. Bytes are never overwritten, so the result of read stays valid.
type backlog struct {
	end    replication.Position
	index  uint64   // a log entry whose state includes end
	start  int64    // the offset before the first block
	blocks [][]byte // all but the last are full

	blockBytes int64
}

// continues reports whether a segment begins at the end of the backlog.
func (b *backlog) continues(s *replication.Segment) bool {
	return s.End.ID == b.end.ID && s.End.Offset-int64(len(s.Bytes)) == b.end.Offset
}

// append adds a segment. It starts over unless the segment continues the backlog. blockBytes must not vary.
func (b *backlog) append(s *replication.Segment, blockBytes int64) {
	if !b.continues(s) {
		*b = backlog{start: s.End.Offset - int64(len(s.Bytes))}
	}
	b.blockBytes = blockBytes
	if b.end != s.End {
		b.end = s.End
		b.index = s.Index
	}
	for rest := s.Bytes; len(rest) > 0; {
		if len(b.blocks) == 0 || len(b.blocks[len(b.blocks)-1]) == int(b.blockBytes) {
			b.blocks = append(b.blocks, make([]byte, 0, b.blockBytes))
		}
		last := &b.blocks[len(b.blocks)-1]
		n := min(len(rest), cap(*last)-len(*last))
		*last = append(*last, rest[:n]...)
		rest = rest[n:]
	}
}

// trim drops the full blocks before an offset.
func (b *backlog) trim(offset int64) {
	for b.start+b.blockBytes <= min(offset, b.end.Offset) {
		b.blocks[0] = nil
		b.blocks = b.blocks[1:]
		b.start += b.blockBytes
	}
}

// read returns some of the bytes after a position, or nil if it has none.
func (b *backlog) read(at replication.Position) []byte {
	if at.ID != b.end.ID || at.Offset < b.start || at.Offset >= b.end.Offset {
		return nil
	}
	skipped := at.Offset - b.start
	return b.blocks[skipped/b.blockBytes][skipped%b.blockBytes:]
}
