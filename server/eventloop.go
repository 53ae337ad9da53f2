package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/poller"
	"redoubt/server/internal/socket/connection"
)

const (
	// loopReadMax bounds the bytes that a loop reads from a socket at once: see loopIO.read. The goroutine of the
	// session handles longer input.
	loopReadMax = 32 << 10
)

// An eventLoop serves many connections from one goroutine.
//
// # Problem
//
// With a goroutine per connection, every request pays for several goroutine switches and for a read that finds the
// socket empty. For short commands such as GET and SET, that is a large part of the CPU time. An event loop avoids
// both, and batches socket I/O across connections. But many commands must block, so the loop is only a fast path: every
// session keeps its goroutine, and falls back to it for anything but quick calls (commands.Entry.Quick).
//
// # Invariants
//
//   - A session has one owner at a time. While it is attached, its goroutine is parked in loopPool.serve, inside
//     connection.Conn.Read, and all its state belongs to the loop.
//   - The loop waits only in the poller, never for a commit, for memory or for a slow client.
//   - A connection has at most one request in flight, which keeps replies in order.
//   - Input is returned to the goroutine only if it has had no effect, so no write is executed twice.
//   - Admission, replies and statistics use the same code as the goroutine does: see loopRequest.
//
// # Steps
//
//  1. After attachAfterDefault consecutive quick pipelines, the session attaches itself instead of waiting for input.
//  2. The loop polls, and reads the ready sockets in batches.
//  3. loopRequest.prepare parses and admits a connection's input, which must form a single request of quick calls.
//  4. loopRequest.begin submits the request. A read may complete immediately. Otherwise the connection is marked busy,
//     and the engine posts a loopEvent once the write is applied or the read barrier has passed.
//  5. attachedConn.answer encodes the replies, and sendReplies writes them in batches. Whatever a socket does not
//     accept is left in the connection's output queue.
//  6. attachedConn.replied serves any input that arrived while the connection was busy.
//
// # Falling back
//
// If the input is incomplete, too long, rejected or not quick, or if the engine would have to block, detach pushes the
// input back and wakes the goroutine, which starts over. If the request was executed but its replies are too long, the
// goroutine writes them instead (replyOwed). A connection that is closed while busy is detached only after its request
// completes, because the engine still refers to the session's memory.
//
// # Ownership
//
// mu guards conns, last, posted and closed. Other goroutines call only attach and post. Everything else belongs to the
// goroutine in run, which returns a session by sending on attachedConn.detached.
type eventLoop struct {
	ctx    context.Context // done when the server closes
	poller poller.Poller
	io     loopIO
	turn   loopTurn

	taken    []loopEvent     // the events of this round; takeEvents swaps it with posted
	found    []*attachedConn // the connections with input in this round
	answered []*attachedConn // the connections whose replies have not been sent yet

	mu     sync.Mutex
	conns  map[int32]*attachedConn // the attached connections, by number
	last   int32                   // the last number that was assigned
	posted []loopEvent
	closed bool // the loop accepts no more sessions

	waiting atomic.Bool // the loop is blocked in the poller, so post has to wake it
}

// attachedConn is a session's connection as an event loop sees it.
type attachedConn struct {
	loopRequest
	loop     *eventLoop
	number   int32
	notify   func()        // signals input on the connection.Stream; nil for a socket
	detached chan struct{} // hands the session back to its own goroutine

	// The rest belongs to the goroutine of the loop while the session is attached.
	busy          bool // a request is in flight, or its reply is still unsent
	inputDeferred bool // more input arrived while busy was set
	ended         bool // the client has closed its side
	closed        bool // the server closed the connection while busy was set
	served        int  // requests since the session was attached
	replyOwed     bool // the session's goroutine has to write the reply
	large         bool // the last input exceeded connection.SmallBuffer
}

// loopEvent notifies a loop that a request has progressed, a connection was closed, or a connection.Stream is readable.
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
		c.proceed(c.resume(e.err), e.err)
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
	c.inputDeferred = c.busy // replied reads it once the current request has ended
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

// serveStream is like serve, but for a readable connection.Stream.
func (l *eventLoop) serveStream(c *attachedConn) {
	if input, complete := l.io.readStream(c); complete {
		l.execute(c, input)
	} else {
		l.detach(c, input)
	}
}

func (l *eventLoop) execute(c *attachedConn, input []byte) {
	if c.prepare(input) {
		c.proceed(c.begin(), nil)
	} else {
		l.detach(c, input)
	}
}

// proceed acts on the progress reported by the engine. err is the request's error if it has completed.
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
	c.drop()
	c.session.loop.streak = -attachPenalty
	c.loop.detach(c, c.input)
}

// answer builds the reply, which sendReplies sends later.
func (c *attachedConn) answer(err error) {
	l := c.loop
	switch answered := c.finishPop(err); {
	case answered && err == nil && !c.hasShortReplies():
		c.replyOwed = true
		l.detach(c, nil)
	case answered && c.finish(err) > 0:
		c.busy = true
		l.answered = append(l.answered, c)
	default: // the request has had no effect, and the session's goroutine has to check the calls again
		c.drop()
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
	s.Conn.EndExecuting()
	switch {
	case c.closed || s.Conn.Ending():
		c.loop.detach(c, nil)
	case c.notify != nil:
		s.Conn.Stream().Notify(c.notify)
	case c.inputDeferred || c.ended: // the end of the stream is still to be read, behind the data
		c.inputDeferred = false
		c.loop.serve(c)
	}
}

// detach returns a session to its goroutine, along with any unexecuted input.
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
	conn := c.session.Conn
	if c.notify == nil {
		_ = l.poller.Remove(conn.Socket()) // fails if the socket is closed
	}
	conn.In.Unread(rest)
	c.input = nil
	c.busy = false
	c.inputDeferred = false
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
	l.last++
	for l.conns[l.last] != nil { // the counter has wrapped around to a number that is still in use
		l.last++
	}
	c.number = l.last
	l.conns[c.number] = c
	stream := c.session.Conn.Stream()
	if stream != nil {
		event := loopEvent{hasInput: true, number: c.number}
		c.notify = func() { l.post(event) }
	}
	l.mu.Unlock()
	if stream != nil {
		stream.Notify(c.notify)
		return true
	}
	err := l.poller.Add(c.session.Conn.Socket(), c.number)
	if err == nil {
		return true
	}
	l.mu.Lock()
	delete(l.conns, c.number)
	l.mu.Unlock()
	return false
}

// loopIO reads and writes the sockets of an event loop, up to poller.BatchMax at a time.
type loopIO struct {
	poller  poller.Poller
	input   []byte
	reads   []poller.Op
	writes  []poller.Op
	writers []*session // of writes
}

// read returns the input of each connection, which is valid until the next read.
func (l *loopIO) read(conns []*attachedConn) []poller.Op {
	l.input = l.input[:0]
	l.reads = l.reads[:0]
	for _, c := range conns {
		l.reads = append(l.reads, poller.Op{Socket: c.session.Conn.Socket(), Bytes: l.bufferFor(c)})
	}
	l.poller.Read(l.reads)
	for i, c := range conns {
		c.noteRead(&l.reads[i])
	}
	return l.reads
}

// readStream is like read, but for a readable connection.Stream.
func (l *loopIO) readStream(c *attachedConn) (input []byte, complete bool) {
	l.input = l.input[:0]
	r := poller.Op{Bytes: l.bufferFor(c)}
	r.Done, _ = c.session.Conn.Stream().Read(r.Bytes) // the session's goroutine will get the same error
	c.noteRead(&r)
	return r.Bytes[:r.Done], isComplete(&r)
}

// bufferFor returns room for the input of a connection.
//
// Input beyond a small buffer counts towards maxmemory-clients. The loop therefore reads that much only from a client
// whose previous input was large, and only if the budget allows it.
func (l *loopIO) bufferFor(c *attachedConn) []byte {
	limit := connection.SmallBuffer
	if c.large && c.session.Conn.In.TryCharge(loopReadMax) {
		limit = loopReadMax
	}
	start := len(l.input)
	l.input = slices.Grow(l.input, limit)[:start+limit]
	return l.input[start:]
}

func (c *attachedConn) noteRead(r *poller.Op) {
	conn := c.session.Conn
	if !isComplete(r) {
		conn.In.Executed() // release the charge, for which the session's goroutine might otherwise wait
	}
	c.large = r.Done >= connection.SmallBuffer || c.large && r.Blocked
	conn.CountRead(r.Done)
}

// isComplete reports whether a read returned data without filling its buffer. After a full buffer, more may follow.
func isComplete(r *poller.Op) bool { return 0 < r.Done && r.Done < len(r.Bytes) }

// write sends or queues the replies that loopRequest.finish has written.
func (l *loopIO) write(conns []*attachedConn) {
	for _, c := range conns {
		if s := c.session; len(s.Out.Buffer) > 0 && s.Conn.Out.BeginDirect() {
			l.writes = append(l.writes, poller.Op{Socket: s.Conn.Socket(), Bytes: s.Out.Buffer})
			l.writers = append(l.writers, s)
		} else {
			kept, _ := s.Conn.Out.Queue(s.Out.Buffer)
			s.Out.Sent(kept)
		}
	}
	l.poller.Write(l.writes)
	for i, s := range l.writers {
		s.Out.Sent(s.Conn.Out.EndDirect(s.Out.Buffer, l.writes[i].Done))
	}
	clear(l.writes)
	clear(l.writers)
	l.writes = l.writes[:0]
	l.writers = l.writers[:0]
}

const (
	// loopEventsMax is the number of events that a busy loop handles before it considers yielding. Handling them takes
	// about a millisecond.
	loopEventsMax = 64
	// loopTurnMax caps the time slice that a loop claims after other goroutines ran for a long time.
	loopTurnMax = 50 * time.Millisecond
)

// loopTurn decides when a busy event loop yields the CPU.
//
// Go polls the network only when no goroutine is runnable. On a single CPU, a loop that always finds input would
// therefore starve all other connections, including those between nodes. The loop yields after loopEventsMax events,
// but not before it has run for as long as the other goroutines did, so that a compaction cannot starve the loop in
// turn.
type loopTurn struct {
	yield func()
	// loops is the number of event loops. They divide their share of the time among themselves; otherwise each loop
	// would lengthen the turns of the others.
	loops int

	begun             time.Time // the start of the current turn
	events            int       // handled since the last check
	lastYieldDuration time.Duration
	// minTurn is the shorter of the last two yields, so that a single slow sync does not lengthen the next turn.
	minTurn time.Duration
}

// handled is called after each round of the loop, and yields if the turn is over.
func (t *loopTurn) handled(events int) {
	t.events += events
	if t.events < loopEventsMax {
		return
	}
	t.events = 0
	if end := time.Now(); end.Sub(t.begun) >= t.minTurn/time.Duration(t.loops) {
		t.yield()
		t.begun = time.Now()
		duration := t.begun.Sub(end)
		t.minTurn = min(duration, t.lastYieldDuration, loopTurnMax)
		t.lastYieldDuration = duration
	}
}
