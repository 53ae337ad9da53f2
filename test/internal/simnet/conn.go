package simnet

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// The keepalive defaults of package net.
const (
	keepAlivePeriod = 15 * time.Second
	keepAliveCount  = 9
)

// conn is one end of a connection. This file has its socket calls, and tcp.go has the protocol.
type conn struct {
	net           *Network
	id            int
	stack         *Stack
	peer          *conn
	link          *Link // towards the peer
	local, remote *net.TCPAddr
	backlogged    bool // not accepted yet
	closed        bool
	aborted       bool // the host has forgotten the connection
	blackholed    bool // see Link.HalfOpen

	input   bytes.Buffer // the unread bytes that have arrived, followed by those in flight
	arrived int
	readErr error         // what follows the input: io.EOF or an errno
	hungUp  chan struct{} // closed when readErr is set
	notify  func()

	inFlight []segment
	stalled  bool // the link drops inFlight[0]
	unacked  int  // bytes that were delivered, but whose acknowledgement was lost
	writing  bool // a Write is in progress
	writeErr syscall.Errno

	keepAlive    net.KeepAliveConfig
	userTimeout  time.Duration
	lastHeard    time.Time
	unackedSince time.Time
	probing      bool      // keepalive probes are not being acknowledged
	resetAt      time.Time // when a probe will find that the peer has aborted
	alarm        alarm     // calls transmit

	readers, writers waiters
}

func newConn(s *Stack, link *Link, local netip.AddrPort) *conn {
	n := s.net
	n.lastConn++
	c := &conn{
		net:       n,
		id:        n.lastConn,
		stack:     s,
		link:      link,
		local:     net.TCPAddrFromAddrPort(local),
		hungUp:    make(chan struct{}),
		lastHeard: time.Now(),
		keepAlive: net.KeepAliveConfig{
			Enable:   true,
			Idle:     keepAlivePeriod,
			Interval: keepAlivePeriod,
			Count:    keepAliveCount,
		},
	}
	c.alarm = alarm{net: n, f: c.transmit}
	c.readers.init(n)
	c.writers.init(n)
	n.conns[c] = struct{}{}
	return c
}

func (c *conn) join(peer *conn) {
	c.peer, peer.peer = peer, c
	c.remote, peer.remote = peer.local, c.local
}

func (c *conn) opError(op string, err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case len(p) == 0:
			return 0, nil
		case c.readers.expired():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case c.arrived > 0:
			n := min(len(p), c.arrived)
			return copy(p, c.consume(n)), nil
		case c.readErr == io.EOF:
			return 0, io.EOF
		case c.readErr != nil:
			return 0, c.opError("read", c.readErr)
		}
		c.readers.wait()
	}
}

// Readable reports whether Read would not block.
func (c *conn) Readable() bool {
	c.net.mu.Lock()
	defer c.net.unlock()
	return c.readable()
}

func (c *conn) readable() bool { return c.arrived > 0 || c.readErr != nil }

// Notify calls f once, as soon as Read would not block, which may be now. f must not block. It replaces the function of
// an earlier call, and may be nil.
func (c *conn) Notify(f func()) {
	c.net.mu.Lock()
	defer c.net.unlock()
	c.notify = f
	if c.readable() {
		c.wakeReaders()
	}
}

func (c *conn) wakeReaders() {
	c.readers.wake()
	if c.notify != nil {
		c.net.callbacks = append(c.net.callbacks, c.notify)
		c.notify = nil
	}
}

// HungUp returns a channel that is closed when no further input will arrive.
func (c *conn) HungUp() <-chan struct{} { return c.hungUp }

func (c *conn) Write(p []byte) (n int, err error) {
	c.net.mu.Lock()
	defer c.net.unlock()
	for c.writing { // whatever would fail this Write also ends the one in progress
		c.writers.cond.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.writers.wake()
	}()
	for {
		switch {
		case c.closed:
			return n, c.opError("write", net.ErrClosed)
		case c.writers.expired():
			return n, c.opError("write", os.ErrDeadlineExceeded)
		case c.writeErr != 0:
			err = c.opError("write", c.writeErr)
			c.writeErr = syscall.EPIPE
			return n, err
		}
		sent := c.sendData(p[n:], len(p))
		n += sent
		switch {
		case n == len(p):
			return n, nil
		case sent == 0:
			c.writers.wait()
		default: // the peer may not read until its callback has run
			c.net.unlock()
			c.net.mu.Lock()
		}
	}
}

// TryWrite writes as much as it can without blocking. An error shows at the next Write.
func (c *conn) TryWrite(p []byte) int {
	c.net.mu.Lock()
	defer c.net.unlock()
	if c.writing || c.writeErr != 0 {
		return 0
	}
	return c.sendData(p, len(p))
}

func (c *conn) CloseWrite() error { return c.control("close", c.endOutput) }
func (c *conn) Close() error      { return c.control("close", c.close) }

// control calls f under the network's mutex, unless the connection is closed.
func (c *conn) control(op string, f func()) error {
	c.net.mu.Lock()
	defer c.net.unlock()
	if c.closed {
		return c.opError(op, net.ErrClosed)
	}
	f()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	return cmp.Or(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.control("set", func() { c.readers.setDeadline(t) })
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.control("set", func() { c.writers.setDeadline(t) })
}

func (c *conn) setOption(set func()) error {
	return c.control("set", func() {
		set()
		c.transmit()
	})
}

func (c *conn) SetKeepAlive(on bool) error { return c.setOption(func() { c.keepAlive.Enable = on }) }

func (c *conn) SetKeepAlivePeriod(d time.Duration) error {
	return c.setOption(func() { setKeepAliveField(&c.keepAlive.Idle, d, keepAlivePeriod) })
}

func (c *conn) SetKeepAliveConfig(config net.KeepAliveConfig) error {
	return c.setOption(func() {
		c.keepAlive.Enable = config.Enable
		setKeepAliveField(&c.keepAlive.Idle, config.Idle, keepAlivePeriod)
		setKeepAliveField(&c.keepAlive.Interval, config.Interval, keepAlivePeriod)
		setKeepAliveField(&c.keepAlive.Count, config.Count, keepAliveCount)
	})
}

// setKeepAliveField follows net.KeepAliveConfig: zero selects the default, and a negative value changes nothing.
func setKeepAliveField[T int | time.Duration](field *T, value, fallback T) {
	if value >= 0 {
		*field = cmp.Or(value, fallback)
	}
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (*conn) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }
