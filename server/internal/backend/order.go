package backend

import (
	"iter"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/messaging/pubsub"
)

// This is the publisher's side of the protocol that keeps a connection's messages in order across shards. order.go in
// package mirror describes it.
//
// A map may be stale, so it cannot predict where a call will run. Whoever hands calls to a shard orders them just
// before: the router for each of its attempts, and the backends for the calls that go straight to the engine. All
// earlier calls have been answered by then.

// outlets are the shards on which a client's last messages may have been published. There are several after a split
// transaction, or if a fence has failed.
type outlets []shard.ID

func (o outlets) with(ids ...shard.ID) outlets {
	for _, id := range ids {
		if id != 0 && !slices.Contains(o, id) {
			o = append(o, id)
		}
	}
	return o
}

// shareStream reports whether the last messages and the next ones are all on one shard, which keeps them in order.
func (o outlets) shareStream(next ...shard.ID) bool { return len(o) == 1 && slices.Equal(o, next) }

// AssumeAllOutlets is for a client that arrives from another node, and may have published anywhere.
func (c *Client) AssumeAllOutlets() {
	if v := c.cfg.Shards.View(); v != nil {
		for i := range v.Map.Shards {
			c.outlets = c.outlets.with(v.Map.Shards[i].ID)
		}
	}
}

// TryOrder is part of router.Host.
func (h *host) TryOrder(call router.Call, at shard.ID) bool { return h.client.tryOrder(call, at) }

// Order is part of router.Host.
func (h *host) Order(calls []router.Call, at ...shard.ID) {
	for _, call := range calls {
		if h.client.order(call, at...) {
			return
		}
	}
}

// orderHere is router.Host.Order for a request to the node's own shard.
func (c *Client) orderHere(seg *execute.Segment) {
	v := c.cfg.Shards.View()
	if v == nil || !c.keepsOrder() {
		return
	}
	for call := range callsOfRequest(seg) {
		if c.order(call, v.Self) {
			return
		}
	}
}

// tryOrderHere is router.Host.TryOrder for such a request.
func (c *Client) tryOrderHere(seg *execute.Segment) bool {
	v := c.cfg.Shards.View()
	if v == nil || !c.keepsOrder() {
		return true
	}
	for call := range callsOfRequest(seg) {
		if !c.tryOrder(call, v.Self) {
			return false
		}
	}
	return true
}

// callsOfRequest returns the calls that the engine gets for a segment.
func callsOfRequest(seg *execute.Segment) iter.Seq[router.Call] {
	return func(yield func(router.Call) bool) {
		for i := range seg.Queue {
			if q := &seg.Queue[i]; q.IsForEngine() && !yield(queuedCall(q)) {
				return
			}
		}
		for i := 0; !seg.InExec && i < len(seg.Calls); i++ {
			if !yield(segmentCall(seg, i)) {
				return
			}
		}
	}
}

func (c *Client) tryOrder(call router.Call, at shard.ID) bool {
	if c.outlets.shareStream(at) || !c.mayPublish(call) {
		return true
	}
	if len(c.outlets) > 0 {
		return false
	}
	if _, mustFetch := c.fetchCall(call); mustFetch {
		return false
	}
	c.outlets = c.outlets.with(at) // the first message has nothing to overtake
	return true
}

// order puts fences before a call that runs on one of these shards, and reports whether the call needed that.
func (c *Client) order(call router.Call, at ...shard.ID) bool {
	if c.outlets.shareStream(at...) || !c.mayPublish(call) {
		return false
	}
	if fetch, mustFetch := c.fetchCall(call); mustFetch {
		c.ReadVersions(fetch, false)
		if !c.mayPublish(call) {
			return false
		}
	}
	c.moveTo(at...)
	return true
}

// fetchCall returns the read that gets a script from the other shards. It would otherwise always count as publishing. A
// Cluster client expects each shard to have scripts of its own.
func (c *Client) fetchCall(call router.Call) (fetch fsm.Call, needed bool) {
	fetch, lacks := c.exec.Config.Table.Scripts().FetchCall(call.Args, c.cfg.Engine.Peek)
	return fetch, lacks && !c.SpeaksCluster()
}

// mayPublish reports whether a call may publish a message that has to be ordered.
func (c *Client) mayPublish(call router.Call) bool {
	spec, args := call.Spec.Unwrap(call.Args)
	switch {
	case spec.Flags&command.RunsScript != 0:
		return c.keepsOrder() && c.exec.Config.Table.Scripts().MayPublish(args, c.cfg.Engine.Peek)
	case spec.OfProgram():
		return spec.Flags.IsWrite() && c.keepsOrder()
	}
	return spec.Flags&command.PubSub != 0 && c.cfg.Entries.Of(spec).Publishes && c.keepsOrder()
}

// keepsOrder reports whether the client has a connection of its own to several shards, which all know fences.
func (c *Client) keepsOrder() bool {
	v := c.cfg.Shards.View()
	if c.conn == nil || c.traits.Proxied || v == nil || len(v.Map.Shards) < 2 {
		return false
	}
	for i := range v.Reports {
		if version := v.Reports[i].Version; version != 0 && version < gate.OrderedMessages {
			return false
		}
	}
	return c.cfg.Node.Version() >= gate.OrderedMessages
}

// moveTo puts fences between the client's outlets and the next ones.
func (c *Client) moveTo(shards ...shard.ID) {
	next := outlets{}.with(shards...)
	if len(next) == 0 { // no shard serves the call
		return
	}
	var unfenced outlets
	for _, from := range c.outlets {
		if next.shareStream(from) {
			continue
		}
		// A shard that is down must not stop the others. If that has cost a subscriber a message, it is disconnected.
		first, ok := c.fence(from, pubsub.Fence{})
		for _, to := range next {
			if !ok || to == from {
				continue
			}
			if _, ok := c.fence(to, first); !ok { // so the call will fail too, and a later one needs the fence
				unfenced = unfenced.with(from)
			}
		}
	}
	c.outlets = next.with(unfenced...)
}

// fence broadcasts a fence on a shard, and returns the name of that fence.
func (c *Client) fence(at shard.ID, awaited pubsub.Fence) (name pubsub.Fence, ok bool) {
	var err error
	switch v := c.cfg.Shards.View(); {
	case v == nil:
	case at == v.Self:
		name.Stamp, err = c.cfg.Fence(awaited)
		ok = err == nil
	default:
		if !c.exec.Routed { // otherwise the router may be in the middle of a pipeline
			c.openRouter()
		}
		c.router.host.writes = true // the call that follows is executed even if the client has left
		if reply := c.router.Fence(at, awaited.Append(nil)); reply.Kind == resp.Bulk {
			name, ok = pubsub.DecodeFence(reply.Bytes)
		}
	}
	name.Shard = at
	return name, ok
}
