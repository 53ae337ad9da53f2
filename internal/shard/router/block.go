package router

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Sleeper is where the goroutine of a client waits for a proxy.
type Sleeper interface {
	// Sleep waits until Wake is called, or has been called since Sleep last returned. It returns false if the client
	// has gone.
	Sleep() bool
	// Wake may be called by any goroutine.
	Wake()
	// ShowBlocked makes the client count as blocked until end is called. unblock implements CLIENT UNBLOCK, with the
	// option ERROR if fail is set.
	ShowBlocked(unblock func(fail bool) bool) (end func())
}

// Block executes a call that may wait for keys, until a deadline; the zero time is none. If the slot moves, the wait
// continues at the next shard. here executes the call at the node's own shard. It returns the arguments with which to
// continue, or nil if the call has not waited.
func (c *Client) Block(
	call Call, deadline time.Time, s Sleeper, here func(args [][]byte) (resp.Reply, [][]byte),
) resp.Reply {
	if scope, _ := c.scope(call); scope != BySlot {
		return command.ErrCrossSlot
	}
	retry := newBackoff()
	resume := func(reply resp.Reply, args [][]byte) resp.Reply {
		if args != nil {
			call.Args, retry = args, newBackoff()
		}
		return reply
	}
	waitHere := func() resp.Reply { return resume(here(call.Args)) }
	return c.follow(&retry, call.place, waitHere, func(to shard.ID) resp.Reply {
		p, refusal := c.proxyAt(to)
		if p == nil {
			return refusal
		}
		wait := time.Duration(0)
		if !deadline.IsZero() {
			wait = max(time.Until(deadline), 1)
		}
		p.waiting.Store(nil)
		c.send(p, call.DB, wait, call.Args)
		if !c.sleep(to, p, s) {
			return resp.Reply{} // an error would count in the statistics, though nobody gets it
		}
		reply := c.settle(to, call.writes(), p.read())
		if reply.Cause == resp.CauseClosing { // nothing was taken, so another node of the shard continues the wait
			p.close()
			reply = errLost
		}
		if args := p.waiting.Swap(nil); args != nil {
			return resume(reply, *args)
		}
		return reply
	})
}

// sleep waits until the reply of a proxy begins. If the client goes first, it closes the proxy and returns false.
func (c *Client) sleep(at shard.ID, p *proxy, s Sleeper) bool {
	wake := s.Wake
	p.wake.Store(&wake)
	defer p.wake.Store(nil)
	p.watch()
	// An attempt to unblock the session must not meet the call of its next client.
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
			end = s.ShowBlocked(func(fail bool) bool {
				unblocked.Store(true)
				return !ended.Load() && d.unblock(c.ctx, at, p.id, fail)
			})
			defer end()
		}
		if !s.Sleep() {
			p.close()
			return false
		}
	}
	return true
}

// unblock ends the wait of a proxy. Only the proxy's shard knows whether the call is being served at this moment, and
// the proxy reads nothing while it waits, so a second proxy asks. Any goroutine may call it.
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
	p.send(nil, control(VerbUnblock, strconv.AppendInt(nil, id, 10), []byte(reason)))
	return p.readShort().Int == 1
}

// Wait executes WAIT or WAITAOF at the node's own shard, with here, and at each shard to which the client has written.
// It returns the lowest counts. If a node of another shard stops or fails, the wait begins again.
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
		p.waiting.Store(&call.Args)
		c.send(p, call.DB, 0, call.Args)
	}
	least := here()
	for id, p := range proxies {
		if least.IsError() || !c.sleep(id, p, s) {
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
