// Package connection is the socket of a client, with Redis's rules for what may come in and for how long
// replies may wait. A Conn stands between the socket and redcon:
//
//	socket -> Conn.Read (input.go, scanner.go) -> redcon -> the session -> Conn.Send (output.go) -> socket
//
// It parses requests, but knows no commands.
package connection

import (
	"bytes"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// Conn is the connection that redcon reads from. One goroutine, redcon's, reads and calls Send. Close,
// Kill and the Push methods may be called by others.
type Conn struct {
	net.Conn
	output
	input

	limits    *Limits
	phase     atomic.Int32
	ending    atomic.Bool  // the next Read ends the connection
	listening atomic.Bool  // the client waits for messages
	received  atomic.Int64 // bytes

	// OnViolation is called with the text of each violation of the protocol.
	OnViolation func(text string)
	// BeforeWait is called when everything received has been executed and Read is about to wait for more.
	// It may serve the client itself for a while. Nil does nothing.
	BeforeWait func()
	// Unauthenticated: the client has yet to log in. Its requests are handed on one at a time, since each
	// may be the login, and have lower limits.
	Unauthenticated bool
	// ViolationReply replaces the errors about violations of the protocol; empty does not.
	ViolationReply string
	// Sentinel: the client has connected to a port for clients of Redis Sentinel.
	Sentinel bool
	// Silent: the client wants no replies, so it gets no errors about the protocol either.
	Silent bool
}

// The phases of a connection. Close depends on them: a request is either answered or never executed, so only one of
// BeginExecuting and Close can leave the phase of reading.
const (
	executing int32 = iota // the session has requests, which it may finish
	reading
	ended // nothing that is read will be executed any more
)

// Limits are bounds that operators may change while the server runs, and what else its connections share.
type Limits struct {
	Budget  *Budget
	BulkMax atomic.Int64 // bytes of one argument: proto-max-bulk-len
	Pushed  PushLimit

	writers writers
}

// Traffic counts what all connections receive and send.
type Traffic struct {
	In, Out       atomic.Int64 // bytes
	Reads, Writes atomic.Int64
	Stalled       atomic.Int64 // clients that were disconnected because they did not read what was sent to them

	// QueuedMost is how many bytes may wait for all clients together, beyond a small share of each; 0: any number.
	QueuedMost int64
	queued     atomic.Int64
}

// New returns a connection that is in use, so that Close waits for its first Read.
func New(conn net.Conn, l *Limits, t *Traffic) *Conn {
	c := &Conn{Conn: conn, limits: l}
	c.output.init(conn, t)
	c.pushLimit, c.writers = &l.Pushed, &l.writers
	return c
}

// Read returns one or more whole requests, or a part of a long one.
func (c *Conn) Read(p []byte) (n int, err error) {
	c.phase.Store(reading)
	if c.ending.Load() {
		err = net.ErrClosed
	} else {
		n, err = c.read(p)
	}
	if err == nil && !c.BeginExecuting() {
		err = net.ErrClosed
	}
	if err != nil {
		c.phase.Store(ended)
		return 0, err
	}
	return n, nil
}

// BeginExecuting has to be called when requests were read, before they are executed. It is false if Close came first:
// their client would get no reply.
func (c *Conn) BeginExecuting() bool { return c.phase.CompareAndSwap(reading, executing) }

// EndExecuting says that the client has no requests under way. Read does so by itself.
func (c *Conn) EndExecuting() { c.phase.Store(reading) }

// Write is for redcon, which has nothing to write: replies go through Send.
func (c *Conn) Write(b []byte) (int, error) {
	c.Send(bytes.Clone(b))
	return len(b), nil
}

// Close ends the connection. Requests that are being executed are finished and answered first.
func (c *Conn) Close() error {
	c.ending.Store(true)
	if !c.phase.CompareAndSwap(reading, ended) && c.phase.Load() == executing {
		return nil // the next Read fails, and redcon closes again
	}
	return c.finish()
}

// Kill ends the connection at once.
func (c *Conn) Kill() {
	c.ending.Store(true)
	_ = c.hangUp()
}

// Refuse sends a last reply to a client that will not be served.
func (c *Conn) Refuse(reply []byte) {
	c.Send(reply)
	c.phase.Store(ended)
}

// EndAfterReply marks the connection as ending before its last reply is sent, so that a client that has the
// reply does not find its connection alive.
func (c *Conn) EndAfterReply() { c.ending.Store(true) }

// Ending reports whether the connection ends once what is being executed was answered.
func (c *Conn) Ending() bool { return c.ending.Load() }

// Ended reports whether nothing will be read any more.
func (c *Conn) Ended() bool { return c.phase.Load() == ended }

// Executing reports whether the session has requests that it did not finish.
func (c *Conn) Executing() bool { return c.phase.Load() == executing }

// SetListening says whether the client waits for messages.
func (c *Conn) SetListening(on bool) { c.listening.Store(on) }

// IsListening reports whether the client waits for messages.
func (c *Conn) IsListening() bool { return c.listening.Load() }

// Moved returns a number that changes when the client sends or takes something.
func (c *Conn) Moved() int64 {
	_, queued := c.Queued()
	return c.received.Load() - int64(queued)
}

// Socket returns the socket below the connection; nil if there is none. Below TLS it carries records.
func (c *Conn) Socket() syscall.RawConn { return c.instant.Raw }

// IsTLS reports whether the client has connected by TLS.
func (c *Conn) IsTLS() bool { return IsTLS(c.Conn) }

// IsTLS reports whether the client of a connection has connected by TLS, be it to another node.
func IsTLS(conn net.Conn) bool {
	if c, ok := conn.(interface{ IsTLS() bool }); ok {
		return c.IsTLS()
	}
	_, ok := conn.(*secureConn)
	return ok
}

// CountRead adds bytes to the traffic that were read from Socket.
func (c *Conn) CountRead(n int) {
	c.received.Add(int64(n))
	c.traffic.In.Add(int64(n))
	c.traffic.Reads.Add(1)
}

// Free gives back all memory when nothing will be read any more.
func (c *Conn) Free() {
	c.release()
	c.Executed()
	c.limits.Budget.Give(c.charged)
	c.charged = 0
}

// SetKeepAlive sets how often, in seconds, the system checks that the other end of a connection is there. 0
// turns that off.
func SetKeepAlive(conn net.Conn, seconds int64) {
	if c, ok := conn.(*secureConn); ok {
		conn = c.socket.Conn
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if seconds == 0 {
		_ = tcp.SetKeepAlive(false)
		return
	}
	_ = tcp.SetKeepAlivePeriod(time.Duration(seconds) * time.Second)
}
