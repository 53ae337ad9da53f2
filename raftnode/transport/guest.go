package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// Guest is a stream to or from a node that need not be a member of this group. It is protected by TLS and the cluster
// secret like any other stream. The Handler never learns of it, and the meaning of its records is up to the two ends.
// One goroutine may send while another one receives.
type Guest struct {
	t       *TCP
	s       *stream
	serving bool   // the other node has opened the stream
	listen  string // see Endpoint
}

// SetGuests sets the function that serves the streams which other nodes open with Visit. A stream is closed when serve
// returns. Without the function, guests are rejected.
func (t *TCP) SetGuests(serve func(*Guest)) { t.serveGuest.Store(&serve) }

// admitGuest returns the reason to reject all guests, or nil.
func (t *TCP) admitGuest(h Hello) error {
	if t.serveGuest.Load() == nil {
		return Refuse(RefusedCluster, h.From, "this node takes no connections from other clusters")
	}
	return nil
}

// Visit opens a stream to the node at an address. ctx bounds only the opening. RelayAs must have been called.
func (t *TCP) Visit(ctx context.Context, addr string) (*Guest, error) {
	open, cancel := context.WithCancel(t.ctx)
	opening := context.AfterFunc(ctx, cancel)
	s, err := t.connectAsGuest(open, addr)
	if !opening() {
		err = ctx.Err()
	}
	if err == nil {
		err = s.shrink(relayBuffer)
	}
	if err != nil {
		if s != nil {
			s.close()
		}
		cancel()
		return nil, err
	}
	stop := s.stop
	s.stop = func() bool {
		defer cancel()
		return stop()
	}
	return &Guest{t: t, s: s}, nil
}

// connectAsGuest connects to addr, and retries once if the responder advertises a different address. It may be another
// node that has inherited the IP address, or the right node under a second name, so the second result is accepted
// either way.
func (t *TCP) connectAsGuest(ctx context.Context, addr string) (*stream, error) {
	first := guestOpening(t.relays.self)
	first.Hello.Listen = listensAt(t.ln.Addr())
	s, theirs, err := t.connect(ctx, target{addr: addr}, first)
	if err != nil || theirs.Addr == "" || theirs.Addr == addr {
		return s, err
	}
	t.dialer.Reject(addr, s.endpoint())
	s.close()
	s, _, err = t.connect(ctx, target{addr: addr}, first)
	return s, err
}

// guestOpening sets Relay too, so that a build without guests rejects the stream and keeps no state about its sender.
func guestOpening(self Hello) opening { return opening{Hello: self, Relay: true, Guest: true} }

// Send sends one record, whose body may come in parts.
func (g *Guest) Send(body ...[]byte) error {
	if len(body) == 0 {
		return g.s.send(nil)
	}
	if len(body[0]) > relayBuffer && g.s.w.Size() < streamBuffer { // or each such record takes two system calls
		g.s.w = bufio.NewWriterSize(g.s.conn, streamBuffer)
	}
	if err := g.s.write(body...); err != nil {
		return err
	}
	return g.s.w.Flush()
}

// Receive returns the next record. After an error the stream can only be closed.
func (g *Guest) Receive() ([]byte, error) { return g.s.read(recordMax) }

// SetTimeout sets a deadline for Send and Receive; 0 removes it.
func (g *Guest) SetTimeout(d time.Duration) error { return g.s.setTimeout(d) }

// Endpoint returns where the node that has opened the stream listens, or "".
func (g *Guest) Endpoint() string { return g.listen }

// IsTLS reports whether the stream is encrypted.
func (g *Guest) IsTLS() bool { return g.s.tls != nil }

// Close closes the stream. Any goroutine may call it.
func (g *Guest) Close() { g.s.close() }

// Pipe returns a local connection that is bridged to the other end of the stream, which must call Pipe too. The caller
// must call carry, which copies bytes like Relay.Carry until the connection or ctx ends, and then closes the stream. A
// pipe counts towards the limit of LimitRelays.
func (g *Guest) Pipe() (conn net.Conn, carry func(ctx context.Context), err error) {
	if g.t.relays.full() {
		return nil, nil, errRelaysMax
	}
	ours, conn, err := g.t.Network().Pair()
	if err != nil {
		return nil, nil, fmt.Errorf("connection for a guest: %w", err)
	}
	if err := g.s.setTimeout(0); err != nil {
		return nil, nil, errors.Join(err, ours.Close(), conn.Close())
	}
	r := &Relay{t: g.t, s: g.s, serving: g.serving}
	r.ctx, r.cancel = context.WithCancel(g.t.ctx)
	g.t.relays.add(r)
	return conn, func(ctx context.Context) {
		defer context.AfterFunc(ctx, r.cancel)()
		r.watch()
		r.Carry(ours)
	}, nil
}
