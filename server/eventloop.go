package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/poller"
	"redoubt/server/internal/execute"
)

const (
	// loopReadMax bounds the bytes that a loop reads from a socket at once: see loopIO.read. The goroutine of the
	// session handles longer input.
	loopReadMax = 32 << 10
	// loopReplyMax is the approximate size of the longest reply that a loop writes. A longer reply may have to wait
	// for the client, so the goroutine of the session writes it.
	loopReplyMax = 64 << 10
)

// An eventLoop serves many sessions with one goroutine while their clients send quick calls only (see
// Entry.Quick). This saves the switches between goroutines that a request costs otherwise, and the read that
// finds the socket empty.
//
// While a session is attached to a loop, its own goroutine sits in connection.Conn.Read, and everything that
// belongs to that goroutine belongs to the loop. A loop waits for nothing but sockets: a session with a
// request that may have to wait is detached and continues in its own goroutine.
type eventLoop struct {
	ctx    context.Context // done when the server closes
	poller poller.Poller
	io     loopIO
	turn   loopTurn

	found    []*attachedConn // the connections with input in this round
	answered []*attachedConn // the connections whose replies have not been sent yet

	mu      sync.Mutex
	conns   map[int32]*attachedConn // the attached connections, by number
	last    int32                   // the last number that was assigned
	posted  []loopEvent
	closed  bool // the loop accepts no more sessions
	taken   []loopEvent
	waiting atomic.Bool // the loop is blocked in the poller, so post has to wake it
}

// attachedConn is a session's connection as an event loop sees it.
type attachedConn struct {
	session  *session
	loop     *eventLoop
	number   int32
	notify   func()        // posts that its connection.Stream has input; nil for a socket
	detached chan struct{} // tells the session's goroutine that it has the session again

	// The rest belongs to the goroutine of the loop while the session is attached.
	input     []byte // the request being executed
	busy      bool   // the engine has the request, or its reply is not sent yet
	readable  bool   // more input arrived while busy was set
	ended     bool   // the client has closed its side
	closed    bool   // the server closed the connection while busy was set
	served    int    // requests since the session was attached
	replyOwed bool   // the session's goroutine has to write the reply
	large     bool   // the last input exceeded connection.SmallBuffer
	async     execute.Async
}

// loopEvent is what other goroutines tell a loop: the engine is done with a connection's request, the
// connection was closed, or a connection.Stream has input.
type loopEvent struct {
	conn   *attachedConn
	err    error
	closed bool
	// If hasInput is set, number takes the place of conn, which may have been detached since.
	hasInput bool
	number   int32
}

// run serves the attached sessions until the server is closed and none is left. loops is the number of event loops.
func (l *eventLoop) run(loops int) {
	l.turn = loopTurn{yield: l.poller.Yield, loops: loops, begun: time.Now()}
	for l.takeEvents() {
		for _, e := range l.taken {
			l.handle(e)
		}
		l.sendReplies()
		found := l.poller.Poll(len(l.taken) == 0) // wait for input only if there was no other work
		l.waiting.Store(false)
		for i := range found {
			l.noteInput(l.poller.Event(i))
		}
		for _, e := range l.taken {
			if e.hasInput {
				l.noteInput(e.number, false)
			}
		}
		l.sendReplies()
		l.serveFound()
		l.turn.handled(len(l.taken) + found)
		clear(l.taken)
	}
	_ = l.poller.Close()
}

// takeEvents moves the posted events to l.taken. It returns false when the loop has to end.
func (l *eventLoop) takeEvents() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken, l.posted = l.posted, l.taken[:0]
	l.waiting.Store(len(l.taken) == 0)
	l.closed = len(l.conns) == 0 && l.ctx.Err() != nil
	return !l.closed
}

// post hands the loop an event. Any goroutine may call it.
func (l *eventLoop) post(e loopEvent) {
	l.mu.Lock()
	l.posted = append(l.posted, e)
	l.mu.Unlock()
	if l.waiting.Swap(false) {
		l.poller.Wake()
	}
}

func (l *eventLoop) handle(e loopEvent) {
	c := e.conn
	switch {
	case c == nil: // it only wakes the loop, or is for noteInput
	case e.closed && c.busy:
		c.closed = true
	case e.closed:
		l.detach(c, nil)
	default:
		c.proceed(c.session.resumeQuick(&c.async, e.err), e.err)
	}
}

// noteInput handles an event of the poller: a socket has input, or its client has closed its side.
func (l *eventLoop) noteInput(number int32, ended bool) {
	l.mu.Lock()
	c := l.conns[number]
	l.mu.Unlock()
	if c == nil { // just detached
		return
	}
	c.readable = c.busy
	c.ended = c.ended || ended
	switch {
	case c.notify != nil:
		l.serveStream(c)
	case !c.busy:
		l.found = append(l.found, c)
	}
}

// serveFound serves the connections that have input.
func (l *eventLoop) serveFound() {
	for conns := range slices.Chunk(l.found, poller.BatchMax) {
		l.serve(conns...)
		l.sendReplies()
	}
	clear(l.found)
	l.found = l.found[:0]
}

// serve reads the input of some clients, and begins to execute it.
func (l *eventLoop) serve(conns ...*attachedConn) {
	for i, r := range l.io.read(conns) {
		switch input := r.Bytes[:r.Done]; {
		case isComplete(&r):
			l.execute(conns[i], input)
		case !r.Blocked:
			l.detach(conns[i], input)
		}
	}
}

// serveStream is serve for a connection.Stream that has input.
func (l *eventLoop) serveStream(c *attachedConn) {
	if input, complete := l.io.readStream(c); complete {
		l.execute(c, input)
	} else {
		l.detach(c, input)
	}
}

func (l *eventLoop) execute(c *attachedConn, input []byte) {
	if c.session.prepareQuick(&c.async, input) {
		c.input = c.session.quickInput()
		c.proceed(c.session.beginQuick(&c.async), nil)
	} else {
		l.detach(c, input)
	}
}

// proceed follows a step of the engine. err is the error of the request if that is done.
func (c *attachedConn) proceed(progress nodeinfo.Progress, err error) {
	switch progress {
	case nodeinfo.Later:
		c.busy = true
	case nodeinfo.Done:
		c.answer(err)
	default:
		c.leaveToGoroutine()
	}
}

// leaveToGoroutine detaches a session whose request would have to wait. Its goroutine executes the request
// from the start.
func (c *attachedConn) leaveToGoroutine() {
	c.session.dropQuick()
	c.session.loop.streak = -attachPenalty
	c.loop.detach(c, c.input)
}

// answer builds the reply, which sendReplies sends later.
func (c *attachedConn) answer(err error) {
	s, l := c.session, c.loop
	switch answered := s.finishTaking(err); {
	case answered && err == nil && !s.hasQuickReplies():
		c.replyOwed = true
		l.detach(c, nil)
	case answered && s.finishQuick(err) > 0:
		c.busy = true
		l.answered = append(l.answered, c)
	default: // the request has had no effect, and the goroutine of the session has to check the calls again
		c.session.dropQuick()
		l.detach(c, c.input)
	}
}

// sendReplies sends the replies that were built. Serving the input that their clients have sent in the meantime may
// append to l.answered.
func (l *eventLoop) sendReplies() {
	for sent := 0; sent < len(l.answered); {
		conns := l.answered[sent:min(sent+poller.BatchMax, len(l.answered))]
		sent += len(conns)
		l.io.write(conns)
		for _, c := range conns {
			c.replied()
		}
	}
	clear(l.answered)
	l.answered = l.answered[:0]
}

// replied ends a request whose reply was sent, and serves what has arrived since it began.
func (c *attachedConn) replied() {
	s := c.session
	s.releasePipeline()
	c.input = nil
	c.busy = false
	c.served++
	s.conn.EndExecuting()
	switch {
	case c.closed || s.conn.Ending():
		c.loop.detach(c, nil)
	case c.notify != nil:
		s.conn.Stream().Notify(c.notify)
	case c.readable || c.ended: // the end of the stream is still to be read, behind the data
		c.readable = false
		c.loop.serve(c)
	}
}

// detach gives a session back to its goroutine, with the input that was received and not executed.
func (l *eventLoop) detach(c *attachedConn, rest []byte) {
	l.mu.Lock()
	attached := l.conns[c.number] == c
	if attached {
		delete(l.conns, c.number)
	}
	l.mu.Unlock()
	if !attached {
		return
	}
	conn := c.session.conn
	if c.notify == nil {
		_ = l.poller.Remove(conn.Socket()) // fails if the socket is closed
	}
	conn.In.Unread(rest)
	c.input = nil
	c.busy = false
	c.readable = false
	c.ended = false
	c.closed = false
	c.detached <- struct{}{}
}

// attach adds a connection to the loop. It returns false if the loop cannot serve it.
func (l *eventLoop) attach(c *attachedConn) bool {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return false
	}
	for l.last++; l.conns[l.last] != nil; l.last++ {
	}
	c.number = l.last
	l.conns[c.number] = c
	stream := c.session.conn.Stream()
	if stream != nil {
		event := loopEvent{hasInput: true, number: c.number}
		c.notify = func() { l.post(event) }
	}
	l.mu.Unlock()
	if stream != nil {
		stream.Notify(c.notify)
		return true
	}
	err := l.poller.Add(c.session.conn.Socket(), c.number)
	if err == nil {
		return true
	}
	l.mu.Lock()
	delete(l.conns, c.number)
	l.mu.Unlock()
	return false
}
