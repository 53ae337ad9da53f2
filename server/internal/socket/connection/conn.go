// Package connection wraps a client's socket, and enforces Redis's protocol rules and output buffer limits. A Conn sits
// between the socket and redcon:
//
//	socket -> Conn.Read (input.go, scanner.go) -> redcon -> session -> Output.Send (output.go) -> socket
//
// Buffers are charged to the node's Budget. The package parses request framing, but does not interpret commands.
package connection

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/system/network"
)

// lingerMax is how long a refused client may keep sending before it is cut off.
const lingerMax = 5 * time.Second

// Conn is the connection that redcon reads from. It connects an Input and an Output, and decides when the
// connection ends. One goroutine, redcon's, reads and sends. Close and Kill may be called by others.
type Conn struct {
	net.Conn
	In  Input
	Out Output

	parked    atomic.Bool // see Parking
	phase     atomic.Int32
	ending    atomic.Bool // the next Read ends the connection
	listening atomic.Bool // the client waits for messages
	drain     drainState

	// OnViolation is called with the text of each protocol violation.
	OnViolation func(text string)
	// BeforeWait is called when everything received has been executed and Read is about to wait for more.
	// It may serve the client itself for a while. It may be nil.
	BeforeWait func()
	// OnDrained, if not nil, is called after a draining connection's last request. It may queue a final message.
	OnDrained func()
	// ViolationReply replaces the errors about protocol violations, unless it is empty.
	ViolationReply string
	// Sentinel is set if the client has connected to a port for Sentinel clients.
	Sentinel bool
	// Plain is set if the client is never treated as a Cluster client.
	Plain bool
	// Silent is set if the client wants no replies, so it gets no errors about the protocol either.
	Silent atomic.Bool
}

// The phases of a connection. Close depends on them: a request is either answered or never executed, so only one of
// BeginExecuting and Close can leave the phase of reading.
const (
	executing int32 = iota // the session has requests, which it may finish
	reading
	ended // nothing that is read will be executed any more
)

// Limits holds the runtime-adjustable limits and other state shared by all connections.
type Limits struct {
	Budget  *Budget
	BulkMax atomic.Int64 // bytes of one argument: proto-max-bulk-len
	Pushed  PushLimit
	// OnDisconnect is told of each client that is disconnected for the bytes that it holds. It may be nil.
	OnDisconnect func(client net.Addr, reason error, bytes int64)

	writers writers
}

// New returns a connection that is in use, so that Close waits for its first Read.
func New(conn net.Conn, l *Limits, t *metric.Values) *Conn {
	c := &Conn{Conn: conn}
	share := l.Budget.NewShare(c.Out.evict)
	share.IsServed = c.isServed
	c.Out = Output{
		conn:         conn,
		stream:       streamOf(conn),
		traffic:      t,
		share:        share,
		limits:       l,
		receiveAhead: c.In.source.receiveAhead,
		stallTimeout: stalledMax,
		drained:      make(chan struct{}, 1),
	}
	c.Out.instant.Init(conn)
	c.Out.secure, _ = conn.(*secureConn)
	c.In = Input{
		share:  share,
		limits: l,
		source: source{
			conn:     conn,
			raw:      c.Socket(),
			stream:   c.Stream(),
			share:    share,
			traffic:  t,
			isCutOff: c.Out.isCutOff,
		},
	}
	return c
}

// isServed reports whether the client is waiting for the node, and not the other way round: the node is executing
// its requests, or has yet to read what it has sent, as after a pause of the process.
func (c *Conn) isServed() bool {
	if c.Executing() {
		return !c.Out.AwaitsClient() && !c.parked.Load()
	}
	return c.In.source.seesInput() && !c.Ended() && c.In.source.clientSends()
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
		if c.Draining() {
			c.finishDrain(p)
		}
		return 0, err
	}
	return n, nil
}

func (c *Conn) read(p []byte) (int, error) {
	if c.In.expectsWait() {
		c.In.release()
		if c.BeforeWait != nil && !c.In.source.hasBacklog() {
			c.BeforeWait()
		}
		c.phase.Store(reading)
		if c.ending.Load() {
			return 0, net.ErrClosed
		}
	}
	n, err := c.In.read(p)
	if violation, ok := err.(protocolError); ok {
		return 0, c.reject(string(violation), p)
	}
	return n, err
}

// reject answers a protocol violation and ends the connection. It reads on for a while without storing
// anything: closing a socket that has unread bytes resets the connection, and the client would lose the
// error.
func (c *Conn) reject(violation string, scratch []byte) error {
	c.OnViolation(violation)
	text := "ERR Protocol error: " + violation
	if c.ViolationReply != "" {
		text = c.ViolationReply
	}
	if !c.Silent.Load() {
		c.Out.Queue([]byte("-" + text + "\r\n"))
	}
	c.Out.halfClose()
	_ = c.Conn.SetReadDeadline(time.Now().Add(lingerMax))
	for {
		if _, err := c.Conn.Read(scratch); err != nil {
			return net.ErrClosed
		}
	}
}

// BeginExecuting must be called between reading requests and executing them. It returns false if Close won the race, in
// which case they must not be executed, since they could not be answered.
func (c *Conn) BeginExecuting() bool { return c.phase.CompareAndSwap(reading, executing) }

// EndExecuting marks the connection as idle. Read does this implicitly.
func (c *Conn) EndExecuting() { c.phase.Store(reading) }

// Write is for redcon, which has nothing to write: replies go through Output.Send.
func (c *Conn) Write(b []byte) (int, error) {
	c.Out.Queue(bytes.Clone(b))
	return len(b), nil
}

// Close ends the connection. Requests that are being executed are finished and answered first.
func (c *Conn) Close() error {
	c.ending.Store(true)
	if !c.phase.CompareAndSwap(reading, ended) && c.phase.Load() == executing {
		return nil // the next Read fails, and redcon closes again
	}
	return c.Out.finish()
}

// Kill ends the connection at once.
func (c *Conn) Kill() {
	c.ending.Store(true)
	_ = c.Out.hangUp()
}

// KeepOpen leaves the socket open when the connection ends, for as long as the caller references the result.
func (c *Conn) KeepOpen() net.Conn {
	c.Out.keptOpen.Store(true)
	return c.Conn
}

// Refuse sends a last reply to a client that will not be served.
func (c *Conn) Refuse(reply []byte) {
	c.Out.Queue(reply)
	c.phase.Store(ended)
	c.Out.closeShare()
}

// Dismiss is like Close, but sends a final reply unless it could be mistaken for the reply to a request in progress.
func (c *Conn) Dismiss(reply []byte) {
	if c.phase.CompareAndSwap(reading, ended) {
		c.Out.Queue(reply)
	}
	_ = c.Close()
}

// EndAfterReply marks the connection as ending before its last reply is sent, so that a client that has the
// reply does not find its connection alive.
func (c *Conn) EndAfterReply() { c.ending.Store(true) }

// Ending reports whether the connection will close after the current requests are answered.
func (c *Conn) Ending() bool { return c.ending.Load() }

// Ended reports whether nothing will be read any more.
func (c *Conn) Ended() bool { return c.phase.Load() == ended }

// Executing reports whether the session has requests that it did not finish.
func (c *Conn) Executing() bool { return c.phase.Load() == executing }

// SetListening sets whether the client waits for messages.
func (c *Conn) SetListening(on bool) { c.listening.Store(on) }

// IsListening reports whether the client waits for messages.
func (c *Conn) IsListening() bool { return c.listening.Load() }

// Moved returns a number that changes whenever the client sends or reads bytes.
func (c *Conn) Moved() int64 {
	_, queued := c.Out.Queued()
	return c.In.source.received.Load() - int64(queued)
}

// Socket returns the socket below the connection; nil if there is none. Below TLS it carries records.
func (c *Conn) Socket() syscall.RawConn { return c.Out.instant.Raw }

// IsTLS reports whether the client has connected by TLS.
func (c *Conn) IsTLS() bool { return IsTLS(c.Conn) }

// IsTLS reports whether the client of a connection has connected with TLS, to this node or to the node that relays
// it.
func IsTLS(conn net.Conn) bool {
	if c, ok := conn.(interface{ IsTLS() bool }); ok {
		return c.IsTLS()
	}
	_, ok := conn.(*secureConn)
	return ok
}

// CountRead records n bytes that the caller read directly from Socket.
func (c *Conn) CountRead(n int) { c.In.source.count(n) }

// Free releases all memory when nothing will be read any more.
func (c *Conn) Free() {
	c.In.free()
	c.Out.closeShare()
}

// Share returns the client's share of the budget.
func (c *Conn) Share() *Share { return c.Out.share }

// SetKeepAlive sets the TCP keepalive period in seconds; 0 disables it.
func SetKeepAlive(conn net.Conn, seconds int64) {
	if c, ok := conn.(*secureConn); ok {
		conn = c.socket.Conn
	}
	tcp, ok := conn.(network.TCPConn)
	if !ok {
		return
	}
	if seconds == 0 {
		_ = tcp.SetKeepAlive(false)
		return
	}
	_ = tcp.SetKeepAlivePeriod(time.Duration(seconds) * time.Second)
}

// CanHandOff reports whether all replies have been sent and the undelivered input is still unmodified.
func (c *Conn) CanHandOff() bool {
	in := &c.In
	return !c.Ending() && !c.Out.IsWriting() && in.inline == nil && !in.HasLong() && in.invalid == "" &&
		in.scanner.refusal == "" && len(in.source.pieces) <= 1
}

// HandOff ends a connection whose session is moving to another node. It reads the input to EOF and then closes the
// output. It returns the undelivered input and the total number of bytes received.
func (c *Conn) HandOff(timeout time.Duration) (rest []byte, received int64, err error) {
	c.ending.Store(true)
	in, deadline := &c.In, time.Now().Add(timeout)
	var backlog []byte
	if in.source.hasBacklog() {
		backlog = in.source.pieces[0][in.source.read:]
	}
	_ = c.Conn.SetDeadline(deadline)
	unread, err := io.ReadAll(c.Conn)
	for c.Out.IsWriting() { // the last pushes, until the deadline
		time.Sleep(time.Millisecond)
	}
	if c.Out.HasFailed() {
		err = io.ErrShortWrite
	}
	c.Out.halfClose()
	return slices.Concat(in.buffer[in.next:in.end], backlog, unread), in.source.received.Load() +
		int64(len(unread)), err
}

// Stream takes the place of the socket for a connection that has no descriptor of its own: see trunk.Stream.
type Stream interface {
	Read(p []byte) (int, error)
	Readable() bool
	Notify(f func())
	HungUp() <-chan struct{}
	TryWrite(p []byte) int
}

func streamOf(conn net.Conn) Stream {
	if c, ok := conn.(interface{ Stream() Stream }); ok {
		return c.Stream()
	}
	stream, _ := conn.(Stream)
	return stream
}

// Stream returns the stream below the connection, or nil.
func (c *Conn) Stream() Stream { return c.Out.stream }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
