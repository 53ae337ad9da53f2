package router

import (
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

var errUncertain = nodeinfo.ErrorReply(nodeinfo.ErrUncertain)

// Errors that the router retries until the request times out.
var (
	errLost = resp.NewFailure(resp.CauseReplyLost,
		"CLUSTERDOWN The connection to another shard was lost; nothing was changed")
	errStopped = resp.NewFailure(resp.CauseUnserved,
		"CLUSTERDOWN A node of another shard has stopped; nothing was executed")
	errUnserved = resp.NewFailure(resp.CauseUnserved, "CLUSTERDOWN Hash slot not served")
	errMoving   = resp.NewFailure(resp.CauseUnserved, "TRYAGAIN Slots are being moved; nothing was executed")
)

func errUnreachable(id shard.ID) resp.Reply {
	text := fmt.Sprintf("CLUSTERDOWN Shard %d is unreachable; nothing was executed", id)
	return resp.NewFailure(resp.CauseUnreachable, text)
}

// mustRetry reports whether a call had no effect and may succeed if retried. Client.settle has already turned the lost
// reply of a write into UNCERTAIN.
func mustRetry(reply *resp.Reply) bool {
	switch reply.Cause {
	case resp.CauseMoved, resp.CauseUnreachable, resp.CauseReplyLost, resp.CauseUnserved:
		return true
	}
	return false
}

// final marks an error so that the router does not retry it.
func final(reply resp.Reply) resp.Reply { return reply.WithCause(resp.CauseTryAgain) }

// Retry limits for one call.
const (
	promptRetries = 2 // redirects followed without a backoff
	backoffMin    = 2 * time.Millisecond
	backoffMax    = 100 * time.Millisecond
	// downFor is how long calls to a shard fail fast after one has timed out. Otherwise every call in a pipeline would
	// wait in turn.
	downFor = time.Second
)

// backoff paces the attempts of one call.
type backoff struct {
	begun   time.Time
	retries int
	delays  await.Backoff
}

func newBackoff() backoff { return backoff{begun: time.Now()} }

// again backs off and reports whether to retry after a reply. If not, it converts the reply into the one for the
// client.
func (c *Client) again(retry *backoff, to shard.ID, reply *resp.Reply) bool {
	if !mustRetry(reply) {
		return false
	}
	retry.retries++
	delay := retry.delays.Next(backoffMin, backoffMax)
	if retry.retries <= promptRetries && fsm.IsMoved(reply) {
		return true
	}
	if !fsm.IsMoved(reply) || retry.retries%(promptRetries+1) == 0 { // a hint may name a shard that has left
		clear(c.hints)
	}
	if min(time.Since(retry.begun), time.Since(c.recovered)) < c.timeout { // a recovery has no time limit
		await.Sleep(c.ctx, delay)
		if c.ctx.Err() == nil && !c.host.Abandoned() {
			return true
		}
	}
	if fsm.IsMoved(reply) {
		*reply = errMoving
	} else if reply.Cause == resp.CauseUnreachable {
		c.down[to] = time.Now().Add(downFor)
	}
	*reply = final(*reply)
	return false
}

// follow runs a call on the shard that serves its slot, following redirects and retrying until the reply is final.
func (c *Client) follow(
	retry *backoff, place func(*shard.View) uint16, here func() resp.Reply, there func(shard.ID) resp.Reply,
) resp.Reply {
	for {
		v, reply := c.view(), errUnserved
		slot := place(v)
		if slot == nowhere {
			return command.ErrCrossSlot
		}
		to := c.owner(v, slot)
		if to == v.Self {
			delete(c.hints, slot)
			reply = here()
		} else if to != 0 {
			reply = there(to)
		}
		if !c.again(retry, to, &reply) {
			return reply
		}
	}
}
