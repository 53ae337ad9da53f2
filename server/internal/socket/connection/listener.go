package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	// handshakesMax is how many handshakes may be in progress, and handshakeTimeout how long each may take.
	handshakesMax    = 4096
	handshakeTimeout = 10 * time.Second
	// handshakeGrace is how long new connections wait for a handshake before they abort it.
	handshakeGrace = 5 * time.Second
	// budgetRetry is how often a waiting connection asks the budget.
	budgetRetry = 2 * time.Millisecond
	// TLSBytes is about what TLS adds to the memory of a connection.
	TLSBytes = 32 << 10
	// At most failuresLogged handshake failures are logged per failuresInterval.
	failuresInterval = 10 * time.Second
	failuresLogged   = 3
)

// NewTLSListener returns a listener whose Accept yields connections that have completed a TLS handshake, until ctx is
// done. Handshakes in progress are charged to budget, and rejected counts those that are aborted or time out.
func NewTLSListener(
	ctx context.Context, ln net.Listener, cfg *tls.Config, budget *Budget, rejected *atomic.Int64, log *zap.Logger,
) net.Listener {
	l := &tlsListener{
		Listener: ln,
		ctx:      ctx,
		cfg:      cfg,
		budget:   budget,
		gate:     NewGate(min(handshakesMax, 1+budget.ConnectionsPossible(TLSBytes)/2), handshakeGrace),
		rejected: rejected,
		ready:    make(chan accepted),
	}
	l.log = log.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, failuresInterval, failuresLogged, 0)
	}))
	return l
}

type tlsListener struct {
	net.Listener
	ctx      context.Context
	cfg      *tls.Config
	budget   *Budget
	gate     *Gate
	rejected *atomic.Int64
	log      *zap.Logger
	once     sync.Once
	ready    chan accepted
}

type accepted struct {
	conn    net.Conn
	err     error
	release func() // frees the place of conn in the gate and the budget
}

// Accept returns the next connection that has completed its handshake.
func (l *tlsListener) Accept() (net.Conn, error) {
	l.once.Do(func() { go l.accept() })
	select {
	case a := <-l.ready:
		if a.conn != nil {
			a.release()
		}
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// accept runs the accept loop, and starts a handshake for each connection. It forwards errors to Accept.
func (l *tlsListener) accept() {
	defer l.gate.EvictAll()
	for l.ctx.Err() == nil {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err})
			continue
		}
		share := l.budget.NewShare(nil)
		abort := func() {
			l.rejected.Add(1)
			_ = conn.Close()
			share.Close()
		}
		if !l.charge(share) {
			abort()
			continue
		}
		leave := l.gate.Enter(abort)
		release := func() {
			leave()
			share.Close()
		}
		go func() {
			c, err := l.handshake(conn)
			if err == nil {
				l.deliver(accepted{conn: c, release: release})
				return
			}
			release()
			_ = conn.Close()
			l.log.Info("a TLS handshake failed", zap.Stringer("client", conn.RemoteAddr()), zap.Error(err))
		}()
	}
}

// charge waits until the budget has room for a handshake. If none ends within the grace period, all have stalled.
func (l *tlsListener) charge(share *Share) bool {
	footprint := Footprint{Bytes: TLSBytes, Files: 1, Reserved: true}
	for begun := time.Now(); !share.Connect(footprint); time.Sleep(budgetRetry) {
		if time.Since(begun) > handshakeGrace || l.ctx.Err() != nil {
			l.gate.EvictAll()
			return share.Connect(footprint)
		}
	}
	return true
}

// deliver gives a result to Accept, or ends the connection when the server has closed.
func (l *tlsListener) deliver(a accepted) {
	select {
	case l.ready <- a:
	case <-l.ctx.Done():
		if a.conn != nil {
			_ = a.conn.Close()
		}
	}
}

func (l *tlsListener) handshake(conn net.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTimeout)
	defer cancel()
	socket := &secureSocket{Conn: conn}
	socket.instant.Init(conn)
	c := &secureConn{Conn: tls.Server(socket, l.cfg), socket: socket}
	err := c.HandshakeContext(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		l.rejected.Add(1)
	}
	socket.buffering = true
	return c, err
}
