package tracking

import "redoubt/internal/redis/resp"

// invalidation tells clients to drop keys, or everything.
type invalidation struct {
	keys []string
	all  bool
	from uint32 // the shard that has reported it; 0 is this node

	push, message []byte // encoded for RESP3, and for a subscriber with RESP2, when first needed
}

// invalidationOf returns an invalidation for the keys that satisfy which.
func invalidationOf(keys []changedKey, which func(changedKey) bool) *invalidation {
	inv := &invalidation{}
	for _, k := range keys {
		if which(k) {
			inv.keys = append(inv.keys, k.key)
		}
	}
	return inv
}

func (inv *invalidation) body() resp.Reply {
	if inv.all {
		return resp.Nil
	}
	return resp.BulkArray(inv.keys)
}

func (inv *invalidation) asPush() []byte {
	if inv.push == nil {
		inv.push = resp.NewPush([]resp.Reply{resp.NewBulkString("invalidate"), inv.body()}).Append(nil, 3)
	}
	return inv.push
}

// Channel is where subscribers with RESP2 get the invalidations of other clients.
const Channel = "__redis__:invalidate"

func (inv *invalidation) asMessage() []byte {
	if inv.message == nil {
		inv.message = resp.NewPush([]resp.Reply{
			resp.NewBulkString("message"), resp.NewBulkString(Channel), inv.body(),
		}).Append(nil, 2)
	}
	return inv.message
}

// send sends an invalidation to a client or its REDIRECT target. As in Redis, a RESP2 client receives invalidations
// only as a subscribed REDIRECT target.
func (t *Table) send(tr *Tracker, inv *invalidation) {
	if len(inv.keys) == 0 && !inv.all {
		return
	}
	// With BCAST, other connections may have filled the cache since the last flush.
	if !tr.pending && !tr.mode.Broadcast && tr.noteFlush(inv) {
		return
	}
	to := tr.client
	if tr.mode.Redirect != 0 {
		to = t.receiver(tr)
		if to == nil {
			return
		}
	}
	if t.notified != nil {
		t.notified[to] = true
	}
	switch {
	case to.Protocol() > 2:
		to.PushInvalidation(inv.asPush())
	case tr.mode.Redirect != 0 && to.Subscribed():
		to.PushInvalidation(inv.asMessage())
	}
}

// receiver returns a tracker's REDIRECT target. If the target has disconnected, it notifies the tracker and returns
// nil.
func (t *Table) receiver(tr *Tracker) Client {
	if to := t.find(tr.mode.Redirect); to != nil && !to.Closing() {
		return to
	}
	tr.broken = true
	if tr.client.Protocol() > 2 {
		push := resp.NewPush([]resp.Reply{resp.NewBulkString("tracking-redir-broken"), resp.NewInt(tr.mode.Redirect)})
		tr.client.PushInvalidation(push.Append(nil, 3))
	}
	return nil
}
