// Package output encodes and buffers a client's replies, and prevents push messages from interleaving with them.
package output

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/memory/quota"
)

const (
	// flushBytes is the size of buffered replies at which they are sent before the end of the pipeline.
	flushBytes = resp.PartBytes
	// longBytes is the size from which a reply does not fit into the buffer that the owner of a Writer lends.
	longBytes = 64 << 10
	// StreamBacklog bounds the bytes of a streamed reply that are queued for the client.
	StreamBacklog = 4 << 20
	// drainInterval is how often Drain polls the queue while the connection does not block.
	drainInterval = 10 * time.Millisecond
)

var (
	errClientGone = errors.New("the client is gone")
	errStalled    = errors.New("the client does not read")
)

// Conn is the part of connection.Output that a Writer needs.
type Conn interface {
	Send(b []byte) (kept bool)
	AwaitSent(bytes int) bool
	Queued() (pieces, bytes int)
	HoldPushes()
	ReleasePushes()
}

// Cache has the invalidations that must follow the buffered replies: see execute.Cache.
type Cache interface {
	AppendHeld(replies []byte) []byte
	Settle()
}

// Writer buffers the replies to one client. It belongs to the goroutine that serves the client. Only Protocol may
// be called by other goroutines.
type Writer struct {
	// Buffer holds the encoded replies that have not been sent. The owner lends the memory for each pipeline, so that
	// idle connections hold none.
	Buffer []byte
	// Cache is nil until the client tracks keys.
	Cache Cache

	lent    *[]byte // the owner's buffer while Buffer is one of longBuffers, and otherwise nil
	conn    Conn
	account *quota.Account
	fail    func(error)
	proto   atomic.Int32
	sent    int64 // bytes that have left Buffer
	off     bool  // CLIENT REPLY OFF
	skip    bool  // CLIENT REPLY SKIP: the next reply is dropped
	depth   int   // calls of Begin without End
	holding bool  // pushes are held back until depth is 0

	inArray   bool // between BeginArray and EndArray
	skipArray bool // that array is dropped

	spool     *spool // nil unless output is being spooled
	uncharged int64  // the memory of the replies that are being spooled
}

// Init prepares a Writer for RESP2. fail is called if a reply cannot be completed, and has to end the connection.
func (w *Writer) Init(conn Conn, account *quota.Account, fail func(error)) {
	w.conn = conn
	w.account = account
	w.fail = fail
	w.proto.Store(2)
}

// Protocol returns the RESP version, 2 or 3.
func (w *Writer) Protocol() int { return int(w.proto.Load()) }

// SetProtocol sets the RESP version.
func (w *Writer) SetProtocol(version int) { w.proto.Store(int32(version)) }

// Mute implements CLIENT REPLY OFF and ON.
func (w *Writer) Mute(off bool) {
	w.off = off
	w.skip = false
}

// SkipNext implements CLIENT REPLY SKIP.
func (w *Writer) SkipNext() { w.skip = !w.off }

// Muted reports whether Emit would drop the next reply.
func (w *Writer) Muted() bool { return w.off || w.skip }

// Emit writes the reply to a command, unless the client has turned replies off. It returns the bytes written.
func (w *Writer) Emit(reply *resp.Reply) int64 {
	before := w.written()
	switch {
	case reply.Kind == resp.None:
	case w.inArray && (w.skipArray || w.off):
		reply.Drop()
	case !w.inArray && w.Muted():
		w.skip = false
		reply.Drop()
	default:
		w.write(reply)
	}
	return w.written() - before
}

func (w *Writer) written() int64 { return w.sent + int64(len(w.Buffer)) }

// BeginArray begins a reply of n elements, which are written by Emit and followed by EndArray. A pending
// CLIENT REPLY SKIP applies to the whole array.
func (w *Writer) BeginArray(n int) {
	w.Begin()
	if !w.Muted() {
		head := resp.Stream{Kind: resp.Array, Len: int64(n)}
		w.Buffer = head.AppendHead(w.Buffer, w.Protocol())
	}
	w.inArray = true
	w.skipArray = w.skip
	w.skip = false
}

// InArray reports whether Emit writes the elements of an array.
func (w *Writer) InArray() bool { return w.inArray }

// EndArray completes BeginArray.
func (w *Writer) EndArray() {
	w.inArray = false
	w.End()
}

// write encodes a reply. A long reply is sent in parts.
func (w *Writer) write(reply *resp.Reply) {
	if reply.Stream == nil && reply.Elems == nil && len(reply.Bytes) < flushBytes {
		w.Buffer = reply.Append(w.Buffer, w.Protocol())
		if len(w.Buffer) >= flushBytes {
			w.flushPart()
		}
		return
	}
	if w.spool == nil {
		w.account.Keep(*reply)
	}
	w.Begin()
	defer w.End()
	var err error
	if reply.Kind == resp.Encoded && reply.Stream != nil {
		err = w.pass(reply.Stream)
	} else {
		if size := textBytes(reply); size > longBytes {
			w.useLongBuffer(min(size, flushBytes))
		}
		w.Buffer, err = reply.AppendTo(w.Buffer, w.Protocol(), w)
	}
	if err != nil && !errors.Is(err, errClientGone) {
		w.fail(err)
	}
}

// textBytes returns a lower bound of the encoded size of a reply.
func textBytes(reply *resp.Reply) int {
	size := len(reply.Bytes)
	for i := range reply.Elems {
		size += textBytes(&reply.Elems[i])
	}
	return size
}

// longBuffers pools the buffers for long replies, which a client holds only until it has sent them.
var longBuffers = sync.Pool{New: func() any { return new([]byte) }}

// useLongBuffer borrows a buffer with room for size more bytes, plus slack, until the next call to Sent.
func (w *Writer) useLongBuffer(size int) {
	if w.lent == nil {
		w.lent = longBuffers.Get().(*[]byte)
		long := append(slices.Grow(*w.lent, len(w.Buffer)+size+size/4), w.Buffer...)
		*w.lent = w.Buffer[:0]
		w.Buffer = long
	}
}

// pass streams another server's reply at the client's pace. The elements of s are chunks of the encoded reply.
func (w *Writer) pass(s *resp.Stream) error {
	defer s.Close()
	return s.EachPart(func(pieces []resp.Reply) (err error) {
		for i := range pieces {
			w.Buffer = append(w.Buffer, pieces[i].Bytes...)
		}
		if len(w.Buffer) >= flushBytes {
			w.Buffer, err = w.TakePart(w.Buffer, true)
		}
		return err
	})
}

// TakePart implements resp.Sink.
func (w *Writer) TakePart(part []byte, wait bool) (next []byte, err error) {
	w.Buffer = part
	w.flushPart()
	if wait && w.spool == nil && !w.conn.AwaitSent(StreamBacklog) {
		return w.Buffer, errClientGone
	}
	w.useLongBuffer(flushBytes)
	return w.Buffer, nil
}

// Begin begins a reply that may be flushed in several parts, between which no push may be sent. Calls nest.
func (w *Writer) Begin() { w.depth++ }

// HoldPushes is like Begin, but holds pushes back from now on, and not only from the first Flush. As in Redis, a
// client receives the messages that its own calls cause after the replies to those calls.
func (w *Writer) HoldPushes() {
	w.Begin()
	w.hold()
}

func (w *Writer) hold() {
	if !w.holding {
		w.holding = true
		w.conn.HoldPushes()
	}
}

// End completes a Begin or HoldPushes.
func (w *Writer) End() {
	w.depth--
	if w.depth == 0 && w.holding {
		w.Flush()
		w.holding = false
		w.conn.ReleasePushes()
	}
}

// flushPart empties a full buffer.
func (w *Writer) flushPart() {
	if w.spool != nil {
		w.spoolBuffer()
	}
	if w.spool == nil { // also if it has just failed
		w.Flush()
	}
}

// Flush sends the spooled and the buffered replies.
func (w *Writer) Flush() {
	w.EndSpool()
	if w.depth > 0 {
		w.hold()
	} else if w.Cache != nil {
		w.Buffer = w.Cache.AppendHeld(w.Buffer)
	}
	w.Sent(w.conn.Send(w.Buffer))
	if w.Cache != nil {
		w.Cache.Settle()
	}
}

// Sent empties the buffer after it was passed to the connection. kept is set if the connection took ownership of it.
func (w *Writer) Sent(kept bool) {
	w.sent += int64(len(w.Buffer))
	w.Buffer = w.Buffer[:0]
	if kept {
		w.Buffer = nil
	}
	if w.lent != nil {
		w.Buffer, *w.lent = *w.lent, w.Buffer
		longBuffers.Put(w.lent)
		w.lent = nil
	}
}

// AwaitMemory waits until memory for replies of the given size is reserved. It first sends all earlier replies, so
// that the client holds no memory while it waits. It returns false if the connection has ended.
func (w *Writer) AwaitMemory(bytes int64) bool {
	w.account.Release()
	w.Flush()
	w.Buffer = nil
	w.conn.AwaitSent(0) // a client that has left may still have writes to execute
	return w.account.Await(bytes)
}

// Drain flushes, and waits until at most backlog bytes are queued. It fails if the client reads nothing for the
// timeout. AwaitSent alone would give up on a stalled client and let the queue grow.
func (w *Writer) Drain(ctx context.Context, backlog int, timeout time.Duration) error {
	w.Flush()
	_, before := w.conn.Queued()
	for progress := time.Now(); w.conn.AwaitSent(backlog); time.Sleep(drainInterval) {
		switch _, queued := w.conn.Queued(); {
		case ctx.Err() != nil:
			return nodeinfo.ErrClosed
		case queued <= backlog:
			return nil
		case time.Since(progress) >= timeout:
			return errStalled
		case queued < before:
			before = queued
			progress = time.Now()
		}
	}
	return errClientGone
}
