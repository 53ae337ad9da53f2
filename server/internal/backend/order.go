package backend

import (
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/messaging/pubsub"
)

// This is the publisher's side of the protocol that keeps a connection's messages in order across shards. order.go in
// package mirror describes it.

// Outlets are the shards on which a call or a transaction may publish. There are several if the transaction is
// split. They are only determined for a connection to a cluster with several shards.
type Outlets []shard.ID

func (o Outlets) with(ids ...shard.ID) Outlets {
	for _, id := range ids {
		if id != 0 && !slices.Contains(o, id) {
			o = append(o, id)
		}
	}
	return o
}

// OutletsOf returns the outlets of a call outside a transaction, or of one that its handler executes.
func (c *Client) OutletsOf(e *commands.Entry, db int, args [][]byte) Outlets {
	v := c.viewForOrder(e)
	if v == nil {
		return nil
	}
	outlets := Outlets{v.Self}
	switch scope, slot := callOf(e, db, args).Scope(v.Map.Placement); {
	case c.publishesAtHome(e):
		outlets[0] = shard.Home
	case c.SpeaksCluster() && !isRouted(v, e, db, args): // the call runs here, or is redirected
	case scope == router.BySlot:
		outlets = Outlets{}.with(v.Owner(slot))
	case scope == router.AtHome:
		outlets[0] = shard.Home
	}
	if !c.IsInOrder(outlets) && !c.mayPublish(e, args) { // the first test is cheaper
		return nil
	}
	return outlets
}

// OutletsOfTransaction returns the outlets of the calls that the engine executes.
func (c *Client) OutletsOfTransaction(queue []execute.Queued) (outlets Outlets) {
	i := slices.IndexFunc(queue, func(q execute.Queued) bool {
		return q.IsForEngine() && c.viewForOrder(q.Entry) != nil && c.mayPublish(q.Entry, q.Args)
	})
	v := c.cfg.Shards.View()
	if i < 0 || v == nil {
		return nil
	}
	if c.SpeaksCluster() {
		return Outlets{v.Self}
	}
	if c.Watches() {
		return outlets.with(v.Owner(c.router.WatchedSlot()))
	}
	for _, q := range queue {
		if scope, slot := queuedCall(&q).Scope(v.Map.Placement); scope == router.BySlot && q.IsForEngine() {
			outlets = outlets.with(v.Owner(slot))
		}
	}
	if outlets == nil {
		return c.OutletsOf(queue[i].Entry, queue[i].DB, queue[i].Args)
	}
	return outlets
}

// viewForOrder returns the view if calls of a command can have outlets, and otherwise nil.
func (c *Client) viewForOrder(e *commands.Entry) *shard.View {
	runsCode := e.MayRunScript() || e.Write && e.Spec.OfProgram()
	if !e.Publishes && !runsCode || c.conn == nil || c.traits.Proxied {
		return nil
	}
	v := c.cfg.Shards.View()
	if v == nil || len(v.Map.Shards) < 2 || c.cfg.Node.Version() < gate.OrderedMessages {
		return nil
	}
	for i := range v.Reports {
		if version := v.Reports[i].Version; version != 0 && version < gate.OrderedMessages {
			return nil
		}
	}
	return v
}

// AssumeAllOutlets is for a client that arrives from another node, and may have published anywhere.
func (c *Client) AssumeAllOutlets() {
	if v := c.cfg.Shards.View(); v != nil {
		for i := range v.Map.Shards {
			c.outlets = c.outlets.with(v.Map.Shards[i].ID)
		}
	}
}

func (c *Client) mayPublish(e *commands.Entry, args [][]byte) bool {
	spec, args := e.Spec.Unwrap(args)
	if spec.Flags&command.RunsScript != 0 {
		return c.exec.Config.Table.Scripts().MayPublish(args, c.cfg.Engine.Peek)
	}
	return e.Publishes || spec.OfProgram()
}

// IsInOrder reports whether a call with these outlets needs no OrderCall or OrderTransaction.
func (c *Client) IsInOrder(next Outlets) bool {
	return len(next) == 0 || len(next) == 1 && slices.Equal(next, c.outlets)
}

// OrderCall makes the messages of a call follow those of the client's earlier calls, which must have been answered.
func (c *Client) OrderCall(e *commands.Entry, db int, args [][]byte) {
	if !c.IsInOrder(c.OutletsOf(e, db, args)) {
		c.fetchScript(args)
		c.moveTo(c.OutletsOf(e, db, args))
	}
}

// OrderTransaction is OrderCall for the calls of a transaction that the engine executes.
func (c *Client) OrderTransaction(queue []execute.Queued) {
	if !c.IsInOrder(c.OutletsOfTransaction(queue)) {
		for _, q := range queue {
			c.fetchScript(q.Args)
		}
		c.moveTo(c.OutletsOfTransaction(queue))
	}
}

// IsInOrder is part of router.Host.
func (h *host) IsInOrder(call router.Call, at shard.ID) bool {
	c := h.client
	e := c.cfg.Entries.Of(call.Spec)
	return c.viewForOrder(e) == nil || c.IsInOrder(Outlets{at}) || !c.mayPublish(e, call.Args)
}

// Order is part of router.Host.
func (h *host) Order(at shard.ID) { h.client.moveTo(Outlets{at}) }

// fetchScript gets the source of a script that only other shards have, which would otherwise always count as
// publishing. A Cluster client expects each shard to have scripts of its own.
func (c *Client) fetchScript(args [][]byte) {
	call, lacks := c.exec.Config.Table.Scripts().FetchCall(args, c.cfg.Engine.Peek)
	if lacks && !c.SpeaksCluster() {
		c.ReadVersions(call, false)
	}
}

// moveTo puts fences between the client's outlets and the next ones.
func (c *Client) moveTo(next Outlets) {
	if c.IsInOrder(next) {
		return
	}
	var unfenced Outlets
	for _, from := range c.outlets {
		if slices.Equal(next, Outlets{from}) {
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
	case v == nil, v.Map.Shard(at) == nil:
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
