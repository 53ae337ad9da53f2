package connection

import (
	"sync"
	"sync/atomic"
	"time"
)

// sendQueue holds the bytes that wait to be written to a client, in pieces.
type sendQueue struct {
	pieces   [][]byte
	written  int // bytes of the first piece that were written
	bytes    int // bytes that remain to be written
	capacity int // the memory of all pieces
}

// add queues b, except for its first written bytes. If written is not 0, the queue must be empty. kept reports
// whether the queue has taken ownership of b. It copies a short remainder instead, which would pin a large buffer.
func (q *sendQueue) add(b []byte, written int) (kept bool) {
	rest := len(b) - written
	if rest < max(queuedPiece/2, cap(b)/4) {
		q.addCopy(b[written:])
		return false
	}
	q.pieces = append(q.pieces, b)
	q.written += written
	q.bytes += rest
	q.capacity += cap(b)
	return true
}

// addCopy queues a copy of b.
func (q *sendQueue) addCopy(b []byte) {
	last := len(q.pieces) - 1
	if last < 0 || cap(q.pieces[last])-len(q.pieces[last]) < len(b) {
		q.pieces = append(q.pieces, newPiece(len(b)))
		last++
		q.capacity += cap(q.pieces[last])
	}
	q.pieces[last] = append(q.pieces[last], b...)
	q.bytes += len(b)
}

// front returns the unwritten part of the first piece. The queue must not be empty.
func (q *sendQueue) front() []byte { return q.pieces[0][q.written:] }

// advance removes n bytes of front, and reports whether that has freed a piece.
func (q *sendQueue) advance(n int) (freed bool) {
	first := q.pieces[0]
	q.written += n
	q.bytes -= n
	if q.written < len(first) {
		return false
	}
	releasePiece(first)
	q.pieces[0] = nil
	q.written = 0
	q.capacity -= cap(first)
	if len(q.pieces) == 1 {
		q.pieces = q.pieces[:0] // keeps the slice for the next reply
	} else {
		q.pieces = q.pieces[1:]
	}
	return true
}

// heldPushes holds the pushes that wait for the end of a reply.
type heldPushes struct {
	active  bool // replies are being built
	partial bool // a part of those replies has been sent
	bytes   []byte
}

// applies reports whether a push has to be held. An urgent push is held only in the middle of a reply.
func (h *heldPushes) applies(urgent bool) bool { return h.active && (!urgent || h.partial) }

// take returns the held pushes, between two replies.
func (h *heldPushes) take() (pushes []byte) {
	pushes = h.bytes
	h.bytes = nil
	h.partial = false
	return pushes
}

// deferredPushes is the size of the messages that are kept outside the connection: see Output.Defer.
type deferredPushes struct {
	bytes  int
	memory int // including the overhead
}

// piecePool has buffers of queuedPiece bytes. Most clients read a message at once, and need a buffer only briefly.
var piecePool = sync.Pool{New: func() any { return new([queuedPiece]byte) }}

func newPiece(size int) []byte {
	if size > queuedPiece {
		return make([]byte, 0, size)
	}
	return piecePool.Get().(*[queuedPiece]byte)[:0]
}

func releasePiece(b []byte) {
	if cap(b) == queuedPiece {
		piecePool.Put((*[queuedPiece]byte)(b[:queuedPiece]))
	}
}

// PushLimit implements the pubsub class of client-output-buffer-limit. A client that exceeds it is disconnected. 0
// means no limit.
type PushLimit struct {
	Hard, Soft atomic.Int64 // bytes
	Seconds    atomic.Int64 // that a client may exceed Soft
}

// Exceeded reports whether a client with this many queued bytes must be disconnected. It maintains *since, the time
// from which the soft limit has been continuously exceeded.
func (l *PushLimit) Exceeded(bytes int, since *time.Time) bool {
	if hard := l.Hard.Load(); hard > 0 && int64(bytes) > hard {
		return true
	}
	soft := l.Soft.Load()
	if soft == 0 || int64(bytes) <= soft {
		*since = time.Time{}
		return false
	}
	if since.IsZero() {
		*since = time.Now()
	}
	return time.Since(*since) > time.Duration(l.Seconds.Load())*time.Second
}
