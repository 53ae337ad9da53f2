package router

import (
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Bounds of the calls that travel together. A single call may be larger.
const (
	runCallsMax = 4096
	runBytesMax = 1 << 20
)

// step is a call of a pipeline. Its reply is kept only while an earlier call has none.
type step struct {
	Call
	slot  uint16
	reply resp.Reply
}

func (s *step) answered() bool { return s.reply.Kind != resp.None }

// pipeline has the calls whose replies have not been emitted.
type pipeline struct {
	steps []step
	next  int
	emit  func(i int, reply *resp.Reply)
	keep  func(reply resp.Reply, writes bool) resp.Reply // Client.keep
	here  func(calls []Call) []resp.Reply                // Host.Do or Host.DoSome
}

// answer gives a call its final reply, and emits all replies that are due.
func (p *pipeline) answer(i int, reply resp.Reply) {
	if i > p.next {
		reply = p.keep(reply, p.steps[i].writes())
	}
	for p.steps[i].reply = reply; p.next < len(p.steps) && p.steps[p.next].answered(); p.next++ {
		p.emit(p.next, &p.steps[p.next].reply)
		p.steps[p.next] = step{}
	}
}

// Run executes calls of the scope BySlot, each after the one before it. Consecutive calls for one shard travel
// together. emit gets the replies in order. It has to consume or close a Stream of kind Encoded before it returns.
func (c *Client) Run(calls []Call, emit func(i int, reply *resp.Reply)) {
	c.run(calls, c.host.DoSome, emit)
}

// run is Run with a function that executes calls at the node's own shard. A caller that keeps all replies passes
// Host.Do, which charges them together.
func (c *Client) run(calls []Call, here func([]Call) []resp.Reply, emit func(i int, reply *resp.Reply)) {
	p := &pipeline{
		steps: make([]step, len(calls)),
		emit:  emit,
		keep:  c.keep,
		here:  here,
	}
	for i, call := range calls {
		p.steps[i] = step{Call: call}
	}
	for retry := newBackoff(); p.next < len(p.steps); {
		v, first := c.view(), p.next
		to, end := c.nextRun(v, p)
		failure := errUnserved
		if to == v.Self {
			failure = c.runHere(p, end)
		} else if to != 0 {
			failure = c.runThere(to, p, end)
		}
		if p.next > first {
			retry = newBackoff()
		}
		if failure.IsError() && !c.again(&retry, to, &failure) {
			for i := p.next; i < end; i = max(i+1, p.next) {
				if !p.steps[i].answered() {
					p.answer(i, failure)
				}
			}
			retry = newBackoff()
		}
	}
}

// nextRun returns the shard of the next call, and the end of the calls that travel with it.
func (c *Client) nextRun(v *shard.View, p *pipeline) (to shard.ID, end int) {
	to = c.owner(v, p.steps[p.next].place(v))
	batch, size := Batch{View: v}, 0
	for end = p.next; end < len(p.steps) && end-p.next < runCallsMax && size < runBytesMax; end++ {
		s := &p.steps[end]
		s.slot = s.place(v)
		if s.answered() || s.DB != p.steps[p.next].DB || c.owner(v, s.slot) != to ||
			to == v.Self && !batch.Add(BySlot, s.slot) {
			break
		}
		for _, arg := range s.Args {
			size += len(arg)
		}
	}
	return to, end
}

// runHere and runThere execute the calls up to end. They return the reason if some have to be attempted again.
// runHere may also leave the last calls for the next run.
func (c *Client) runHere(p *pipeline, end int) (failure resp.Reply) {
	first := p.next
	calls := make([]Call, end-first)
	for i := range calls {
		calls[i] = p.steps[first+i].Call
		delete(c.hints, p.steps[first+i].slot)
	}
	for i, reply := range p.here(calls) {
		if isMoved(&reply) {
			failure = reply
		} else {
			p.answer(first+i, reply)
		}
	}
	return failure
}

func (c *Client) runThere(to shard.ID, p *pipeline, end int) (failure resp.Reply) {
	conn, refusal := c.proxyAt(to)
	if conn == nil {
		return refusal
	}
	first, lastWrite := p.next, -1
	calls := make([][][]byte, end-first)
	for i := first; i < end; i++ {
		calls[i-first] = p.steps[i].Args
		if p.steps[i].writes() {
			lastWrite = i
		}
	}
	c.send(conn, p.steps[first].DB, 0, calls...)
	for i := first; i < end; i++ {
		// A read before a write of unknown outcome is not repeated either, because it might then see that write.
		if reply := c.settle(to, i <= lastWrite, conn.read()); mustRetry(&reply) {
			failure = reply
		} else {
			p.answer(i, withoutForgedCause(p.steps[i].Call, reply))
		}
	}
	return failure
}
