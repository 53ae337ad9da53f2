package router

import (
	"sync"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// A pipeline runs as a sequence of stretches. A stretch contains either only calls on spread keys, or calls for a
// single shard, so a call on home keys stays ordered relative to all others. The part of a stretch that goes to one
// shard is a leg. All legs are sent concurrently, and replies are read in pipeline order.

const (
	// Bounds of a stretch. A single call may be larger.
	stretchCallsMax = 4096
	stretchBytesMax = 1 << 20
	// keptSteps bounds the memory of a pipeline that is reused.
	keptSteps = 1024
)

// ErrAfterFailure is the reply to a write while Client.RefusesWrites.
var ErrAfterFailure = resp.NewFailure(resp.CauseTryAgain,
	"CLUSTERDOWN An earlier write of the pipeline has found its shard unavailable; nothing was executed")

// RefusesWrites reports whether a write has failed since BeginPipeline because its shard was unavailable or busy, or a
// call was dropped. Later writes must then fail too, even on healthy shards, because they may depend on it as a queued
// job depends on its data.
func (c *Client) RefusesWrites() bool { return c.refusesWrites }

// BeginPipeline resets RefusesWrites. It is called once the client may have seen all earlier replies.
func (c *Client) BeginPipeline() { c.refusesWrites = false }

// NoteOutcome is called with the reply to each call, for RefusesWrites.
func (c *Client) NoteOutcome(call *Call, reply *resp.Reply) {
	c.refusesWrites = c.refusesWrites || isOutage(reply) && call.writes() || reply.Cause == resp.CauseAbandoned
}

func isOutage(reply *resp.Reply) bool {
	return reply.Cause == resp.CauseTryAgain || reply.Cause == resp.CauseClusterDown ||
		reply.Cause == resp.CauseUncertain
}

// leg is the part of a stretch that goes to one shard.
type leg struct {
	to        shard.ID
	proxy     *proxy     // nil for the node's own shard, and for one that was not reached
	lastWrite int        // the index of a step, or -1
	failure   resp.Reply // why some calls have to be attempted again
}

// pipeline holds the calls whose replies have not been emitted yet.
type pipeline struct {
	client *Client
	steps  []step
	next   int // the first step whose reply has not been emitted
	emit   func(i int, reply *resp.Reply)
	here   func(calls []Call) []resp.Reply // Host.Do or Host.DoSome

	// The current stretch consists of the unanswered steps before end.
	view *shard.View
	end  int
	legs []leg

	givenUp map[shard.ID]resp.Reply // shards on which a call has timed out
	stalled bool                    // the first call of the last stretch has to be repeated

	// Reusable scratch space.
	args    [][][]byte
	own     []int
	arrived []byte
}

var pipelines = sync.Pool{New: func() any { return new(pipeline) }}

func (c *Client) newPipeline(count int, call func(i int) Call) *pipeline {
	p := pipelines.Get().(*pipeline)
	p.client = c
	p.steps = appendSteps(p.steps, count, call)
	return p
}

func (p *pipeline) recycle() {
	if cap(p.steps) > keptSteps {
		return
	}
	clear(p.steps[p.next:])
	clear(p.legs)
	*p = pipeline{
		steps:   p.steps[:0],
		legs:    p.legs[:0],
		args:    p.args,
		own:     p.own,
		arrived: p.arrived[:0],
	}
	pipelines.Put(p)
}

// Run executes units of the scope BySlot. emit gets the replies in order. It has to consume or close a Stream of kind
// Encoded before it returns.
func (c *Client) Run(calls []Call, emit func(i int, reply *resp.Reply)) {
	c.run(calls, c.host.DoSome, emit)
}

// run is like Run, but with a function that executes calls at the node's own shard. A caller that keeps all replies
// passes Host.Do, which charges them together.
func (c *Client) run(calls []Call, here func([]Call) []resp.Reply, emit func(i int, reply *resp.Reply)) {
	p := c.newPipeline(len(calls), func(i int) Call { return calls[i] })
	p.here = here
	p.emit = emit
	p.finish()
}

// finish receives the replies to the stretch that was sent, if there is one, and executes the rest.
func (p *pipeline) finish() {
	p.receive()
	for p.next < len(p.steps) {
		retry := newBackoff()
		for first := p.next; p.next == first; {
			p.plan(true)
			p.send()
			p.receive()
			p.stalled = p.next == first
			if p.stalled {
				p.backOffOrGiveUp(&retry)
			}
		}
	}
	p.recycle()
}

// backOffOrGiveUp handles a stretch whose first call failed.
func (p *pipeline) backOffOrGiveUp(retry *backoff) {
	if s := &p.steps[p.next]; s.slot == nowhere {
		s.reply = p.client.doAlone(s)
		p.emitDue()
		return
	}
	l := &p.legs[0]
	if p.client.again(retry, l.to, &l.failure) {
		return
	}
	if p.givenUp == nil {
		p.givenUp = map[shard.ID]resp.Reply{}
	}
	p.givenUp[l.to] = l.failure
	p.steps[p.next].reply = l.failure
	p.emitDue()
}

// plan chooses the next stretch. Unless it may wait, that stretch can be empty.
func (p *pipeline) plan(mayWait bool) {
	v := p.client.view()
	p.view = v
	p.legs = p.legs[:0]
	db := p.steps[p.next].DB
	size := 0
	// alone limits the stretch to one leg, so that replies do not pile up behind a call that is being retried.
	alone := p.stalled
	for p.end = p.next; p.end < min(len(p.steps), p.next+stretchCallsMax) && size < stretchBytesMax; p.end++ {
		s := &p.steps[p.end]
		if s.answered() {
			continue
		}
		s.slot = p.client.placeOf(s, v)
		to := p.client.owner(v, s.slot)
		if p.refuse(s, to) {
			continue
		}
		if !p.client.tryOrder(s, to) {
			if !mayWait || p.end > p.next { // a fence only follows the messages of calls that have been answered
				return
			}
			p.client.host.Order(s.all(), to)
			// A move may have begun meanwhile. If it has even ended, later calls on this slot would take another leg.
			v = p.client.view()
			p.view = v
			alone = true
		}
		s.leg = p.legTo(to)
		isNew := s.leg == len(p.legs)
		alone = alone || s.slot == slots.Home || s.keepsPlace() || isNew && isDown(v, to)
		if s.DB != db || alone && (s.leg > 0 || len(p.legs) > 1) || isNew && !p.addLeg(to, mayWait) {
			return
		}
		if s.writes() {
			p.legs[s.leg].lastWrite = p.end
		}
		size += s.size()
	}
}

func isDown(v *shard.View, id shard.ID) bool {
	report := v.Report(id)
	return report != nil && !report.Up
}

// refuse answers a call if the failure of an earlier one rules it out.
func (p *pipeline) refuse(s *step, to shard.ID) bool {
	if p.givenUp == nil && !p.client.refusesWrites {
		return false
	}
	s.reply = p.givenUp[to]
	switch {
	case !s.writes():
	case s.answered():
		p.client.refusesWrites = true
	case p.client.refusesWrites:
		s.reply = ErrAfterFailure
	}
	return s.answered()
}

// legTo returns the index of the leg to a shard, or len(p.legs) if there is none yet.
func (p *pipeline) legTo(id shard.ID) (i int) {
	for i < len(p.legs) && p.legs[i].to != id {
		i++
	}
	return i
}

// addLeg adds a leg, and reports whether calls can be sent on it.
func (p *pipeline) addLeg(to shard.ID, mayWait bool) bool {
	p.legs = append(p.legs, leg{to: to, lastWrite: -1})
	l := &p.legs[len(p.legs)-1]
	switch {
	case to == 0:
		l.failure = errUnserved
	case to == p.view.Self:
	case mayWait:
		l.proxy, l.failure = p.client.proxyAt(to)
	default:
		l.proxy, l.failure = p.client.idleProxyAt(to)
	}
	return !l.failure.IsError()
}

// nextOn returns the first unanswered step of a leg from start on, or p.end.
func (p *pipeline) nextOn(leg, start int) int {
	for start < p.end && (p.steps[start].leg != leg || p.steps[start].answered()) {
		start++
	}
	return start
}

// send sends the legs to other shards.
func (p *pipeline) send() {
	for n := range p.legs {
		l := &p.legs[n]
		if l.proxy == nil {
			continue
		}
		for i := p.nextOn(n, p.next); i < p.end; i = p.nextOn(n, i+1) {
			p.client.identifyStep(l.to, &p.steps[i])
			p.args = p.steps[i].appendArgs(p.args)
		}
		p.client.send(l.proxy, Begin{DB: p.steps[p.next].DB}, p.args...)
		clear(p.args)
		p.args = p.args[:0]
		if l.lastWrite >= 0 {
			p.client.written[l.to] = true
		}
	}
}

// receive executes the leg for the node's own shard, reads the replies of the other legs, and emits all that are due.
func (p *pipeline) receive() {
	if p.end == p.next {
		return
	}
	p.runHere()
	p.emitDue()
	for i := p.next; i < p.end; i = max(i+1, p.next) {
		switch s := &p.steps[i]; {
		case s.answered():
		case p.legs[s.leg].proxy != nil:
			p.read(i)
		case i == p.next: // behind a call that has to be repeated, the replies would pile up
			p.runHere()
		}
		p.emitDue()
	}
	if p.next < p.end {
		p.recoverSteps()
		p.emitDue()
	}
}

func (p *pipeline) read(i int) {
	s := &p.steps[i]
	l := &p.legs[s.leg]
	if s.Cached {
		l.proxy.readShort() // if CLIENT CACHING has failed, so does the step
	}
	var reply resp.Reply
	switch {
	case s.queue != nil:
		t := Transaction{Calls: s.queue, Streamed: i == p.next}
		reply = execReply(p.client.readExec(l.proxy, &t, len(s.queue)+1))
	case i == p.next:
		reply = p.client.readPop(l.proxy, s.ids)
	default:
		reply = p.client.keep(l.proxy.read(), s.writes())
	}
	if s.ids.inDoubt(&reply) {
		s.doubt = new(reply)
		p.client.settle(l.to, true, reply)
		return
	}
	// A read that precedes an uncertain write is not retried either, because it might then observe that write.
	reply = p.client.settle(l.to, i <= l.lastWrite, reply)
	p.client.NoteOutcome(s.lead(), &reply)
	switch {
	case mustRetry(&reply):
		l.failure = reply
	case s.queue != nil:
		s.reply = reply
	default:
		s.reply = withoutForgedCause(s.Call, reply)
	}
}

func (p *pipeline) emitDue() {
	for ; p.next < len(p.steps) && p.steps[p.next].answered(); p.next++ {
		s := &p.steps[p.next]
		p.client.NoteOutcome(s.lead(), &s.reply)
		p.client.pool.release(s.ids)
		s.emit(p.emit)
		*s = step{}
	}
}

// runHere executes the next calls for the node's own shard, as one request.
func (p *pipeline) runHere() {
	p.chooseOwn()
	if len(p.own) == 0 {
		return
	}
	// The engine may pause a pipeline of reads at any call, but the first step has to be answered.
	if s := &p.steps[p.own[0]]; s.queue != nil && !s.writes() {
		p.settleOwn(s, execReply(p.client.host.Transact(s.queue)))
		return
	}
	calls := make([]Call, 0, len(p.own))
	for _, at := range p.own {
		for i := range p.steps[at].calls() {
			calls = append(calls, p.steps[at].call(i))
		}
	}
	p.answerOwn(p.here(calls))
}

// chooseOwn sets p.own to the steps that can be the next request to the node's own shard.
func (p *pipeline) chooseOwn() {
	p.own = p.own[:0]
	n := p.legTo(p.view.Self)
	if n == len(p.legs) || p.legs[n].failure.IsError() {
		return
	}
	batch := Batch{View: p.view}
	for i := p.nextOn(n, p.next); i < p.end && batch.Add(BySlot, p.steps[i].slot); i = p.nextOn(n, i+1) {
		p.own = append(p.own, i)
	}
}

// answerOwn records the replies to a prefix of p.own.
func (p *pipeline) answerOwn(replies []resp.Reply) {
	for i := 0; len(replies) > 0; i++ {
		s := &p.steps[p.own[i]]
		p.settleOwn(s, s.replyFrom(replies[:s.calls()]))
		replies = replies[s.calls():]
	}
}

func (p *pipeline) settleOwn(s *step, reply resp.Reply) {
	if fsm.IsMoved(&reply) {
		delete(p.client.hints, s.slot)
		p.legs[s.leg].failure = reply
	} else {
		s.reply = reply
	}
}
