package connection

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/wire"
)

const (
	// QueuedMax is how many bytes of replies may wait for a client that does not read them.
	QueuedMax = 256 << 20
	// queuedShare is how many may wait for each client while all together have more than Traffic.QueuedMost.
	queuedShare = 4 << 20
	// stalledMax is how long a client may read nothing while that much waits for it. After that time commands do not wait
	// for it either: what they hold would be held for ever.
	stalledMax = time.Minute
	// lookEvery is how often awaitRoom looks whether the client sends something.
	lookEvery   = 50 * time.Millisecond
	writePiece  = 64 << 10 // bytes that one blocking write is asked to move: a slow client has to take that in stalledMax
	queuedPiece = 16 << 10 // bytes that short replies are collected in
)

var errStalled = errors.New("client does not read its replies")

// output is the writing side of a Conn. A client may send a long pipeline and only then read the replies. If
// the server stopped reading because the client does not, both would wait for ever. So what the socket does
// not take at once is queued, and written by a goroutine that lives until the queue is empty. Only the
// goroutine of the session calls Send. Any goroutine may call Push, once EnablePush was called.
type output struct {
	// OnClose is called when this side closes the connection. It must not wait.
	OnClose func()

	conn    net.Conn
	instant wire.Instant // to the socket
	secure  *secureConn  // conn, if it is one
	traffic *Traffic
	writers *writers // write the queue of a client that gets pushes; nil: a goroutine of its own does

	writing   atomic.Bool // something writes the queue; changes under mu
	mu        sync.Mutex
	queueOnly bool          // everything goes through the queue, so that pushes do not cut replies in two
	holding   bool          // replies are being made, and pushes have to wait for their end
	cut       bool          // a part of them was sent
	held      []byte        // pushes that came meanwhile
	queue     [][]byte      // to be written
	written   int           // bytes of the first piece of queue
	queued    int           // bytes of queue that are not written
	room      chan struct{} // signalled when queued becomes less
	patience  time.Duration // stalledMax
	stalled   bool          // the client has taken nothing for that long
	pushLimit *PushLimit    // for queued when something is pushed; nil: none
	overSince time.Time     // since when queued exceeds the soft limit
	closing   bool          // close the connection when the queue is empty
	failed    error
}

func (o *output) init(conn net.Conn, t *Traffic) {
	o.conn, o.traffic = conn, t
	o.room, o.patience = make(chan struct{}, 1), stalledMax
	o.instant.Init(conn)
	o.secure, _ = conn.(*secureConn)
}

// Send writes replies. It waits for the client only while too much is queued. When kept is true it holds on
// to b, and the caller must not use it again. Errors show when the connection is read.
func (o *output) Send(b []byte) (kept bool) {
	if len(b) == 0 {
		return false
	}
	o.mu.Lock()
	written := 0
	if o.sendsAtOnce() {
		written = o.try(b)
	}
	return o.EndSend(b, written)
}

// sendsAtOnce says whether replies may bypass the queue. It needs mu.
func (o *output) sendsAtOnce() bool { return !o.queueOnly && !o.writing.Load() }

// BeginSend and EndSend are Send for a caller that writes to the socket itself. If BeginSend returns false, it has to use
// Send. Otherwise nobody else can use the output until EndSend, so the caller must not wait in between.
func (o *output) BeginSend() bool {
	o.mu.Lock()
	if o.sendsAtOnce() && o.secure == nil {
		return true
	}
	o.mu.Unlock()
	return false
}

// EndSend queues what the socket has not taken of b.
func (o *output) EndSend(b []byte, written int) (kept bool) {
	defer o.mu.Unlock()
	o.traffic.Out.Add(int64(len(b)))
	o.traffic.Writes.Add(1)
	o.cut = o.holding
	return written < len(b) && o.enqueue(b[written:])
}

// try writes as much as the socket takes at once. It needs mu.
func (o *output) try(b []byte) int {
	if o.secure == nil {
		return o.instant.Write(b)
	}
	n, left := o.secure.try(b)
	if left {
		o.added(0)
	}
	return n
}

// enqueue queues b, and waits while the queue is too long. It needs mu.
func (o *output) enqueue(b []byte) (kept bool) {
	if o.failed != nil {
		return false
	}
	if kept = len(b) >= queuedPiece/2; kept {
		o.queue = append(o.queue, b)
	} else {
		o.enqueueCopy(b)
	}
	o.added(len(b))
	o.waitUntil(QueuedMax)
	return kept
}

// waitUntil waits until at most this number of bytes is queued, or the client is gone. It needs mu, and
// releases it meanwhile. Unless the queue is full, it does not wait for a client that is sending, since that may read only when it
// has sent everything, or for one that has stalled.
func (o *output) waitUntil(bytes int) {
	for o.failed == nil && (o.isFull() || o.queued > bytes && !o.stalled && !o.clientSends()) {
		full := o.isFull()
		o.mu.Unlock()
		o.awaitRoom(full)
		o.mu.Lock()
	}
}

// isFull says whether nothing more may be queued. It needs mu.
func (o *output) isFull() bool {
	most := o.traffic.QueuedMost
	return o.queued > QueuedMax || o.queued > queuedShare && most > 0 && o.traffic.queued.Load() > most
}

// clientSends reports whether the client has sent something that was not read yet and may send more, as far as the system
// tells. One that has ended its side is free to read.
func (o *output) clientSends() (sends bool) {
	if o.instant.Raw == nil || o.instant.Raw.Control(func(fd uintptr) { sends = hasInput(fd) && !hungUp(fd) }) != nil {
		return true
	}
	return sends
}

// AwaitSent waits until at most this number of bytes is queued for the client, and reports whether the client
// is still there. See waitUntil for the exception.
func (o *output) AwaitSent(bytes int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waitUntil(bytes)
	return o.failed == nil
}

// count changes the number of queued bytes. It needs mu.
func (o *output) count(n int) {
	o.queued += n
	o.traffic.queued.Add(int64(n))
}

// added notes that bytes were queued, and has them written.
func (o *output) added(n int) {
	o.count(n)
	if o.writing.Load() {
		return
	}
	o.writing.Store(true)
	if o.queueOnly && o.secure == nil && o.instant.Raw != nil && o.writers != nil {
		o.writers.add(o)
	} else {
		go o.drain()
	}
}

// EnablePush has to be called before Push. Afterwards the session does not write to the socket itself any
// more.
func (o *output) EnablePush() {
	o.mu.Lock()
	o.queueOnly = true
	o.mu.Unlock()
}

// HoldPushes keeps back what is pushed until ReleasePushes, because what is sent next is a part of a reply.
func (o *output) HoldPushes() {
	o.mu.Lock()
	o.holding = true
	o.mu.Unlock()
}

// ReleasePushes is called when the reply was sent to its end.
func (o *output) ReleasePushes() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.holding = false
	o.pass()
}

// PassPushes is called between two replies. It sends what was held back so far, and holds back what follows.
func (o *output) PassPushes() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pass()
}

func (o *output) pass() {
	o.cut = false
	if len(o.held) > 0 && o.failed == nil {
		o.enqueueCopy(o.held)
		o.added(len(o.held))
	}
	o.held = nil
}

// Push queues a copy of a message, and never waits. A client that does not keep up is disconnected.
func (o *output) Push(b []byte) { o.push(b, 0, false) }

// PushReply is Push for a reply of the session itself. It is not held back.
func (o *output) PushReply(b []byte) { o.push(b, 0, true) }

// PushWithin is Push with a limit for what may be queued, in bytes, instead of Limits.Pushed. It is for what may not be
// late: HoldPushes holds it back only once a part of a reply was sent.
func (o *output) PushWithin(b []byte, limit int) { o.push(b, limit, false) }

func (o *output) push(b []byte, limit int, isReply bool) {
	o.traffic.Out.Add(int64(len(b)))
	o.mu.Lock()
	waiting := o.queued + len(o.held) + len(b)
	behind := limit > 0 && waiting > limit ||
		limit == 0 && o.pushLimit != nil && o.pushLimit.exceeded(waiting, &o.overSince)
	switch {
	case o.failed != nil || behind:
	case o.holding && !isReply && (limit == 0 || o.cut):
		o.held = append(o.held, b...)
	default:
		o.enqueueCopy(b)
		o.added(len(b))
	}
	o.mu.Unlock()
	if behind {
		o.traffic.Stalled.Add(1)
		o.Fail(errStalled)
	}
}

// enqueueCopy copies b, so that a short reply does not hold on to a large buffer.
func (o *output) enqueueCopy(b []byte) {
	last := len(o.queue) - 1
	if last < 0 || cap(o.queue[last])-len(o.queue[last]) < len(b) {
		o.queue = append(o.queue, newPiece(len(b)))
		last++
	}
	o.queue[last] = append(o.queue[last], b...)
}

// pieces are buffers of queuedPiece bytes. Most clients take a message at once, and need one only for a
// moment.
var pieces = sync.Pool{New: func() any { return new([queuedPiece]byte) }}

func newPiece(size int) []byte {
	if size > queuedPiece {
		return make([]byte, 0, size)
	}
	return pieces.Get().(*[queuedPiece]byte)[:0]
}

func giveBackPiece(b []byte) {
	if cap(b) == queuedPiece {
		pieces.Put((*[queuedPiece]byte)(b[:queuedPiece]))
	}
}

// awaitRoom waits until the client has taken something. If it does not, it has stalled, and one whose queue is full
// is given up. It also returns when the queue was full and others have made room, or was not and the client sends something.
func (o *output) awaitRoom(wasFull bool) {
	timer, look := time.NewTimer(o.patience), time.NewTicker(lookEvery)
	defer timer.Stop()
	defer look.Stop()
	for {
		select {
		case <-o.room:
			return
		case <-look.C:
			o.mu.Lock()
			full := o.isFull()
			o.mu.Unlock()
			if !full && (wasFull || o.clientSends()) {
				return
			}
		case <-timer.C:
			o.mu.Lock()
			o.stalled = true
			full := o.isFull()
			o.mu.Unlock()
			if full {
				o.traffic.Stalled.Add(1)
				o.Fail(errStalled)
			}
			return
		}
	}
}

// drain writes the queue until it is empty.
func (o *output) drain() {
	for {
		piece, ok := o.nextPiece()
		if !ok {
			return
		}
		if piece == nil {
			if err := o.secure.socket.flush(); err != nil {
				o.Fail(err)
			}
			continue
		}
		n, err := o.conn.Write(piece)
		o.wrote(n)
		if err != nil {
			o.Fail(err)
		}
	}
}

// nextPiece returns what is to be written next. A nil piece stands for records of TLS that have yet to be
// flushed. When there is nothing, ok is false, and the caller has to stop writing.
func (o *output) nextPiece() (piece []byte, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == 0 && o.secure != nil && o.secure.socket.pending() {
		return nil, true
	}
	if len(o.queue) == 0 {
		o.writing.Store(false)
		if o.closing {
			_ = o.hangUp()
		}
		return nil, false
	}
	piece = o.queue[0][o.written:]
	return piece[:min(len(piece), writePiece)], true
}

func (o *output) wrote(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed != nil {
		return
	}
	o.count(-n)
	o.stalled = o.stalled && n == 0
	if !o.overSince.IsZero() {
		o.pushLimit.exceeded(o.queued, &o.overSince)
	}
	if o.written += n; o.written == len(o.queue[0]) {
		giveBackPiece(o.queue[0])
		o.queue[0], o.written = nil, 0
		if len(o.queue) == 1 {
			o.queue = o.queue[:0]
		} else {
			o.queue = o.queue[1:]
		}
	}
	o.signalRoom()
}

func (o *output) signalRoom() {
	select {
	case o.room <- struct{}{}:
	default:
	}
}

// Fail gives up on the client: it drops the queue and closes the connection.
func (o *output) Fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed == nil {
		o.failed = err
	}
	o.count(-o.queued)
	o.queue, o.written = nil, 0
	_ = o.hangUp()
	o.signalRoom()
}

// HasFailed reports whether the client did not take what was sent to it.
func (o *output) HasFailed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failed != nil
}

// Queued returns how many pieces and bytes wait for the client.
func (o *output) Queued() (pieces, bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue), o.queued
}

// IsWriting reports whether the client has yet to take something.
func (o *output) IsWriting() bool { return o.writing.Load() }

// finish closes the connection once the client has what was sent to it, or has had time for it.
func (o *output) finish() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing.Load() {
		o.closing = true
		return o.conn.SetWriteDeadline(time.Now().Add(lingerMax))
	}
	return o.hangUp()
}

// hangUp closes the connection at once.
func (o *output) hangUp() error {
	err := o.conn.Close()
	if o.OnClose != nil {
		o.OnClose()
	}
	return err
}

// halfClose tells the client that nothing more comes, unless something is still queued.
func (o *output) halfClose() {
	if c, ok := o.conn.(interface{ CloseWrite() error }); ok && !o.writing.Load() {
		_ = c.CloseWrite()
	}
}
