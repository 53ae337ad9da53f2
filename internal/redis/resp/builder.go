package resp

import (
	"bytes"
	"slices"
	"sync"
)

const (
	// A reply counts as short if its strings are at most shortText bytes and it nests at most shortDepth levels of
	// shortElems elements. Longer strings are cheaper to reference than to copy.
	shortText, shortDepth, shortElems = 256, 2, 64
	// pieceBytes is the size of the buffer of a piece. It is full when a short string may no longer fit.
	pieceBytes = 8 << 10
	pieceFull  = pieceBytes - shortText - 32
	// joinedText is the length of the longest string that is copied into the current piece rather than ending it.
	joinedText = pieceBytes / 4
	// pooledMax limits the buffers that one aggregate returns to the pool.
	pooledMax = 128
)

var piecePool = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// recycle returns a buffer to the pool, unless it has grown.
func recycle(buffer []byte) {
	if cap(buffer) == pieceBytes {
		piecePool.Put((*[pieceBytes]byte)(buffer[:pieceBytes]))
	}
}

// Builder collects the elements of an aggregate reply. If the RESP version is known, it encodes short elements
// immediately, which takes far less time and memory than keeping a Reply for each. The result then consists of pieces:
// one Encoded reply per run of short elements, interleaved with the remaining elements. Such an aggregate can only be
// written, exactly once and in that RESP version.
//
// The zero value encodes nothing.
type Builder struct {
	proto  int
	nested bool // see isNested
	count  int64
	elems  []Reply
	open   []byte // what follows elems; may be nil
}

// NewBuilder returns a Builder for RESP version proto. If proto is 0, the elements are left unencoded. kind matters
// only for Pairs and PairMap.
func NewBuilder(kind Kind, proto int) Builder {
	return Builder{proto: proto, nested: proto != 0 && isNested(kind, proto)}
}

// IsShort reports whether a Builder with a RESP version encodes the reply, and so keeps none of its memory.
func (r *Reply) IsShort() bool {
	return r.hasShortText() && (r.Elems == nil || areShort(r.Elems, shortDepth))
}

func (r *Reply) hasShortText() bool { return r.Stream == nil && len(r.Bytes)+len(r.Text) <= shortText }

func areShort(elems []Reply, depth int) bool {
	if depth == 0 || len(elems) > shortElems {
		return false
	}
	for i := range elems {
		if r := &elems[i]; !r.hasShortText() || r.Elems != nil && !areShort(r.Elems, depth-1) {
			return false
		}
	}
	return true
}

// Copies reports whether Add is certain to keep no memory of an element.
func (b *Builder) Copies(r *Reply) bool { return b.proto != 0 && r.IsShort() }

// Expect preallocates for n further elements.
func (b *Builder) Expect(n int) {
	if b.proto == 0 {
		b.elems = slices.Grow(b.elems, n)
	}
}

// Add appends an element. It does not keep the pointer.
func (b *Builder) Add(r *Reply) {
	b.count++
	if b.proto == 0 {
		b.keep(r)
		return
	}
	if b.open == nil {
		b.open = piecePool.Get().(*[pieceBytes]byte)[:0]
	}
	if b.nested && b.count%2 == 1 {
		b.open = append(b.open, pairHead...)
	}
	switch {
	case r.Kind == Bulk && (r.hasShortText() || b.joins(r)):
		b.open = r.appendBulk(b.open)
	case r.IsShort():
		b.open = r.append(b.open, b.proto)
	default:
		b.endPiece()
		b.keep(r)
	}
	if len(b.open) >= pieceFull {
		b.endPiece()
	}
}

// joins reports whether a string that is not short should be copied into the open piece. Otherwise every short field
// with a longer value would need its own piece.
func (b *Builder) joins(r *Reply) bool {
	size := len(r.Bytes) + len(r.Text)
	return r.Stream == nil && len(b.open) > 0 && size <= joinedText && len(b.open)+size <= pieceFull+shortText
}

func (b *Builder) keep(r *Reply) {
	if len(b.elems) == cap(b.elems) {
		b.elems = slices.Grow(b.elems, len(b.elems)) // append grows long slices by only a quarter
	}
	b.elems = append(b.elems, *r)
}

// endPiece moves the encoded bytes to elems. Their buffer moves with them if they nearly fill it.
func (b *Builder) endPiece() {
	switch {
	case len(b.open) >= pieceFull-joinedText && cap(b.open) == pieceBytes:
		b.keep(&Reply{Kind: Encoded, Bytes: b.open, pooled: len(b.elems) < pooledMax})
		b.open = nil
	case len(b.open) > 0:
		b.keep(&Reply{Kind: Encoded, Bytes: bytes.Clone(b.open)})
		b.open = b.open[:0]
	}
}

// Len returns the number of elements since the last Reset.
func (b *Builder) Len() int64 { return b.count }

// Part returns the elements or pieces, as a part of a Stream. They are valid until Reset.
func (b *Builder) Part() []Reply {
	if b.open != nil {
		b.endPiece()
		recycle(b.open)
		b.open = nil
	}
	return b.elems
}

// Reset empties the Builder, which reuses its memory.
func (b *Builder) Reset() {
	clear(b.Part())
	b.elems = b.elems[:0]
	b.count = 0
}

// Reply returns the aggregate.
func (b *Builder) Reply(kind Kind) Reply {
	r := Reply{Kind: kind, Elems: b.Part()}
	if r.Elems == nil {
		r.Elems = []Reply{}
	}
	if b.proto != 0 {
		r.count = uint32(b.count)
	}
	return r
}

// Drop closes the streams of elements that will not be written.
func (b *Builder) Drop() { (&Reply{Elems: b.Part()}).Drop() }
