package simnet

import (
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
)

// port is a listening socket, which a listener shares with its duplicates.
type port struct {
	stack     *Stack
	addr      *net.TCPAddr
	listeners int
	backlog   []*conn
	changed   sync.Cond
}

func (p *port) enqueue(c *conn) {
	c.backlogged = true
	p.backlog = append(p.backlog, c)
	p.changed.Broadcast()
}

type listener struct {
	stack  *Stack
	port   *port
	closed bool
}

// Listen is net.Listen for TCP. Any IP address may be used.
func (s *Stack) Listen(network, addr string) (net.Listener, error) {
	if network != "tcp" && network != "tcp4" && network != "tcp6" {
		return nil, &net.OpError{Op: "listen", Net: network, Err: net.UnknownNetworkError(network)}
	}
	s.net.mu.Lock()
	defer s.net.unlock()
	addrs, err := s.resolve(addr)
	if err != nil {
		return nil, opError("listen", nil, err)
	}
	at := addrs[0]
	if at.Port() == 0 {
		at = s.net.ephemeral(at.Addr())
	}
	if p := s.net.ports[at]; p != nil && p.listeners > 0 {
		return nil, opError("listen", p.addr, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	p := &port{stack: s, addr: net.TCPAddrFromAddrPort(at)}
	p.changed.L = &s.net.mu
	s.net.ports[at] = p
	return s.newListener(p), nil
}

// Duplicate returns a second listener on the same port, which stays open until both are closed.
func (s *Stack) Duplicate(ln net.Listener) (net.Listener, error) {
	l, ok := ln.(*listener)
	if !ok || l.stack.host != s.host {
		return nil, opError("file", ln.Addr(), syscall.EINVAL)
	}
	s.net.mu.Lock()
	defer s.net.unlock()
	if s.closed || l.closed {
		return nil, opError("file", l.Addr(), net.ErrClosed)
	}
	return s.newListener(l.port), nil
}

func (s *Stack) newListener(p *port) *listener {
	l := &listener{stack: s, port: p}
	p.listeners++
	s.listeners = append(s.listeners, l)
	return l
}

func (l *listener) Addr() net.Addr { return l.port.addr }

func (l *listener) Accept() (net.Conn, error) {
	l.stack.net.mu.Lock()
	defer l.stack.net.unlock()
	for p := l.port; !l.closed; p.changed.Wait() {
		if len(p.backlog) > 0 {
			c := p.backlog[0]
			p.backlog = slices.Delete(p.backlog, 0, 1)
			c.backlogged = false
			c.stack = l.stack
			return c, nil
		}
	}
	return nil, opError("accept", l.Addr(), net.ErrClosed)
}

func (l *listener) Close() error {
	l.stack.net.mu.Lock()
	defer l.stack.net.unlock()
	if l.closed {
		return opError("close", l.Addr(), net.ErrClosed)
	}
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	l.port.changed.Broadcast()
	l.port.listeners--
	if l.port.listeners == 0 {
		for _, c := range l.port.backlog {
			c.close()
		}
		l.port.backlog = nil
	}
}
