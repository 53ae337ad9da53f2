package connection

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/metric"
	"redoubt/wire"
)

const (
	// QueuedMax is how many bytes of replies may wait for a client that does not read them.
	QueuedMax = 256 << 20
	// The size of one blocking write; a slow client must read this much to count as making progress.
	writePiece = 64 << 10
	// The size of the pieces in which short replies are collected; the first piece is not charged.
	queuedPiece = 16 << 10

	// pollInterval is how long a client may read nothing before the connection checks whether the client is sending.
	pollInterval = 20 * time.Millisecond
	// stuckMax is how long a client may read nothing while the backlog has no memory for what it sends. Such a client
	// is deadlocked: one that reads and writes concurrently never pauses that long.
	stuckMax = 2 * time.Second
	// stalledMax is how long a client may read nothing otherwise. After that, commands no longer wait for the client,
	// because they would hold their resources forever.
	stalledMax = time.Minute
)

// Output is the writing side of a Conn. What the socket does not take at once is queued, and written by a goroutine
// that lives until the queue is empty. Only the session's goroutine calls Send, AwaitSent and Queue. Any goroutine
// may call Push, once EnablePush was called.
type Output struct {
	// OnClose is called when this side closes the connection. It must not wait.
	OnClose func()

	conn    net.Conn
	instant wire.Instant // to the socket
	secure  *secureConn  // conn if it uses TLS, or nil
	stream  Stream       // below conn, or nil

	keptOpen atomic.Bool // see Conn.KeepOpen
	traffic  *metric.Values
	share    *Share
	limits   *Limits
	// receiveAhead is called while the client reads nothing: see source.receiveAhead.
	receiveAhead func(drained <-chan struct{}) bool
	stallTimeout time.Duration // stalledMax, unless a test overrides it

	awaited   atomic.Bool // see AwaitsClient
	evicted   atomic.Bool
	discards  atomic.Bool // see Discard
	writing   atomic.Bool // a goroutine is writing the queue; changes under mu
	pooled    atomic.Bool // the queue is left to writeSome, and not to drain
	turn      sync.Mutex  // held by writeSome, and taken before mu
	direct    sync.Mutex  // held from BeginDirect to EndDirect, and taken before mu
	mu        sync.Mutex
	queueOnly bool // everything goes through the queue, so that pushes do not cut replies in two
	held      heldPushes
	queue     sendQueue
	deferred  deferredPushes
	charged   int           // the memory of queue, held and deferred that is charged to the budget
	drained   chan struct{} // signalled when the queue shrinks
	stalled   bool          // the client has read nothing for stalledMax
	overSince time.Time     // since when the queue exceeds the soft limit
	closing   bool          // close the connection when the queue is empty
	freed     bool          // the session has ended: close the share when the queue is empty
	failed    error
}

// Send writes replies. It blocks only while the queue exceeds its limit or the budget. If kept is true, the
// connection owns b, and the caller must not use it again.
func (o *Output) Send(b []byte) (kept bool) {
	kept, queued := o.Queue(b)
	if queued > queuedPiece {
		o.AwaitSent(QueuedMax)
	}
	return kept
}

// AwaitSent waits until at most the given bytes are queued and the budget has memory for them, and reports whether
// the client is still connected. Once the client counts as stalled, only the condition on the budget applies.
func (o *Output) AwaitSent(bytes int) bool {
	var poll *time.Timer
	for moved := time.Now(); ; {
		o.mu.Lock()
		failed, full := o.failed != nil, o.isFull()
		waits := !failed && (full || o.queue.bytes > bytes && !o.stalled)
		o.mu.Unlock()
		o.awaited.Store(waits)
		if !waits {
			return !failed
		}
		if poll == nil {
			poll = time.NewTimer(pollInterval)
			defer poll.Stop()
		}
		idle := time.Since(moved)
		poll.Reset(min(max(idle/4, pollInterval), stuckMax/8)) // thousands of clients may wait for long
		select {
		case <-o.drained:
			moved = time.Now()
		case <-poll.C:
			o.checkStalled(idle, full)
		}
	}
}

// AwaitsClient reports whether the session is waiting for the client to read replies.
func (o *Output) AwaitsClient() bool { return o.awaited.Load() }

// checkStalled handles a client that has read nothing for the given time.
func (o *Output) checkStalled(idle time.Duration, full bool) {
	stuck := !o.receiveAhead(o.drained)
	switch {
	case len(o.drained) > 0: // it has begun to read meanwhile
	case stuck && idle >= stuckMax:
		o.Disconnect(ErrStuck)
	case full && idle >= o.stallTimeout:
		o.Disconnect(ErrStalled)
	case idle >= o.stallTimeout:
		o.mu.Lock()
		o.stalled = true
		o.mu.Unlock()
	}
}

// Queue is a non-blocking Send. Unless b is empty, it also returns the number of bytes queued.
func (o *Output) Queue(b []byte) (kept bool, queued int) {
	if len(b) == 0 || o.Discards() {
		return false, 0
	}
	o.mu.Lock()
	written := 0
	if !o.queueOnly && !o.writing.Load() { // the reply may bypass the queue
		var unflushed bool
		written, unflushed = o.try(b)
		if unflushed {
			o.added()
		}
	}
	defer o.mu.Unlock()
	kept = o.queueRest(b, written)
	return kept, o.queue.bytes
}

// BeginDirect reports whether the caller may write replies to the socket itself, instead of calling Queue. If so, it
// must call EndDirect without waiting for anything.
func (o *Output) BeginDirect() bool {
	o.direct.Lock()
	if o.queueOnly || o.writing.Load() || o.secure != nil || o.stream != nil || o.Discards() {
		o.direct.Unlock()
		return false
	}
	return true
}

// EndDirect queues what the socket has not taken of b. For kept, see Send.
func (o *Output) EndDirect(b []byte, written int) (kept bool) {
	defer o.direct.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queueRest(b, written)
}

// queueRest counts replies, and queues those bytes that were not written. o.mu is held.
func (o *Output) queueRest(b []byte, written int) (kept bool) {
	o.traffic.Add(metric.BytesOut, int64(len(b)))
	o.traffic.Add(metric.SocketWrites, 1)
	o.held.partial = o.held.active
	return written < len(b) && o.enqueue(b, written)
}

// try writes as much as it can without blocking. unflushed is set if TLS records remain for drain to flush.
func (o *Output) try(b []byte) (n int, unflushed bool) {
	if o.stream != nil {
		return o.stream.TryWrite(b), false
	}
	if o.secure == nil {
		return o.instant.Write(b), false
	}
	return o.secure.try(b)
}

// enqueue queues b, except for its first written bytes. o.mu is held.
func (o *Output) enqueue(b []byte, written int) (kept bool) {
	if o.failed != nil {
		return false
	}
	kept = o.queue.add(b, written)
	o.added()
	return kept
}

// isFull reports whether nothing more should be queued. o.mu is held.
func (o *Output) isFull() bool {
	return o.queue.bytes > QueuedMax || o.queue.bytes > queuedPiece && !o.share.MayQueue()
}

// settle adjusts the charge to the memory that the queue and the held and deferred pushes take now. o.mu is held.
func (o *Output) settle() {
	due := max(o.queue.capacity+cap(o.held.bytes)+o.deferred.memory-queuedPiece, 0)
	if due < o.charged {
		o.share.Give(Replies, int64(o.charged-due))
	} else if due > o.charged && !o.share.Force(Replies, int64(due-o.charged)) {
		o.drop(net.ErrClosed) // the budget disconnects the client
		return
	}
	o.charged = due
}

// added charges newly queued bytes, and starts a writer if there is none. o.mu is held.
func (o *Output) added() {
	o.settle()
	if o.writing.Load() {
		return
	}
	o.writing.Store(true)
	if o.queueOnly && (o.instant.Raw != nil || o.stream != nil) {
		o.pooled.Store(true)
		o.limits.writers.add(o)
	} else {
		go o.drain()
	}
}

// EnablePush must be called before Push. Afterwards the session does not write to the socket itself any
// more.
func (o *Output) EnablePush() {
	o.direct.Lock()
	defer o.direct.Unlock()
	o.mu.Lock()
	o.queueOnly = true
	o.mu.Unlock()
}

// HoldPushes keeps back what is pushed until ReleasePushes, because what is sent next is a part of a reply.
func (o *Output) HoldPushes() {
	o.mu.Lock()
	o.held.active = true
	o.mu.Unlock()
}

// ReleasePushes undoes HoldPushes. Call it once the whole reply has been sent.
func (o *Output) ReleasePushes() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held.active = false
	o.pass()
}

// PassPushes is called between two replies. It sends what was held back so far, and holds back what follows.
func (o *Output) PassPushes() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pass()
}

func (o *Output) pass() {
	if held := o.held.take(); held != nil {
		o.enqueue(held, 0)
	}
}

// Push queues a copy of a message, and never waits. A client that does not keep up is disconnected.
func (o *Output) Push(b []byte) { o.push(b, 0, false) }

// PushReply is like Push, for the session's own reply, which is never held back.
func (o *Output) PushReply(b []byte) { o.push(b, 0, true) }

// PushWithin is like Push, but limit replaces Limits.Pushed as the bound on queued bytes. It is for urgent messages,
// which HoldPushes delays only once part of a reply has been sent.
func (o *Output) PushWithin(b []byte, limit int) { o.push(b, limit, false) }

func (o *Output) push(b []byte, limit int, isReply bool) {
	o.traffic.Add(metric.BytesOut, int64(len(b)))
	o.mu.Lock()
	waiting := o.unsent() + len(b)
	behind := o.failed == nil &&
		(limit > 0 && waiting > limit || limit == 0 && o.limits.Pushed.Exceeded(waiting, &o.overSince))
	switch {
	case o.failed != nil || behind:
	case !isReply && o.held.applies(limit > 0):
		o.held.bytes = append(o.held.bytes, b...)
		o.settle()
	default:
		o.queue.addCopy(b)
		o.added()
	}
	o.mu.Unlock()
	if behind {
		o.evict(ErrBehind, int64(waiting))
	}
}

// Defer accounts for messages that the caller will push later, and for other memory that it needs to keep them. Until
// Undefer, the messages fall under the same limits as queued ones. It returns false if the client gets no more output.
func (o *Output) Defer(bytes, overhead int) bool {
	o.mu.Lock()
	o.addDeferred(bytes, overhead)
	failed := o.failed != nil
	behind := !failed && bytes > 0 && o.limits.Pushed.Exceeded(o.unsent(), &o.overSince)
	o.mu.Unlock()
	if behind {
		o.Disconnect(ErrBehind)
	}
	return !failed && !behind
}

// Undefer undoes Defer.
func (o *Output) Undefer(bytes, overhead int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.addDeferred(-bytes, -overhead)
}

// addDeferred changes what is deferred, unless drop has already returned the whole charge. o.mu is held.
func (o *Output) addDeferred(bytes, overhead int) {
	if o.failed == nil {
		o.deferred.bytes += bytes
		o.deferred.memory += bytes + overhead
		o.settle()
	}
}

// Unsent returns how far the client is behind: the queued bytes, and the messages that may not be queued yet.
func (o *Output) Unsent() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unsent()
}

func (o *Output) unsent() int { return o.queue.bytes + len(o.held.bytes) + o.deferred.bytes }

// drain writes the queue until it is empty.
func (o *Output) drain() {
	for {
		piece, ok := o.nextPiece()
		if !ok {
			return
		}
		if piece == nil {
			if err := o.secure.flush(); err != nil {
				o.loseReader(err)
			}
			continue
		}
		n, err := o.conn.Write(piece)
		o.wrote(n)
		if err != nil {
			o.loseReader(err)
		}
	}
}

// nextPiece returns what is to be written next. A nil piece stands for records of TLS that have yet to be
// flushed. When there is nothing, ok is false, and the caller must stop writing.
func (o *Output) nextPiece() (piece []byte, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue.pieces) == 0 && o.secure != nil && o.secure.pending() {
		return nil, true
	}
	if len(o.queue.pieces) == 0 {
		o.pooled.Store(false)
		o.writing.Store(false)
		if o.closing {
			_ = o.hangUp()
		}
		if o.freed {
			o.share.Close()
		}
		return nil, false
	}
	piece = o.queue.front()
	return piece[:min(len(piece), writePiece)], true
}

func (o *Output) wrote(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed != nil {
		return
	}
	freed := o.queue.advance(n)
	if n > 0 && o.charged > 0 {
		o.share.Moved()
	}
	o.stalled = o.stalled && n == 0
	if !o.overSince.IsZero() {
		o.limits.Pushed.Exceeded(o.unsent(), &o.overSince)
	}
	if freed {
		o.settle()
	}
	signal(o.drained)
}

// signal sends on a buffered channel, unless a signal is pending.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Discard drops all further replies, for a client that has left. Its input is still read to the end.
func (o *Output) Discard() { o.discards.Store(true) }

// Discards reports whether replies are dropped because the client has left.
func (o *Output) Discards() bool { return o.discards.Load() }

// loseReader handles a write error. The socket stays open, since it may hold writes that have arrived.
func (o *Output) loseReader(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed == nil {
		o.Discard()
	}
	o.drop(err)
}

// isCutOff reports whether this side has given up on the client.
func (o *Output) isCutOff() bool { return o.HasFailed() && !o.Discards() }

// Fail gives up on the client: it drops the queue and closes the connection.
func (o *Output) Fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drop(err)
	_ = o.hangUp()
}

// drop forgets what waits for the client. o.mu is held.
func (o *Output) drop(err error) {
	if o.failed == nil {
		o.failed = err
	}
	o.share.Give(Replies, int64(o.charged))
	o.queue = sendQueue{}
	o.held.bytes = nil
	o.deferred = deferredPushes{}
	o.charged = 0
	signal(o.drained)
}

// Disconnect disconnects a client that does not read its output fast enough.
func (o *Output) Disconnect(reason error) { o.evict(reason, int64(o.Unsent())) }

// evict disconnects a client that holds the given bytes, and reports that to Limits.OnDisconnect.
func (o *Output) evict(reason error, bytes int64) {
	if report := o.limits.OnDisconnect; report != nil && !o.evicted.Swap(true) {
		report(o.conn.RemoteAddr(), reason, bytes)
	}
	o.Fail(reason)
}

// closeShare closes the share once the queue is empty.
func (o *Output) closeShare() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.freed = true
	if !o.writing.Load() {
		o.share.Close()
	}
}

// HasFailed reports whether writing has failed, or the client was disconnected for not reading.
func (o *Output) HasFailed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failed != nil
}

// Queued returns how many pieces and bytes wait for the client.
func (o *Output) Queued() (pieces, bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue.pieces), o.queue.bytes
}

// IsWriting reports whether output is still queued for the client.
func (o *Output) IsWriting() bool { return o.writing.Load() }

// finish closes the connection once the queue is written, or after lingerMax.
func (o *Output) finish() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing.Load() {
		o.closing = true
		return o.conn.SetWriteDeadline(time.Now().Add(lingerMax))
	}
	return o.hangUp()
}

// hangUp closes the connection at once.
func (o *Output) hangUp() (err error) {
	if o.keptOpen.Load() {
		err = o.conn.SetDeadline(time.Now()) // it interrupts reads and writes, as Close would
	} else {
		err = o.conn.Close()
	}
	o.share.Interrupt()
	if o.OnClose != nil {
		o.OnClose()
	}
	return err
}

// halfClose shuts down the writing side, unless output is still queued.
func (o *Output) halfClose() {
	if c, ok := o.conn.(interface{ CloseWrite() error }); ok && !o.writing.Load() && !o.keptOpen.Load() {
		_ = c.CloseWrite()
	}
}
