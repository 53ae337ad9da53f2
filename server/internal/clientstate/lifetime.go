package clientstate

import (
	"context"
	"sync/atomic"

	"redoubt/server/internal/socket/connection"
)

// Lifetime tells whether a connection is still wanted, and ends it. All its methods are shared.
type Lifetime struct {
	conn   *connection.Conn
	Ctx    context.Context // done when the connection ends, or the server drains
	cancel context.CancelFunc
	Killed atomic.Bool
	// abandoned is the method value of hasGivenUp. It is created once, to spare each request an allocation.
	abandoned func() bool
	OnClose   []func() // see Client.OnClose
	afterKill atomic.Pointer[func()]
}

func (l *Lifetime) init(ctx context.Context, conn *connection.Conn) {
	l.conn = conn
	l.abandoned = l.HasGivenUp
	l.Ctx, l.cancel = context.WithCancel(ctx)
}

// Gone reports whether the connection has ended or was killed. Its session may exist for another moment, but does
// not count as a client.
func (l *Lifetime) Gone() bool { return l.Killed.Load() || l.conn.Ended() }

// HasGivenUp reports whether the client has disconnected while a call waited. Nothing else that the client has sent
// is executed then, because it may send all of it again.
func (l *Lifetime) HasGivenUp() bool {
	if l.conn.HasLeft() {
		l.Killed.Store(true)
	}
	return l.Killed.Load()
}

// Kill ends the connection at once, whatever its session is doing.
func (l *Lifetime) Kill() {
	l.Killed.Store(true)
	l.conn.Kill() // before the context is cancelled: the client must not get the reply of a cancelled command
	l.cancel()
	l.CloseProxies()
}

// CloseProxies calls the function that the router of the client has passed to onKill.
func (l *Lifetime) CloseProxies() {
	if f := l.afterKill.Load(); f != nil {
		(*f)()
	}
}

// OnKill is part of backend.Conn. The context cannot report a kill, because a shutdown may have cancelled it already.
func (s *State) OnKill(f func()) {
	s.Life.afterKill.Store(&f)
	if s.Life.Killed.Load() {
		f()
	}
}
