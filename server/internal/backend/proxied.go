package backend

import (
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// proxied serves the connection that the router of another shard has opened for one of its clients. Calls are never
// routed a second time: the engine rejects those for other shards, and that router tries again.
type proxied struct{ local }

// Admit makes the router retry if its placement rule differs from this node's. The call would otherwise fail, or
// silently cover only one shard.
func (p proxied) Admit(e *commands.Entry, db int, args [][]byte) resp.Reply {
	if rule := p.placement(); rule != nil && !p.merged && !e.Subscribes && callOf(e, db, args).IsMisrouted(rule) {
		return command.Moved(slots.Home)
	}
	return p.admitSharded(e, db)
}

// Transact rejects a transaction if permission for any call was revoked after it was queued. The router relies on every
// write in a split transaction being logged.
func (p proxied) Transact(seg *execute.Segment) error {
	for i := range seg.Queue {
		if denied := seg.Queue[i].Denied; denied.IsError() {
			return execute.ReplyError{Reply: resp.ExecAborted(denied)}
		}
	}
	return p.local.Transact(seg)
}

func (p proxied) Begin(e *commands.Entry, db int, args [][]byte) {
	p.beginPlan(e)
	p.Joins(e, db, args)
}

func (p proxied) Joins(e *commands.Entry, db int, args [][]byte) bool {
	v := p.batch.View
	return p.plan == runHere && !p.needsHandler(e) &&
		(v == nil || p.batch.Add(callOf(e, db, args).Scope(v.Map.Placement)))
}

func (p proxied) SharesRequest(queue []execute.Queued) bool { return p.mayShare(queue) }
func (p proxied) Forwards(e *commands.Entry) bool           { return p.publishesAtHome(e) }

func (p proxied) Run(seg *execute.Segment) error { return p.runPlan(seg) }

// refuse returns the reply to a call on a slot of another shard.
func (p proxied) refuse(v *shard.View, slot uint16) resp.Reply {
	refusal := router.MovedReply(slot, v.Owner(slot))
	p.refusal = &refusal
	return refusal
}

// Refusal returns the pending redirect of a proxied client, or nil. Once one call is redirected, all later calls get
// the same reply, so that they cannot overtake the router's retry.
func (c *Client) Refusal() *resp.Reply { return c.refusal }

// EndRefusal clears the Refusal when the router begins a new request.
func (c *Client) EndRefusal() {
	c.refusal = nil
	c.merged = false
}

// ExpectMerge notes that the router merges the replies with those of other shards, until EndRefusal.
func (c *Client) ExpectMerge() { c.merged = true }
