package clientstate

import (
	"context"
	"sync/atomic"

	"redoubt/server/internal/socket/connection"
)

// Lifetime tracks whether a connection is alive, and can terminate it. Its methods are safe for concurrent use.
type Lifetime struct {
	conn   *connection.Conn
	Ctx    context.Context // done when the connection ends, or the server drains
	cancel context.CancelFunc
	Killed atomic.Bool
	left   atomic.Bool // HasLeft has found the connection closed
	// abandoned caches the method value of HasLeft, which saves an allocation per request.
	abandoned func() bool
	OnClose   []func() // see Client.OnClose
	afterKill atomic.Pointer[func()]
	hangUp    atomic.Pointer[func()]
}

func (l *Lifetime) init(ctx context.Context, conn *connection.Conn) {
	l.conn = conn
	l.abandoned = l.HasLeft
	l.Ctx, l.cancel = context.WithCancel(ctx)
}

// Gone reports whether the connection has ended or was killed. Its session may exist for another moment, but does
// not count as a client.
func (l *Lifetime) Gone() bool { return l.Killed.Load() || l.conn.Ended() }

// HasLeft reports whether the client has closed its side of the connection, or was killed.
func (l *Lifetime) HasLeft() bool {
	if !l.left.Load() && l.conn.HasLeft() {
		l.left.Store(true)
	}
	return l.left.Load() || l.Killed.Load()
}

// Kill ends the connection at once, whatever its session is doing.
func (l *Lifetime) Kill() {
	l.Killed.Store(true)
	l.conn.Kill() // before the context is cancelled: the client must not get the reply of a cancelled command
	l.cancel()
	l.HangUpProxies()
	if f := l.afterKill.Load(); f != nil {
		(*f)()
	}
}

// IsKilled is part of execute.Frontend.
func (s *State) IsKilled() bool { return s.Life.Killed.Load() }

// OnKill is part of backend.Conn. The context cannot report a kill, because a shutdown may have cancelled it already.
func (s *State) OnKill(f func()) {
	s.Life.afterKill.Store(&f)
	if s.IsKilled() {
		f()
	}
}

// OnGiveUp is part of backend.Conn.
func (s *State) OnGiveUp(f func()) { s.Life.hangUp.Store(&f) }

// HangUpProxies tells other shards that the client has left, by calling the function from State.OnGiveUp.
func (l *Lifetime) HangUpProxies() {
	if f := l.hangUp.Load(); f != nil {
		(*f)()
	}
}
