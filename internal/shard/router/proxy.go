package router

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Stream is a connection from Visit that shares a socket with others: see trunk.Stream.
type Stream interface {
	Readable() bool
	Notify(f func())
	Peek(dst []byte, n int) []byte
	Discard(n int)
	SetSynchronous(on bool)
	CloseWrite() error
	// IsCurrent is false once new connections take another trunk, or go to another node of the shard.
	IsCurrent() bool
	// IsStranded reports whether, in addition, the node knows no leader.
	IsStranded() bool
}

// proxy is a connection to a session on another shard.
//
// Normally the client's goroutine reads from it. When pushes must be handled in the meantime, watch starts a goroutine
// that owns the input until a reply begins, and then hands it back through replying.
type proxy struct {
	stream     Stream // the stream underlying conn; nil at cluster version 3
	shard      shard.ID
	id         int64 // the remote session's ID
	conn       *peer.Conn
	ctx        context.Context // done when the connection is closed
	close      context.CancelFunc
	invalidate func(from shard.ID, keys []string)
	hints      map[uint16]shard.ID      // the current client's hints, or nil
	onTrace    func(call, trace string) // likewise

	owed    atomic.Int64                // replies that have not been read completely
	tracks  atomic.Bool                 // the client relies on invalidations from this proxy
	muted   atomic.Bool                 // the client has turned tracking off since the proxy was last used
	hungUp  atomic.Bool                 // see Client.HangUp
	ended   atomic.Bool                 // the stream is half-closed
	sending atomic.Bool                 // send is running
	stopped atomic.Bool                 // the proxy has sent Farewell
	waiting atomic.Pointer[waitingCall] // a WaitingNotice that the client has yet to see
	offered atomic.Bool                 // likewise, an OfferNotice
	// wake is called after these notices, when a reply begins, and when the connection closes.
	wake     atomic.Pointer[func()]
	replying chan struct{} // passes the input to the client's goroutine

	watched bool // the watch goroutine owns the input
	private bool // see makePrivate
}

// waitingCall holds the arguments of WaitingNotice.
type waitingCall struct {
	args     [][]byte
	sawEmpty bool
}

// dialer opens proxies for one user. Any goroutine may use a copy of it.
type dialer struct {
	life    context.Context // bounds the lifetime of the proxies
	visit   Visit
	timeout time.Duration
}

// open returns a new proxy, or nil. ctx bounds only the opening.
func (d dialer) open(ctx context.Context, at shard.ID) *proxy {
	opening, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	conn, id, err := d.visit(opening, at)
	if err != nil {
		return nil
	}
	p := &proxy{
		shard:    at,
		id:       id,
		conn:     peer.New(conn, peer.ValueMax),
		replying: make(chan struct{}, 1),
	}
	p.stream, _ = conn.(Stream)
	p.ctx, p.close = context.WithCancel(d.life)
	context.AfterFunc(p.ctx, func() {
		_ = conn.Close()
		p.wakeClient()
		if p.tracks.Load() {
			p.invalidate(p.shard, nil)
		}
	})
	return p
}

func (p *proxy) closed() bool { return p.ctx.Err() != nil }

func (p *proxy) wakeClient() {
	if wake := p.wake.Load(); wake != nil {
		(*wake)()
	}
}

// isReady reports whether the proxy can accept calls. Unsolicited input on a pooled proxy means that its session has
// ended.
func (p *proxy) isReady() bool {
	return !p.closed() && !p.hungUp.Load() && p.owed.Load() == 0 &&
		(p.private || p.conn.Buffered() == 0 && !p.stream.Readable())
}

func (p *proxy) isCurrent() bool { return p.stream == nil || p.stream.IsCurrent() }

// makePrivate keeps the proxy out of the Pool and watches it between replies. That delivers invalidations, and detects
// the loss of a connection that is not on a trunk.
func (p *proxy) makePrivate(invalidate func(from shard.ID, keys []string)) {
	if !p.private {
		p.private = true
		p.invalidate = invalidate
		p.watch()
	}
}

// watch handles pushes in the background until a reply begins.
func (p *proxy) watch() {
	if p.watched {
		return
	}
	p.watched = true
	// An invalidation must reach its client before the write that has caused it is acknowledged to another client.
	synchronous := p.private && p.stream != nil
	if synchronous {
		p.stream.SetSynchronous(true)
	}
	go func() {
		err := p.readPushes()
		if synchronous {
			p.stream.SetSynchronous(false)
		}
		if err != nil || p.owed.Load() == 0 {
			p.close()
			return
		}
		p.replying <- struct{}{}
		p.wakeClient()
	}()
}

// readPushes handles pushes until a reply begins.
func (p *proxy) readPushes() error {
	for {
		if mark, err := p.conn.Peek(); err != nil || mark != '>' {
			return err
		}
		push, err := p.conn.Read()
		if err != nil {
			return err
		}
		if len(push.Elems) != 2 {
			return resp.ErrMalformed
		}
		p.handlePush(string(push.Elems[0].Bytes), push.Elems[1].Elems)
	}
}

func (p *proxy) handlePush(kind string, words []resp.Reply) {
	switch kind {
	case farewellWord:
		p.stopped.Store(true)
		p.close()
	case waitingWord, idleWord:
		args := make([][]byte, len(words))
		for i := range words {
			args[i] = words[i].Bytes
		}
		p.waiting.Store(&waitingCall{args: args, sawEmpty: kind == idleWord})
		p.wakeClient()
	case traceWord:
		if len(words) == 2 && p.onTrace != nil {
			p.onTrace(string(words[0].Bytes), string(words[1].Bytes))
		}
	case offerWord:
		p.offered.Store(true)
		p.wakeClient()
	default:
		var keys []string
		for i := range words {
			keys = append(keys, string(words[i].Bytes))
		}
		if p.invalidate != nil && !p.muted.Load() {
			p.invalidate(p.shard, keys)
		}
	}
}

// send sends a preamble of encoded calls that get no reply, followed by calls that get one each. Errors surface when
// the replies are read, so that a pending Farewell is seen first.
func (p *proxy) send(preamble []byte, calls ...[][]byte) {
	p.sending.Store(true)
	defer p.sending.Store(false)
	p.owed.Add(int64(len(calls)))
	_ = p.conn.SendAfter(preamble, calls...)
}

// hangUp half-closes a proxy that owes replies. It does not while calls are being sent, which would cut off writes.
func (p *proxy) hangUp() {
	if p.stream == nil || p.owed.Load() == 0 {
		return
	}
	p.hungUp.Store(true) // first, so that no further calls are sent after the check below
	if p.owed.Load() > 0 && !p.sending.Load() && !p.ended.Swap(true) {
		_ = p.stream.CloseWrite()
	}
}

// unwatch ends WATCH immediately, because other clients may be queued behind it. p may be nil.
func (p *proxy) unwatch() {
	if p != nil {
		p.send(resp.AppendCommand(nil, Command, []byte(VerbUnwatch)))
	}
}

// hasReply reports whether watch has ended.
func (p *proxy) hasReply() bool { return len(p.replying) > 0 || p.closed() }

// awaitReply waits until the next reply begins. It returns false if the connection is lost.
func (p *proxy) awaitReply() bool {
	if p.watched {
		select {
		case <-p.replying:
			p.watched = false
		case <-p.ctx.Done():
			return false
		}
	}
	if p.closed() || p.readPushes() != nil {
		p.close()
		return false
	}
	return true
}

// noReply returns the error for a call whose reply has not begun when the connection ends.
func (p *proxy) noReply() resp.Reply {
	if p.stopped.Load() {
		return errStopped
	}
	return errLost
}

// endReply notes that a reply has been read completely.
func (p *proxy) endReply() {
	if p.owed.Add(-1) == 0 && p.private {
		p.watch()
	}
}

// read returns the next reply: an error, command.Moved, errLost, or a reply of kind Encoded. A long reply has a Stream,
// which has to be consumed or closed before the proxy is used again.
func (p *proxy) read() resp.Reply {
	if !p.awaitReply() {
		return p.noReply()
	}
	f := resp.NewFrame()
	part, err := p.conn.ReadPart(&f)
	switch {
	case err != nil:
		p.close()
		return errLost
	case !f.Done():
		return p.readInParts(part, f)
	}
	p.endReply()
	return p.decodeFailure(part)
}

// decodeFailure returns the error that an encoded reply stands for, or else a reply of kind Encoded.
func (p *proxy) decodeFailure(encoded []byte) resp.Reply {
	switch encoded[0] {
	case '-':
		return Decode(resp.NewEncoded(encoded))
	case movedMark:
		var slot uint16
		var owner shard.ID
		_, _ = fmt.Sscan(string(encoded[1:]), &slot, &owner) // MovedReply has written them
		if p.hints != nil {
			p.hints[slot] = owner
		}
		return command.Moved(slot)
	}
	return resp.NewEncoded(encoded)
}

// readShort returns the value of a reply that is known to be short, such as a number.
func (p *proxy) readShort() resp.Reply {
	reply := p.read()
	if reply.Stream != nil {
		p.close()
		return errLost
	}
	return Decode(reply)
}

// readInParts returns a reply that streams from the proxy to the client. first is the part already read, if any.
func (p *proxy) readInParts(first []byte, rest resp.Frame) resp.Reply {
	next := func() (_ []resp.Reply, err error) {
		part := first
		first = nil
		if part == nil {
			if rest.Done() {
				return nil, nil
			}
			if part, err = p.conn.ReadPart(&rest); err != nil {
				p.close()
				rest = resp.Frame{}
				return nil, fmt.Errorf("reply of another shard: %w", err)
			}
			if rest.Done() {
				p.endReply()
			}
		}
		return []resp.Reply{resp.NewEncoded(part)}, nil
	}
	s := &resp.Stream{Kind: resp.Encoded, Next: next, Deferred: first == nil}
	s.Close = func() { _ = s.EachPart(func([]resp.Reply) error { return nil }) }
	return resp.NewStream(s)
}

// readArray is like read, but returns an array reply as its elements. keep is called to buffer each element. If keep is
// nil, elements beyond the first resp.PartBytes are streamed, and must be consumed or closed in order.
func (p *proxy) readArray(keep func(resp.Reply) resp.Reply) (elems []resp.Reply, other resp.Reply) {
	if !p.awaitReply() {
		return nil, p.noReply()
	}
	if mark, _ := p.conn.Peek(); mark != '*' {
		return nil, p.readShort()
	}
	n, err := p.conn.ReadArrayLen()
	if err != nil {
		p.close()
		return nil, errLost
	}
	p.owed.Add(max(n, 0))
	p.endReply()
	if n < 0 {
		return nil, resp.NilArray
	}
	elems = make([]resp.Reply, n)
	for i, size := 0, 0; i < len(elems); i++ {
		if keep == nil && size >= resp.PartBytes {
			elems[i] = p.readInParts(nil, resp.NewFrame())
			continue
		}
		elems[i] = p.read()
		if keep != nil {
			elems[i] = keep(elems[i])
		}
		if p.closed() && elems[i].IsError() {
			return nil, errLost
		}
		size += len(elems[i].Bytes)
		if elems[i].Stream != nil {
			size = resp.PartBytes
		}
	}
	return elems, resp.Reply{}
}
