package web

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"redoubt/wire"
)

// admitRetry is the interval at which a new connection retries for a slot in the node-wide connection limit.
const admitRetry = 5 * time.Millisecond

// limitedListener is a listener that bounds the number of open connections. Further connections wait in the kernel's
// accept backlog. At most half of the limit may be used by idle connections, which have no request in progress. Beyond
// that, the oldest idle connection is closed, so that idle clients cannot lock out others. Each connection also needs a
// slot in the node-wide limit that all ports share.
type limitedListener struct {
	net.Listener
	slots  chan struct{}                  // a semaphore: holds one element per open connection
	admit  func() (leave func(), ok bool) // see server.Server.AdmitConnection
	idle   *wire.Gate
	closed chan struct{}
	once   sync.Once
}

func newLimitedListener(ln net.Listener, limit int, admit func() (func(), bool)) *limitedListener {
	return &limitedListener{
		Listener: ln,
		admit:    admit,
		slots:    make(chan struct{}, limit),
		idle:     wire.NewGate(limit / 2),
		closed:   make(chan struct{}),
	}
}

func (l *limitedListener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	conn, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	for {
		if dismiss, ok := l.admit(); ok {
			return &limitedConn{Conn: conn, ln: l, dismiss: dismiss, leave: l.idle.Enter(conn)}, nil
		}
		l.idle.CloseOldest()
		select {
		case <-time.After(admitRetry):
		case <-l.closed:
			_ = conn.Close()
			return nil, net.ErrClosed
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
	leave    func() // removes the connection from the idle set; nil while it is not idle
	ended    bool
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

// markBusy removes the connection from the idle set.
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
