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

var errUsersInMulti = resp.NewError("ERR With shards, users cannot be changed inside a transaction")

// admitSharded rejects the operations that a sharded cluster does not support.
func (l local) admitSharded(e *commands.Entry, db int) resp.Reply {
	var refusal resp.Reply
	switch {
	case e.ChangesUsers && l.conn.InMulti():
		refusal = errUsersInMulti
	case db != 0 && l.HasOneDatabase() && l.needsData(e) && e.Spec.Flags&command.PubSub == 0:
		refusal = command.ErrOneDatabase // it was selected before sharding began
	}
	if refusal.IsError() && l.cfg.Shards.View() == nil {
		return resp.Reply{}
	}
	return refusal
}

// needsData reports whether a command concerns the data set, as all commands of a standalone client do.
func (l local) needsData(e *commands.Entry) bool { return l.conn == nil || e.NeedsData() }

// beginPlan plans to run a segment on the local engine, unless its first call changes a sharded cluster's users or
// publishes on the home shard. It returns the shard view if the backend must plan further, and nil otherwise.
func (l local) beginPlan(e *commands.Entry) *shard.View {
	v := l.cfg.Shards.View()
	l.plan = runHere
	l.batch = router.Batch{View: v}
	if v != nil && e.ChangesUsers {
		l.plan = changeUsers
		return nil
	}
	if e.Publishes {
		l.plan = routeBySlot
		return nil
	}
	return v
}

// runPlan executes a segment as Begin has planned.
func (l local) runPlan(seg *execute.Segment) error {
	switch l.plan {
	case runHere:
		l.orderHere(seg)
		return l.exec.Here(seg)
	case changeUsers:
		l.conn.Flush() // the change waits for all shards
		call := *seg.Calls[0].Args
		reply := l.exec.CheckLatest(call, 0)
		if !reply.IsError() {
			reply = l.ChangeUsers(call, seg.Calls[0].Entry.Spec.CallOf(0, call))
		}
		l.exec.Answer(seg, 0, &reply)
	default:
		l.beginRouting(l.exec.Cache.Wants())
		routing{local: l}.route(seg, 0, len(seg.Calls))
		l.exec.Cache.EndCaching()
	}
	return nil
}

// Lead returns the keyspace call that determines where a transaction runs, or nil if there is none.
func (c *Client) Lead(queue []execute.Queued) *execute.Queued {
	v := c.cfg.Shards.View()
	for i := range queue {
		if q := &queue[i]; !q.Entry.Handled && (v == nil || hasSlot(v, q)) {
			return q
		}
	}
	return nil
}

func hasSlot(v *shard.View, q *execute.Queued) bool {
	scope, _ := queuedCall(q).Scope(v.Map.Placement)
	return scope == router.BySlot
}

// mayShare is Admission.SharesRequest for a cluster that may be sharded. With shards, the transaction needs a single
// slot and a lead call. Messages without writes are left to their handlers, which may have to forward them.
func (l local) mayShare(queue []execute.Queued) bool {
	v := l.cfg.Shards.View()
	return v == nil ||
		scopeOf(queue, v.Map.Placement) == router.BySlot && l.Lead(queue) != nil && !execute.OnlyPublishes(queue)
}

// needsHandler reports whether the engine must not take the place of a command's handler, because the call may belong
// to another shard than the current segment.
func (l local) needsHandler(e *commands.Entry) bool {
	return l.batch.View != nil && e.Routed || l.publishesAtHome(e)
}

// scopeOf returns a transaction's scope: CrossSlot if its keys have several slots, and otherwise that of its most
// demanding call.
func scopeOf(queue []execute.Queued, p *slots.Placement) router.Scope {
	whole, first := router.Anywhere, -1
	for i := range queue {
		scope, slot := queuedCall(&queue[i]).Scope(p)
		switch {
		case scope == router.Anywhere:
			continue
		case scope == router.CrossSlot, scope == router.BySlot && first >= 0 && int(slot) != first:
			return router.CrossSlot
		case scope == router.BySlot:
			first = int(slot)
		}
		if whole == router.Anywhere || whole == router.BySlot {
			whole = scope
		}
	}
	return whole
}
