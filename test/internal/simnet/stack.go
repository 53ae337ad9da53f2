package simnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"
)

// synRetries is Linux's tcp_syn_retries. With exponential backoff, a dial gives up after 127 seconds.
const synRetries = 6

// Stack holds the sockets of one process.
type Stack struct {
	net       *Network
	host      *Host
	listeners []*listener
	closed    bool
	done      chan struct{} // closed with the stack
}

// NewStack returns the stack of a new process on the host.
func (h *Host) NewStack() *Stack {
	h.net.mu.Lock()
	defer h.net.unlock()
	s := &Stack{net: h.net, host: h, done: make(chan struct{})}
	h.stacks = append(h.stacks, s)
	return s
}

// Close closes all sockets, as the kernel does for a killed process. Pending and later calls fail with net.ErrClosed.
func (s *Stack) Close() {
	s.net.mu.Lock()
	defer s.net.unlock()
	s.close()
}

func (s *Stack) close() {
	if s.closed {
		return
	}
	s.closed = true
	close(s.done)
	for _, l := range s.listeners {
		l.close()
	}
	for _, c := range s.net.sortedConns() {
		if c.stack == s && !c.backlogged {
			c.close()
		}
	}
}

// OpenConns describes the connections that the process has obtained and not closed, oldest first.
func (s *Stack) OpenConns() []string {
	s.net.mu.Lock()
	defer s.net.unlock()
	var open []string
	for _, c := range s.net.sortedConns() {
		if c.stack == s && !c.closed && !c.backlogged {
			open = append(open, fmt.Sprintf("%v->%v", c.local, c.remote))
		}
	}
	return open
}

// LookupHost is net.Resolver.LookupHost.
func (s *Stack) LookupHost(ctx context.Context, host string) ([]string, error) {
	s.net.mu.Lock()
	defer s.net.unlock()
	if err := s.interrupted(ctx); err != nil {
		return nil, &net.DNSError{UnwrapErr: err, Err: err.Error(), Name: host, IsTimeout: os.IsTimeout(err)}
	}
	return s.net.lookup(host)
}

// resolve returns at least one address for host:port. A wildcard stands for the host's own IP address.
func (s *Stack) resolve(addr string) ([]netip.AddrPort, error) {
	if s.closed {
		return nil, net.ErrClosed
	}
	name, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	number, err := strconv.ParseUint(cmp.Or(service, "0"), 10, 16)
	if err != nil {
		return nil, &net.AddrError{Err: "invalid port", Addr: service}
	}
	ips, err := s.net.lookup(cmp.Or(name, "0.0.0.0"))
	if err != nil {
		return nil, err
	}
	var addrs []netip.AddrPort
	for _, text := range ips {
		ip := netip.MustParseAddr(text).Unmap()
		if ip.IsUnspecified() {
			ip = s.host.ip
		}
		addrs = append(addrs, netip.AddrPortFrom(ip, uint16(number)))
	}
	return addrs, nil
}

// Dial connects to host:port. The host's addresses are tried in order and share the timeout; 0 means none.
func (s *Stack) Dial(ctx context.Context, addr string, timeout time.Duration) (net.Conn, error) {
	if timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	s.net.mu.Lock()
	defer s.net.unlock()
	addrs, err := s.resolve(addr)
	if err != nil {
		return nil, opError("dial", nil, err)
	}
	var first error
	for i, to := range addrs {
		c, err := s.connect(ctx, to, len(addrs)-i)
		if err == nil {
			return c, nil
		}
		if first == nil {
			first = opError("dial", net.TCPAddrFromAddrPort(to), err)
		}
	}
	return nil, first
}

// connect performs the handshake with one of the remaining addresses, in its share of the time that is left.
func (s *Stack) connect(ctx context.Context, to netip.AddrPort, remaining int) (*conn, error) {
	if deadline, ok := ctx.Deadline(); ok && remaining > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(remaining))
		defer cancel()
	}
	for attempt := range synRetries + 1 {
		target := s.route(to)
		out, back := s.host.linkTo(target), target.linkTo(s.host)
		if err := s.sleep(ctx, out.latency()+back.latency()); err != nil {
			return nil, err
		}
		if !out.down() && !back.down() {
			p := s.net.ports[to]
			if p == nil || p.listeners == 0 || p.stack.host != target {
				return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
			}
			c := newConn(s, out, s.net.ephemeral(s.host.ip))
			c.join(newConn(p.stack, back, to))
			p.enqueue(c.peer)
			return c, nil
		}
		if err := s.sleep(ctx, time.Second<<attempt); err != nil {
			return nil, err
		}
	}
	return nil, os.NewSyscallError("connect", syscall.ETIMEDOUT)
}

// route returns the host that last listened at an address. The local host refuses any other address.
func (s *Stack) route(to netip.AddrPort) *Host {
	if p := s.net.ports[to]; p != nil {
		return p.stack.host
	}
	return s.host
}

// sleep releases the network's mutex for d, or until the call is interrupted.
func (s *Stack) sleep(ctx context.Context, d time.Duration) error {
	s.net.unlock()
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-s.done:
	}
	s.net.mu.Lock()
	return s.interrupted(ctx)
}

func (s *Stack) interrupted(ctx context.Context) error {
	switch {
	case s.closed:
		return net.ErrClosed
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return timeoutError{}
	}
	return ctx.Err()
}

// Pair returns the two ends of a connection within the process. Link faults do not affect it.
func (s *Stack) Pair() (a, b net.Conn, err error) {
	s.net.mu.Lock()
	defer s.net.unlock()
	if s.closed {
		return nil, nil, opError("socketpair", nil, net.ErrClosed)
	}
	link := &Link{from: s.host, to: s.host}
	c := newConn(s, link, s.net.ephemeral(s.host.ip))
	c.join(newConn(s, link, s.net.ephemeral(s.host.ip)))
	return c, c.peer, nil
}

// LimitUnacknowledged is TCP_USER_TIMEOUT. It ignores connections that are not from this package.
func (*Stack) LimitUnacknowledged(nc net.Conn, d time.Duration) {
	if c, ok := nc.(*conn); ok {
		_ = c.setOption(func() { c.userTimeout = d }) // a closed connection needs no limit
	}
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}

// timeoutError matches both of the errors that package net may return for a dial that times out.
type timeoutError struct{}

func (timeoutError) Error() string   { return "i/o timeout" }
func (timeoutError) Timeout() bool   { return true }
func (timeoutError) Temporary() bool { return true }
func (timeoutError) Unwrap() []error {
	return []error{os.ErrDeadlineExceeded, context.DeadlineExceeded}
}
