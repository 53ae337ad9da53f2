package connection

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Client libraries resend a whole pipeline if any reply is missing, so a draining connection must close between
// pipelines. RESP does not mark the end of a pipeline, so it is inferred from the client going quiet.

const (
	// pipelinePause is the silence after which a pipeline counts as complete.
	pipelinePause = 100 * time.Millisecond
	// Linger ends when the client has been silent for lingerPause, and after lingerDrainMax at the latest.
	lingerPause, lingerDrainMax = 250 * time.Millisecond, 2 * time.Second
)

// drainState is what a Conn needs to end between two pipelines.
type drainState struct {
	on         atomic.Bool
	unfinished atomic.Bool // the client is in the middle of a pipeline or of a transaction

	mu         sync.Mutex
	received   int64 // bytes, at the last call of Drain
	quietSince time.Time
}

// Drain closes the connection if it is idle, and otherwise after its current pipeline or transaction. With force, it
// only waits for the requests being executed. Any goroutine may call Drain, and must repeat the call until the session
// ends.
func (c *Conn) Drain(force bool) {
	c.drain.on.Store(true)
	if force {
		c.ending.Store(true)
	}
	if (c.ending.Load() || c.isQuiet()) && c.phase.CompareAndSwap(reading, ended) {
		c.ending.Store(true)
		_ = c.Conn.SetReadDeadline(past)
	}
	if c.Ended() && c.Out.OnClose != nil {
		c.Out.OnClose()
	}
}

// isQuiet reports whether successive Drain calls have observed no activity for pipelinePause.
func (c *Conn) isQuiet() bool {
	d := &c.drain
	d.mu.Lock()
	defer d.mu.Unlock()
	received := c.In.source.received.Load()
	if d.quietSince.IsZero() || received != d.received || c.Executing() || d.unfinished.Load() {
		d.received = received
		d.quietSince = time.Now()
	}
	return time.Since(d.quietSince) >= pipelinePause && !c.isServed()
}

// Draining reports whether Drain or EndGracefully was called.
func (c *Conn) Draining() bool { return c.drain.on.Load() }

// EndGracefully is like EndAfterReply, for a client that may still be sending. The last reply and the end of the stream
// arrive together: a pool that saw only the reply would reuse the connection, and fail its next command.
func (c *Conn) EndGracefully() {
	if socket := c.Socket(); socket != nil {
		_ = socket.Control(cork)
	}
	c.drain.on.Store(true)
	c.ending.Store(true)
}

// FinishRequests reports whether the connection must close after replying to the requests just executed. Call it before
// sending the replies, or the client's next pipeline would look like a continuation of this one.
func (c *Conn) FinishRequests(inTransaction bool) (last bool) {
	unfinished := inTransaction || !c.In.isEmpty() || c.In.source.hasBacklog()
	if unfinished != c.drain.unfinished.Load() {
		c.drain.unfinished.Store(unfinished)
	}
	return c.Draining() && !unfinished && !c.AwaitInput(pipelinePause)
}

// AwaitInput reports whether the client sends something, or closes the connection, within a timeout.
func (c *Conn) AwaitInput(timeout time.Duration) bool {
	s := &c.In.source
	if s.hasBacklog() {
		return true
	}
	buffer := smallBuffers.Get().(*[SmallBuffer]byte)
	_ = s.conn.SetReadDeadline(time.Now().Add(timeout))
	n, err := s.conn.Read(buffer[:])
	_ = s.conn.SetReadDeadline(time.Time{})
	if n > 0 {
		s.count(n)
		s.pieces = append(s.pieces, buffer[:n])
		return true
	}
	smallBuffers.Put(buffer)
	return !errors.Is(err, os.ErrDeadlineExceeded) || s.seesInput() && s.clientSends()
}

// finishDrain sends the queued replies and then the end of the stream. It discards input meanwhile, because a client
// may read nothing before it has sent everything.
func (c *Conn) finishDrain(scratch []byte) {
	if c.OnDrained != nil {
		c.OnDrained()
	}
	for begun := time.Now(); c.Out.IsWriting() && time.Since(begun) < lingerMax; {
		_, open := discard(c.Conn, scratch)
		if !open {
			time.Sleep(pollInterval)
		}
	}
	c.Out.halfClose()
	Linger(c.Conn, scratch)
}

// Linger discards what a client sends until it notices that the connection is closed for writing. A closed socket would
// answer with a reset, after which libraries drop the replies that they have not read, and repeat those writes.
func Linger(conn net.Conn, scratch []byte) {
	begun := time.Now()
	for heard := begun; time.Since(heard) < lingerPause && time.Since(begun) < lingerDrainMax; {
		n, open := discard(conn, scratch)
		if !open {
			return
		}
		if n > 0 {
			heard = time.Now()
		}
	}
}

// discard waits briefly for input, and drops it.
func discard(conn net.Conn, scratch []byte) (n int, open bool) {
	_ = conn.SetReadDeadline(time.Now().Add(lingerPause / 4))
	n, err := conn.Read(scratch)
	return n, err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}
