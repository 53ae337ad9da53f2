package connection

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Parking lets the goroutine of a session block inside a command until another goroutine wakes it, a deadline
// passes, or the client disconnects. The goroutine waits for the socket in Go's network poller, and a wake-up is a
// read deadline in the past, so waiting costs neither a goroutine nor a timer. Nothing else may wait for the socket
// at the same time.
type Parking struct {
	conn  *Conn
	ended <-chan struct{} // closed at the end of the connection
	woken chan struct{}   // in place of the socket, for connections without one; nil for the others

	mu     sync.Mutex
	parked bool
	called bool // Wake was called since Park has last returned
}

// WakeReason is why Park has returned.
type WakeReason int

// The reasons of Park.
const (
	Woken WakeReason = iota
	TimedOut
	ClientGone
)

// NewParking returns a place to wait for the session of c. ctx ends with the connection.
func NewParking(ctx context.Context, c *Conn) *Parking {
	p := &Parking{conn: c, ended: ctx.Done()}
	if stream := c.Stream(); stream != nil {
		p.ended = stream.HungUp()
	}
	if c.Socket() == nil {
		p.woken = make(chan struct{}, 1)
	}
	return p
}

// past is an expired deadline, used to interrupt a read.
var past = time.Unix(1, 0)

// Wake ends the current Park, or else the next one.
func (p *Parking) Wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.called = true
	switch {
	case !p.parked:
	case p.woken != nil:
		signal(p.woken)
	default:
		_ = p.conn.SetReadDeadline(past)
	}
}

// HasLeft reports whether the peer has closed its side of conn, without reading from it.
func HasLeft(conn net.Conn) (left bool) {
	if stream := streamOf(conn); stream != nil {
		return isClosed(stream.HungUp())
	}
	if c, ok := conn.(syscall.Conn); ok {
		if socket, err := c.SyscallConn(); err == nil {
			_ = socket.Control(func(fd uintptr) { left = hungUp(fd) })
		}
	}
	return left
}

// HasLeft reports whether the client has closed its side of the connection, or this server has closed it.
func (c *Conn) HasLeft() (left bool) {
	if stream := c.Stream(); stream != nil {
		return isClosed(stream.HungUp())
	}
	socket := c.Socket()
	return socket != nil && (socket.Control(func(fd uintptr) { left = hungUp(fd) }) != nil || left)
}

// Park blocks until Wake, a disconnect or the deadline; a zero time means no deadline. It may only be called by the
// session's goroutine, or by one that the session is waiting for.
func (p *Parking) Park(until time.Time) WakeReason {
	if p.begin(until) {
		return Woken
	}
	p.conn.parked.Store(true)
	defer p.conn.parked.Store(false)
	if p.woken != nil {
		p.awaitWoken(until)
		return p.end(false)
	}
	err := p.conn.Socket().Read(hungUp)
	return p.end(err == nil || !errors.Is(err, os.ErrDeadlineExceeded))
}

// begin prepares to wait, unless Wake was called before.
func (p *Parking) begin(until time.Time) (called bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.called {
		p.called = false
		return true
	}
	p.parked = true
	if p.woken == nil {
		_ = p.conn.SetReadDeadline(until)
	}
	return false
}

// end finishes a wait and returns why it ended. Afterwards, Wake no longer changes the socket's deadline.
func (p *Parking) end(gone bool) WakeReason {
	p.mu.Lock()
	defer p.mu.Unlock()
	called := p.called
	p.parked = false
	p.called = false
	if p.woken == nil {
		_ = p.conn.SetReadDeadline(time.Time{})
	} else if len(p.woken) > 0 {
		<-p.woken // the signal of a second Wake would pass for a timeout of the next Park
	}
	switch {
	case gone, p.woken != nil && isClosed(p.ended): // a server that closes still answers what is being executed
		return ClientGone
	case called:
		return Woken
	}
	return TimedOut
}

func (p *Parking) awaitWoken(until time.Time) {
	var end <-chan time.Time
	if !until.IsZero() {
		end = time.After(time.Until(until))
	}
	select {
	case <-p.woken:
	case <-end:
	case <-p.ended:
	}
}
