package server

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/poller"
)

const (
	// attachAfterDefault is the number of quick pipelines in a row after which an event loop serves a session.
	attachAfterDefault = 32
	// attachPenalty is added to that after a call that the engine could not begin at once. Such calls tend to
	// come again, and switching between goroutine and loop costs more than the loop saves.
	attachPenalty = 1024
	// loopReadMax is the most bytes that a loop reads from a socket at once: see loopIO.read. The session's goroutine
	// handles longer input.
	loopReadMax = 32 << 10
	// loopReplyMax bounds, roughly, the bytes of a reply that a loop writes. A longer reply may have to wait
	// for the client, so the session's goroutine writes it.
	loopReplyMax = 64 << 10
)

// An eventLoop serves many sessions with one goroutine while their clients send quick calls only (see
// route.quick). This saves the switches between goroutines that a request costs otherwise, and the read that
// finds the socket empty.
//
// While a session is attached to a loop, its own goroutine sits in connection.Conn.Read, and everything that
// belongs to that goroutine belongs to the loop. A loop waits for nothing but sockets: a session with a
// request that may have to wait is detached and goes on in its own goroutine.
type eventLoop struct {
	server *Server
	poller *poller.Poller
	io     loopIO
	turn   loopTurn
	nap    loopNap

	found    []*attachedConn // with input, in this round
	held     []*attachedConn // with reads that let the writes of their round go first
	answered []*attachedConn // with replies that were not sent yet

	mu      sync.Mutex
	conns   map[int32]*attachedConn // the attached ones, by number
	last    int32                   // the number given out last
	posted  []loopEvent
	closed  bool // accepts no sessions any more
	taken   []loopEvent
	waiting atomic.Bool // the poller waits: post has to wake it
}

// attachedConn is a session's connection as an event loop sees it.
type attachedConn struct {
	session  *session
	loop     *eventLoop
	number   int32
	detached chan struct{} // tells the session's goroutine that it has the session again

	// The rest belongs to the goroutine of the loop while the session is attached.
	input     []byte // the request being executed
	busy      bool   // the engine has the request, or the loop holds it or its reply
	passed    bool   // the read barrier was passed: see Engine.TryRead
	readable  bool   // more input arrived while it was busy
	ended     bool   // the client has closed its side
	closed    bool   // the server closed the connection while it was busy
	write     bool   // the request has a write
	served    int    // requests since the session was attached
	replyOwed bool   // the session's goroutine has to write the reply
	large     bool   // the last input was more than a small buffer holds
	done      func(error)
}

// loopEvent is what other goroutines tell a loop: the engine is done with a connection's request, or the
// connection was closed.
type loopEvent struct {
	conn   *attachedConn
	err    error
	closed bool
}

// newEventLoops starts the event loops of a server. There are none on platforms without a poller.
func newEventLoops(s *Server) (loops []*eventLoop) {
	count := max(1, runtime.GOMAXPROCS(0)/2)
	for range count {
		p, err := poller.New()
		if err != nil {
			return loops
		}
		l := &eventLoop{server: s, poller: p, io: loopIO{batch: poller.NewBatch()}, conns: map[int32]*attachedConn{}}
		loops = append(loops, l)
		context.AfterFunc(s.ctx, func() { l.post(loopEvent{}) })
		go l.run(count)
	}
	return loops
}

// nextLoop returns the event loops in turn.
func (s *Server) nextLoop() *eventLoop { return s.loops[s.loopsGiven.Add(1)%uint32(len(s.loops))] }

// run returns when the server is closed and no session is attached any more. The server has so many loops.
func (l *eventLoop) run(loops int) {
	l.turn = loopTurn{yield: l.poller.Yield, alone: func() bool { return len(l.server.engine.Members()) == 1 }, loops: loops, begun: time.Now()}
	l.nap = loopNap{awaited: l.server.engine.Awaited, processors: func() int { return runtime.GOMAXPROCS(0) }}
	for l.takeEvents() {
		for _, e := range l.taken {
			l.handle(e)
		}
		l.answerHeld()
		l.sendReplies()
		found := l.poll()
		l.waiting.Store(false)
		for i := range found {
			l.noteInput(l.poller.Event(i))
		}
		l.serveFound()
		l.turn.handled(len(l.taken) + found)
		clear(l.taken)
	}
	_ = l.poller.Close()
	l.io.batch.Close()
}

// poll returns how many sockets have input. It waits for some unless the loop has just had other work.
func (l *eventLoop) poll() int {
	if len(l.taken) > 0 {
		return l.poller.Poll(false)
	}
	return l.nap.wait(poller.Sleep, l.poller.Poll)
}

// takeEvents takes what was posted. It is false when nothing can be posted any more.
func (l *eventLoop) takeEvents() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken, l.posted = l.posted, l.taken[:0]
	l.waiting.Store(len(l.taken) == 0)
	l.closed = len(l.conns) == 0 && l.server.ctx.Err() != nil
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
	case c == nil: // only to wake the loop
	case e.closed && c.busy:
		c.closed = true
	case e.closed:
		l.detach(c, nil)
	default:
		l.engineDone(c, e.err)
	}
}

// noteInput is called with what the poller found: a socket with input, or one whose client has closed its
// side.
func (l *eventLoop) noteInput(number int32, ended bool) {
	l.mu.Lock()
	c := l.conns[number]
	l.mu.Unlock()
	if c == nil { // just detached
		return
	}
	c.readable, c.ended = c.busy, c.ended || ended
	if !c.busy {
		l.found = append(l.found, c)
	}
}

// serveFound serves the connections that have input.
func (l *eventLoop) serveFound() {
	for conns := range slices.Chunk(l.found, poller.BatchMax) {
		l.serve(conns, l.turn.mixed)
		l.sendReplies()
	}
	clear(l.found)
	l.found = l.found[:0]
}

// serve reads what clients have sent, and begins to execute it. With hold, it leaves reads to answerHeld.
func (l *eventLoop) serve(conns []*attachedConn, hold bool) {
	for i, r := range l.io.read(conns) {
		c, input := conns[i], r.Bytes[:r.Done]
		if r.Blocked {
			continue
		}
		if r.Done == 0 || r.Done == len(r.Bytes) {
			l.detach(c, input)
			continue
		}
		c.input = bytes.Clone(input) // the engine may keep it
		if !c.session.prepareQuick(c) {
			l.detach(c, c.input)
			continue
		}
		if l.nap.received(c.write); hold && !c.write {
			c.busy, l.turn.read, l.held = true, true, append(l.held, c)
		} else {
			c.execute()
		}
	}
}

// execute has the engine begin or continue the request, and makes the reply if that was all.
func (c *attachedConn) execute() {
	s, engine, progress := c.session, c.session.server.engine, command.MustWait
	if c.write {
		progress = engine.BeginWrite(s.request, c.done)
	} else {
		progress = engine.TryRead(s.request, c.passed, c.done)
	}
	switch progress {
	case command.Later:
		c.busy = true
		c.loop.turn.wrote = c.loop.turn.wrote || c.write
	case command.Done:
		c.loop.turn.read = true
		c.answer(nil)
	default:
		c.leaveToGoroutine()
	}
}

// leaveToGoroutine detaches a session whose request would have to wait. Its goroutine executes the request
// from the start.
func (c *attachedConn) leaveToGoroutine() {
	c.session.forgetRequest()
	c.session.streak = -attachPenalty
	c.loop.detach(c, c.input)
}

// engineDone continues with a request that the engine gives back.
func (l *eventLoop) engineDone(c *attachedConn, err error) {
	switch {
	case c.write:
		l.nap.replied()
		c.answer(err)
	case err != nil:
		c.leaveToGoroutine()
	default:
		c.passed = true
		c.execute()
	}
}

// answerHeld executes the reads that serve has held.
func (l *eventLoop) answerHeld() {
	for _, c := range l.held {
		c.execute()
	}
	clear(l.held)
	l.held = l.held[:0]
}

// answer makes the reply, for sendReplies.
func (c *attachedConn) answer(err error) {
	switch s, l := c.session, c.loop; {
	case err == nil && replyBytes(s.request.Replies) > loopReplyMax:
		c.replyOwed = true
		l.detach(c, nil)
	case s.answerQuick(err):
		c.busy, l.answered = true, append(l.answered, c)
	default:
		l.detach(c, c.input) // the users have changed: the calls have to be checked again
	}
}

// sendReplies sends the replies that were made. Serving what their clients have sent meanwhile may add to them.
func (l *eventLoop) sendReplies() {
	for sent := 0; sent < len(l.answered); {
		conns := l.answered[sent:min(sent+poller.BatchMax, len(l.answered))]
		l.io.write(conns)
		for _, c := range conns {
			c.replied()
		}
		sent += len(conns)
	}
	clear(l.answered)
	l.answered = l.answered[:0]
}

// replied ends a request whose reply was sent, and serves what has arrived since it began.
func (c *attachedConn) replied() {
	s := c.session
	s.releaseWorkspace()
	c.input, c.passed, c.busy = nil, false, false
	c.served++
	s.conn.EndExecuting()
	switch {
	case c.closed || s.conn.Ending():
		c.loop.detach(c, nil)
	case c.readable || c.ended: // the end of the stream is still to be read, behind the data
		c.readable = false
		c.loop.serve([]*attachedConn{c}, false)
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
	_ = l.poller.Remove(conn.Socket()) // fails when it is closed
	conn.Unread(rest)
	c.input, c.busy, c.passed, c.readable, c.ended, c.closed = nil, false, false, false, false, false
	c.detached <- struct{}{}
}

// attach is false if the loop can't serve the connection.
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
	l.mu.Unlock()
	err := l.poller.Add(c.session.conn.Socket(), c.number)
	if err == nil {
		return true
	}
	l.mu.Lock()
	delete(l.conns, c.number)
	l.mu.Unlock()
	return false
}

// serveByLoop attaches the session to an event loop if that pays. It returns when there is input for the
// session's goroutine, which the connection hands on then.
func (s *session) serveByLoop() {
	if s.streak < s.server.attachAfter || !s.fitsLoop() {
		return
	}
	c := s.attachedConn.Load()
	if c == nil {
		c = &attachedConn{session: s, loop: s.server.nextLoop(), detached: make(chan struct{}, 1)}
		c.done = func(err error) { c.loop.post(loopEvent{conn: c, err: err}) }
		s.attachedConn.Store(c)
	}
	s.streak, c.served = 0, 0
	if c.loop.attach(c) {
		<-c.detached
	}
	if c.served >= attachAfterDefault { // what the loop could not do is rare with this client, as a large value among small ones
		s.streak = s.server.attachAfter - 1
	}
	if c.replyOwed {
		c.replyOwed = false
		defer s.survivePanic()
		if s.answerQuick(nil) {
			s.flush()
			s.releaseWorkspace()
		}
	}
}

// replyBytes is roughly the size of replies. One that is made while it is written counts as too long for a loop, since the
// client may take it slowly.
func replyBytes(replies []resp.Reply) (size int) {
	for i := range replies {
		size += len(replies[i].Bytes) + replyBytes(replies[i].Elems)
		if replies[i].Stream != nil {
			size += loopReplyMax + 1
		}
	}
	return size
}

// connectionClosed has the event loop detach the session.
func (s *session) connectionClosed() {
	if c := s.attachedConn.Load(); c != nil {
		c.loop.post(loopEvent{conn: c, closed: true})
	}
}

// fitsLoop is false while the session has state that asks for a goroutine of its own.
func (s *session) fitsLoop() bool {
	c := s.conn
	return len(s.server.loops) > 0 && c.Socket() != nil && !c.IsTLS() && !c.Unauthenticated && !s.joinOnly &&
		!s.multi.open && s.multi.watched == nil && !s.subscriber.Active() && s.tracker == nil && !s.monitoring.Load() &&
		s.replies == repliesOn && !s.skip
}

// prepareQuick makes the engine's request of a client's input. It is false if that has anything but whole
// quick calls.
func (s *session) prepareQuick(c *attachedConn) (ok bool) {
	defer func() {
		if recover() != nil { // the session's goroutine meets it again, and reports it: see survivePanic
			s.workspace, ok = &workspace{request: &fsm.Request{}}, false
		}
	}()
	if !s.conn.BeginExecuting() {
		return false
	}
	s.workspace = workspaces.Get().(*workspace)
	if s.parse(c.input) && !s.conn.IsWriting() && !s.server.queues.MustYield(uint64(s.id)) {
		s.beginPipeline(s.commands)
		first, _ := s.admit(s.commands[0].Args)
		if first != nil && first.quick && !s.held(first) && !s.leaving && !s.killed.Load() &&
			s.makeRequest(first, s.commands) == len(s.commands) && !slices.ContainsFunc(s.ran, isSlow) {
			s.describeClient(s.request)
			c.write = slices.ContainsFunc(s.ran, isWrite)
			return true
		}
	}
	s.forgetRequest()
	return false
}

func isSlow(c ranCall) bool  { return !c.route.quick }
func isWrite(c ranCall) bool { return c.route.write }

// parse splits input into commands. It is false, with the input unchanged, if that has anything but whole
// requests in the usual form.
func (s *session) parse(input []byte) bool {
	words := make([][]byte, 0, min(bytes.Count(input, []byte("$")), len(input)/8+1)) // is enough for most
	for len(input) > 0 {
		size := connection.UsualRequest(input)
		if input[0] != '*' || size == 0 {
			return false
		}
		_, args, _, _, err := redcon.ReadNextCommand(input[:size], words[len(words):])
		if err != nil || len(args) == 0 {
			return false
		}
		if len(words)+len(args) <= cap(words) {
			words = words[:len(words)+len(args)]
		}
		s.commands = append(s.commands, redcon.Command{Raw: input[:size], Args: args[:len(args):len(args)]})
		input = input[size:]
	}
	return true
}

// forgetRequest drops a request that was not executed.
func (s *session) forgetRequest() {
	s.resetRequest(s.request, nil)
	clear(s.ran)
	s.ran, s.scripts = s.ran[:0], nil
	s.releaseWorkspace()
}

// answerQuick makes the replies of a request that the engine has executed or failed. It is false when the
// request has to be made again, since users were changed.
func (s *session) answerQuick(err error) bool {
	if !s.writeReplies(s.finishRequest(s.request, err)) {
		s.forgetRequest()
		return false
	}
	s.account()
	return true
}
