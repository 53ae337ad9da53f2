package router

import (
	"sync/atomic"

	"redoubt/internal/redis/resp"
)

// Async splits Client.Run into non-blocking steps for an event loop. The loop calls Plan, Send, AnswerOwn, Notify,
// Collect and Finish, in that order. The calls must be much smaller than a Stream's flow control window.
type Async struct {
	pipeline *pipeline
	awaited  atomic.Int32
	done     func(error)
	arrive   func() // noteArrival, cached to avoid allocating a method value
}

// Plan reports whether the calls form a single stretch for which idle proxies are available. own holds the indexes of
// the calls that the caller should execute on the local shard.
func (a *Async) Plan(c *Client, count int, call func(i int) Call) (own []int, ok bool) {
	p := c.newPipeline(count, call)
	p.plan(false)
	if p.end < count {
		p.recycle()
		return nil, false
	}
	a.pipeline = p
	p.chooseOwn()
	return p.own, true
}

// Drop forgets calls that were planned and not sent.
func (a *Async) Drop() { a.pipeline = nil }

// Send sends the calls for other shards.
func (a *Async) Send() { a.pipeline.send() }

// AnswerOwn records the replies to a prefix of the local shard's calls. Finish executes the rest.
func (a *Async) AnswerOwn(replies []resp.Reply) { a.pipeline.answerOwn(replies) }

// Notify calls done, with nil, once all other shards have begun to reply, or are lost. done must not block.
func (a *Async) Notify(done func(error)) {
	if a.arrive == nil {
		a.arrive = a.noteArrival
	}
	a.done = done
	a.awaited.Store(1)
	for i := range a.pipeline.legs {
		if p := a.pipeline.legs[i].proxy; p != nil {
			a.awaited.Add(1)
			p.stream.Notify(a.arrive)
		}
	}
	a.noteArrival()
}

func (a *Async) noteArrival() {
	if a.awaited.Add(-1) == 0 {
		a.done(nil)
	}
}

// Collect takes the replies that have arrived, up to a number of bytes, and reports whether Finish will not block.
func (a *Async) Collect(bytesMax int) (complete bool) {
	p := a.pipeline
	for n := range p.legs {
		i := p.nextOn(n, 0)
		if from := p.legs[n].proxy; from != nil {
			i = p.collect(from, n, i, bytesMax)
		}
		if i < p.end {
			return false
		}
	}
	return true
}

// collect reads the replies that have arrived for a leg, starting at step i. It returns the first step whose reply is
// incomplete or needs special handling.
func (p *pipeline) collect(from *proxy, leg, i, bytesMax int) int {
	begin := len(p.arrived)
	p.arrived = from.stream.Peek(p.arrived, bytesMax-begin)
	rest := p.arrived[begin:]
	count := int64(0)
	for ; i < p.end; i = p.nextOn(leg, i+1) {
		size := resp.EncodedLen(rest)
		if size == 0 || rest[0] == '-' || rest[0] == '>' || rest[0] == movedMark {
			break
		}
		reply := &p.steps[i].reply
		reply.Kind = resp.Encoded
		reply.Bytes = rest[:size]
		rest = rest[size:]
		count++
	}
	from.stream.Discard(len(p.arrived) - begin - len(rest))
	from.owed.Add(-count)
	return i
}

// Finish performs the remaining work of Client.Run. emit must not retain a reply's bytes.
func (a *Async) Finish(emit func(i int, reply *resp.Reply)) {
	p := a.pipeline
	a.pipeline = nil
	p.here = p.client.host.DoSome
	p.emit = emit
	p.finish()
}
