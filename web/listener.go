package web

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"redoubt/wire"
)

const (
	// admitRetry is the interval at which a new connection retries for a slot.
	admitRetry = 5 * time.Millisecond
	// firstRequestGrace is how long a new connection keeps its slot without a request while others wait. It is short,
	// because a health probe waits that long for each listener's worth of silent connections before it.
	firstRequestGrace = 2 * time.Second
)

// limitedListener is a listener that bounds the number of open connections. Further connections wait in the kernel's
// accept backlog. Each connection also needs a slot in the node-wide limit that all ports share.
//
// Unused connections must not lock out others. Idle ones, which have been answered, may use half of the limit, and
// beyond that the oldest is closed. Clients expect that, but not the loss of a new connection. One that has yet to send
// a request is therefore closed only when no slot is free, and after a grace period.
type limitedListener struct {
	net.Listener
	slots  chan struct{}                  // a semaphore: holds one element per open connection
	admit  func() (leave func(), ok bool) // see server.Server.AdmitConnection
	idle   *wire.Gate
	silent *wire.Gate // the connections whose grace period has passed without a request
	grace  time.Duration
	closed chan struct{}
	once   sync.Once
}

func newLimitedListener(ln net.Listener, limit int, admit func() (func(), bool)) *limitedListener {
	return &limitedListener{
		Listener: ln,
		admit:    admit,
		slots:    make(chan struct{}, limit),
		idle:     wire.NewGate(limit / 2),
		silent:   wire.NewGate(limit),
		grace:    firstRequestGrace,
		closed:   make(chan struct{}),
	}
}

func (l *limitedListener) Accept() (net.Conn, error) {
	if !l.awaitSlot() {
		return nil, net.ErrClosed
	}
	conn, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	for {
		if dismiss, ok := l.admit(); ok {
			c := &limitedConn{Conn: conn, ln: l, dismiss: dismiss}
			c.beginGrace()
			return c, nil
		}
		l.idle.CloseOldest()
		l.silent.CloseOldest()
		select {
		case <-time.After(admitRetry):
		case <-l.closed:
			_ = conn.Close()
			return nil, net.ErrClosed
		}
	}
}

// awaitSlot takes a slot. It returns false if the listener is closed first.
func (l *limitedListener) awaitSlot() bool {
	for {
		if len(l.slots) == cap(l.slots) {
			l.silent.CloseOldest()
		}
		select {
		case l.slots <- struct{}{}:
			return true
		case <-time.After(admitRetry):
		case <-l.closed:
			return false
		}
	}
}

func (l *limitedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

type limitedConn struct {
	net.Conn
	ln      *limitedListener
	dismiss func() // releases the slot in the node-wide limit

	mu       sync.Mutex
	requests int    // in progress: HTTP/2 allows several
	leave    func() // ends the grace period, or removes the connection from its gate; nil while it is busy
	inGrace  bool
	ended    bool
}

// beginGrace makes a new connection count as silent unless it sends a request in time.
func (c *limitedConn) beginGrace() {
	c.mu.Lock()
	defer c.mu.Unlock()
	timer := time.AfterFunc(c.ln.grace, c.endGrace)
	c.inGrace = true
	c.leave = func() {
		c.inGrace = false
		timer.Stop()
	}
}

func (c *limitedConn) endGrace() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inGrace {
		c.leave = c.ln.silent.Enter(c.Conn)
	}
}

func (c *limitedConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		c.ended = true
		c.markBusy()
		<-c.ln.slots
		defer c.dismiss()
	}
	return c.Conn.Close()
}

// markBusy protects the connection from being closed as unused.
func (c *limitedConn) markBusy() {
	if c.leave != nil {
		c.leave()
		c.leave = nil
	}
}

func (c *limitedConn) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	c.markBusy()
}

func (c *limitedConn) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests--
	if c.requests == 0 && !c.ended {
		c.leave = c.ln.idle.Enter(c.Conn)
	}
}

// connKey is the key of the connection in the context of a request.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	return context.WithValue(ctx, connKey{}, conn)
}

// beginRequest marks the request's connection as busy until done is called.
func beginRequest(ctx context.Context) (done func()) {
	c, ok := ctx.Value(connKey{}).(*limitedConn)
	if !ok {
		return func() {}
	}
	c.begin()
	return c.end
}
