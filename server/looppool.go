package server

import (
	"context"
	"runtime"
	"sync/atomic"

	"redoubt/internal/system/poller"
)

const (
	// attachAfterDefault is the number of consecutive quick pipelines after which an event loop serves a session.
	attachAfterDefault = 32
	// attachPenalty is added to that number after a call that the engine could not begin at once. Such calls tend
	// to recur, and switching between goroutine and loop costs more than the loop saves.
	attachPenalty = 1024
)

// loopPool owns the server's event loops, and decides when to attach a session to one.
type loopPool struct {
	ctx         context.Context // done when the server closes
	attachAfter int             // attachAfterDefault, unless a test overrides it
	newPoller   func() (poller.Poller, error)

	loops []*eventLoop  // set by start; empty on platforms without a poller
	next  atomic.Uint32 // assigns the loops round-robin
}

// loopState is the loopPool's per-session state.
type loopState struct {
	streak int                          // consecutive quick pipelines; negative after a penalty
	conn   atomic.Pointer[attachedConn] // nil until the session is first attached
}

func (l *loopState) notePipeline(quick bool) {
	l.streak++
	if !quick {
		l.endStreak()
	}
}

func (l *loopState) endStreak() { l.streak = min(l.streak, 0) }

// connectionClosed tells the session's event loop, if any, to detach it. Any goroutine may call it.
func (l *loopState) connectionClosed() {
	if c := l.conn.Load(); c != nil {
		c.loop.post(loopEvent{conn: c, closed: true})
	}
}

// start starts the loops. It is called before the first session exists.
func (p *loopPool) start() {
	count := max(1, runtime.GOMAXPROCS(0)/2)
	for range count {
		poll, err := p.newPoller()
		if err != nil {
			return
		}
		l := &eventLoop{ctx: p.ctx, poller: poll, io: loopIO{poller: poll}, conns: map[int32]*attachedConn{}}
		p.loops = append(p.loops, l)
		context.AfterFunc(p.ctx, func() { l.post(loopEvent{}) })
		go l.run(count)
	}
}

// adopt lets the loops serve a new session whenever its connection is about to wait for input.
func (p *loopPool) adopt(s *session) {
	s.Conn.BeforeWait = func() { p.serve(s) }
	s.Conn.Out.OnClose = s.loop.connectionClosed
}

// serve attaches a session to a loop if that is likely to pay off, and blocks until the loop detaches it.
func (p *loopPool) serve(s *session) {
	if s.loop.streak < p.attachAfter || len(p.loops) == 0 || !s.fitsLoop() {
		return
	}
	c := s.loop.conn.Load()
	if c == nil {
		c = &attachedConn{
			loopRequest: loopRequest{session: s},
			loop:        p.loops[p.next.Add(1)%uint32(len(p.loops))],
			detached:    make(chan struct{}, 1),
		}
		c.async.Done = func(err error) { c.loop.post(loopEvent{conn: c, err: err}) }
		s.loop.conn.Store(c)
	}
	s.loop.streak = 0
	c.served = 0
	if c.loop.attach(c) {
		<-c.detached
	}
	// If the loop has served many requests, the one that it could not serve was an exception, such as a large value
	// among small ones. The session then returns to the loop right after it.
	if c.served >= attachAfterDefault {
		s.loop.streak = p.attachAfter - 1
	}
	if c.replyOwed {
		c.replyOwed = false
		c.writeOwedReplies()
	}
}

// fitsLoop reports whether the session has no state that requires a goroutine of its own.
func (s *session) fitsLoop() bool {
	pollable := s.Conn.Stream() != nil || s.Conn.Socket() != nil && !s.Conn.IsTLS()
	return pollable && !s.Conn.In.Unauthenticated && !s.InTransaction() && !s.Subs.Active() &&
		s.Cache.Tracker == nil && !s.Out.Muted()
}
