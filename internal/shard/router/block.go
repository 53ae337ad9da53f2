package router

import (
	"context"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

const (
	// offerAgeMax is the maximum age of an acceptable offer. An older one may have arrived during a process stall,
	// after which the other node has closed the trunk. Accepting it would make the call UNCERTAIN.
	offerAgeMax = 2 * time.Second
	// timeoutSlack is how long past its deadline a call waits for the proxy before timing out on its own.
	timeoutSlack = 250 * time.Millisecond
	// checkInterval is how often a blocked call checks whether its proxy is stranded or its shard has recovered.
	checkInterval = time.Second
)

// Sleeper parks a client's goroutine while it waits for a proxy.
type Sleeper interface {
	// Sleep blocks until the given time or until Wake is called, including any Wake since the last Sleep returned. It
	// returns false if the client has disconnected. Invalidations are delivered meanwhile, unless replyDue requires
	// them to follow a reply.
	Sleep(until time.Time, replyDue bool) bool
	// Wake may be called by any goroutine.
	Wake()
	// ShowBlocked makes the client count as blocked until end is called. unblock ends the wait with a reply, as CLIENT
	// UNBLOCK does.
	ShowBlocked(unblock func(resp.Reply) bool) (end func())
}

// wait is the state of a routed blocking call. It is the router's half of the offer protocol described in package
// blocking. Once the call has started to wait, it survives the loss of a proxy. A pop in flight is recovered.
type wait struct {
	client    *Client
	sleeper   Sleeper
	abandoned func() bool // see Host
	node      uint64      // see Begin.Router
	call      Call
	deadline  time.Time // the zero time is none
	retry     backoff

	busy     bool
	waited   bool
	sawEmpty bool      // the keys have been empty at some point, so the call may time out
	inFlight bool      // the proxy may take an element
	sent     time.Time // when we last sent anything, which bounds the age of an offer

	hide      func()                     // nil unless the client shows as blocked
	unblocked atomic.Pointer[resp.Reply] // ends the call as soon as it is not in flight
}

// Block executes a call that may wait for keys until deadline, or indefinitely if that is zero. If the slot moves, the
// wait continues on its new owner. here executes the call on the local shard, and returns the arguments with which to
// resume it, or nil if it did not wait. busy lets the first attempt pop without an offer.
func (c *Client) Block(
	call Call, deadline time.Time, busy bool, s Sleeper, here func(args [][]byte) (resp.Reply, [][]byte),
) resp.Reply {
	if scope, _ := c.scope(call); scope != BySlot {
		return command.ErrCrossSlot
	}
	w := &wait{
		client:    c,
		sleeper:   s,
		abandoned: c.host.Abandoned,
		node:      c.pool.node,
		call:      call,
		deadline:  deadline,
		retry:     newBackoff(),
		busy:      busy,
	}
	defer w.hideBlocked()
	return c.follow(&w.retry, call.place, func() resp.Reply { return w.runHere(here) }, w.runAt)
}

func (w *wait) runHere(here func(args [][]byte) (resp.Reply, [][]byte)) resp.Reply {
	w.hideBlocked()
	if reply := w.unblocked.Load(); reply != nil {
		return *reply
	}
	reply, args := here(w.call.Args)
	if args != nil {
		w.call.Args = args
		w.waited = true
		w.retry = newBackoff()
	}
	return reply
}

// runAt continues the call at one node of another shard.
func (w *wait) runAt(to shard.ID) resp.Reply {
	if reply, over := w.isOver(); over {
		return reply
	}
	p, reply := w.client.proxyAt(to)
	if p != nil {
		reply = w.runThrough(p)
	}
	if reply.Cause == resp.CauseReplyLost && w.retry.retries == 0 { // detecting a frozen node has used up seconds
		w.retry.begun = time.Now()
	}
	if !w.waited || w.isOverdue() && !w.sawEmpty {
		return reply
	}
	until := time.Now()
	if reply.Cause.IsTransient() { // retry slowly: thousands of workers may be waiting out an outage
		until = w.nextCheck()
		reply = errLost
	}
	if mustRetry(&reply) {
		w.retry.begun = time.Now() // --request-timeout does not limit a wait
		w.showBlocked()
		w.sleeper.Sleep(until, false) // also lets invalidations pass
	}
	return reply
}

func (w *wait) runThrough(p *proxy) resp.Reply {
	c := w.client
	begin := Begin{DB: w.call.DB}
	if !w.deadline.IsZero() {
		begin.Wait = max(time.Until(w.deadline), 1)
	}
	offers := c.hasVersion(p.shard, gate.Offers) && p.stream != nil // the proxy may predate the upgrade
	busy := w.busy && !w.waited
	if offers {
		begin.Router = w.node
	}
	if offers && busy {
		begin.Mode = Busy
	}
	w.inFlight = w.call.writes() && (busy || !offers)
	w.sent = time.Now()
	p.waiting.Store(nil)
	ids := c.identify(p.shard, w.call)
	c.send(p, begin, ids.wrap(0, w.call.Args))
	if offers {
		if reply, ended := w.awaitOffers(p); ended {
			p.close()
			c.pool.release(ids)
			return reply
		}
	} else {
		w.hideBlocked()
		if !c.sleep(p, w.sleeper) {
			return resp.Reply{} // an error would count in the statistics, though nobody gets it
		}
		w.takeNotice(p)
	}
	var reply resp.Reply
	if w.inFlight {
		reply = c.receive(p, w.call, ids)
	} else {
		reply = p.read()
		c.pool.release(ids)
	}
	// With no pop in flight, UNCERTAIN only concerns the call's place in the queue, so it is safe to retry.
	if reply.Cause == resp.CauseClosing || reply.Cause == resp.CauseUncertain && !w.inFlight {
		p.close()
		return errLost
	}
	return reply
}

// awaitOffers answers a proxy's offers until its reply begins. If ended is true, the caller must close the proxy.
func (w *wait) awaitOffers(p *proxy) (_ resp.Reply, ended bool) {
	defer p.watchFor(w.sleeper)()
	for {
		// Read these before takeNotice, so that a notice sent ahead of the reply or offer is never processed after it.
		replied, offered := p.hasReply(), p.offered.Swap(false)
		if w.takeNotice(p) {
			w.inFlight = false
			w.showBlocked()
		}
		switch reply, over := w.isOver(); {
		case replied:
			return resp.Reply{}, false
		case w.inFlight:
		case over:
			return reply, true
		case p.stream.IsStranded():
			return errLost, true
		case offered && w.abandoned():
			return resp.Reply{}, true
		case offered:
			w.answerOffer(p)
		}
		if !w.sleeper.Sleep(w.nextCheck(), w.inFlight) {
			return resp.Reply{}, true
		}
	}
}

func (w *wait) nextCheck() time.Time {
	next := time.Now().Add(checkInterval)
	if end := w.deadline.Add(timeoutSlack); end.After(time.Now()) && end.Before(next) {
		return end
	}
	return next
}

func (w *wait) answerOffer(p *proxy) {
	answer := repeatOffer
	if time.Since(w.sent) < offerAgeMax {
		answer = AcceptOffer
		w.inFlight = true
	}
	w.sent = time.Now()
	p.send([]byte{answer})
}

// takeNotice reports whether the proxy has sent another WaitingNotice.
func (w *wait) takeNotice(p *proxy) bool {
	notice := p.waiting.Swap(nil)
	if notice != nil {
		w.call.Args = notice.args
		w.waited = true
		w.retry.retries = 0
		w.sawEmpty = w.sawEmpty || notice.sawEmpty
	}
	return notice != nil
}

func (w *wait) isOverdue() bool {
	return !w.deadline.IsZero() && time.Since(w.deadline) >= timeoutSlack
}

// isOver reports whether the call was unblocked or has timed out, and returns the reply to use if no pop is in flight.
func (w *wait) isOver() (_ resp.Reply, over bool) {
	if reply := w.unblocked.Load(); reply != nil {
		return *reply, true
	}
	return resp.NilArray, w.sawEmpty && w.isOverdue()
}

func (w *wait) showBlocked() {
	if w.hide == nil {
		w.hide = w.sleeper.ShowBlocked(func(reply resp.Reply) bool {
			defer w.sleeper.Wake()
			return w.unblocked.CompareAndSwap(nil, &reply)
		})
	}
}

func (w *wait) hideBlocked() {
	if w.hide != nil {
		w.hide()
		w.hide = nil
	}
}

// watchFor makes the proxy's notices and reply wake s, until end is called.
func (p *proxy) watchFor(s Sleeper) (end func()) {
	wake := s.Wake
	p.wake.Store(&wake)
	p.watch()
	return func() { p.wake.Store(nil) }
}

// sleep waits for the reply to a call that only the proxy can end: WAIT, or a blocking call on a shard without
// gate.Offers. If the client disconnects first, it closes the proxy and returns false.
func (c *Client) sleep(p *proxy, s Sleeper) bool {
	defer p.watchFor(s)()
	// Keep the proxy out of the pool after an unblock attempt, which could otherwise hit the next client's call.
	var unblocked, ended atomic.Bool
	defer func() {
		ended.Store(true)
		if unblocked.Load() && !p.closed() {
			p.makePrivate(c.host.Invalidate)
		}
	}()
	var end func()
	for !p.hasReply() {
		if d := c.dialer; end == nil && p.waiting.Load() != nil {
			end = s.ShowBlocked(func(reply resp.Reply) bool {
				unblocked.Store(true)
				return !ended.Load() && d.unblock(c.ctx, p.shard, p.id, reply.IsError())
			})
			defer end()
		}
		if !s.Sleep(time.Time{}, false) {
			p.close()
			return false
		}
	}
	return true
}

// unblock ends a proxy's blocking call. Only the remote shard knows whether the call is already being served, and a
// blocked proxy reads no commands, so the request goes through a second proxy. Any goroutine may call it.
func (d dialer) unblock(ctx context.Context, at shard.ID, id int64, fail bool) bool {
	p := d.open(ctx, at)
	if p == nil {
		return false
	}
	defer p.close()
	reason := "TIMEOUT"
	if fail {
		reason = "ERROR"
	}
	p.send(nil, control(VerbUnblock, resp.Decimal(id), []byte(reason)))
	return p.readShort().Int == 1
}

// Wait executes WAIT or WAITAOF on the local shard, by calling here, and on every shard that the client has written to.
// It returns the lowest counts. The wait restarts if another shard's node stops or fails.
func (c *Client) Wait(call Call, s Sleeper, here func() resp.Reply) resp.Reply {
	reply := c.waitOnce(call, s, here)
	for retry := newBackoff(); c.again(&retry, 0, &reply); {
		reply = c.waitOnce(call, s, here)
	}
	return reply
}

func (c *Client) waitOnce(call Call, s Sleeper, here func() resp.Reply) resp.Reply {
	proxies := map[shard.ID]*proxy{}
	for id := range c.written {
		if c.view().Map.Shard(id) == nil {
			delete(c.written, id)
			continue
		}
		for retry := newBackoff(); proxies[id] == nil; {
			var refusal resp.Reply
			proxies[id], refusal = c.proxyAt(id)
			if proxies[id] == nil && !c.again(&retry, id, &refusal) {
				return refusal
			}
		}
	}
	for _, p := range proxies {
		p.waiting.Store(&waitingCall{})
		c.send(p, Begin{DB: call.DB}, call.Args)
	}
	least := here()
	for _, p := range proxies {
		if least.IsError() || !c.sleep(p, s) {
			p.close()
		} else {
			least = lower(least, p.readShort())
		}
		p.waiting.Store(nil)
	}
	return least
}

func lower(a, b resp.Reply) resp.Reply {
	if b.IsError() {
		return b
	}
	a.Int = min(a.Int, b.Int)
	for i := range min(len(a.Elems), len(b.Elems)) {
		a.Elems[i] = lower(a.Elems[i], b.Elems[i])
	}
	return a
}
