package router

import (
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// watch records where a client's watched keys are. The shard that serves them tracks their versions.
type watch struct {
	active   bool
	slot     uint16
	rule     *slots.Placement // the rule at WATCH; a different rule aborts EXEC
	crossed  bool             // there are keys of other slots too
	shard    shard.ID         // 0 if the keys were watched on two shards or proxies, which aborts EXEC
	proxy    *proxy           // nil at the node's own shard
	executed bool             // EXEC was sent to the proxy, which ends its watch
}

// Watch executes WATCH. here executes it at the node's own shard.
func (c *Client) Watch(call Call, here func() resp.Reply) resp.Reply {
	scope, slot := c.scope(call)
	if scope != BySlot {
		return command.ErrCrossSlot
	}
	if c.watch.active && slot != c.watch.slot {
		c.watch.crossed = true
		return resp.OK
	}
	retry, at := newBackoff(), c.view().Self
	reply := c.follow(&retry, call.place, func() resp.Reply {
		at = c.view().Self
		return here()
	},
		func(to shard.ID) resp.Reply {
			at = to
			return c.ask(to, call)
		})
	v := c.view()
	switch p := c.proxies.at(at); {
	case reply.IsError():
	case !c.watch.active:
		c.watch = watch{active: true, slot: call.place(v), rule: v.Map.Placement, shard: at, proxy: p}
	case c.watch.shard != at || c.watch.proxy != p:
		c.watch.shard = 0
		p.unwatch()
	}
	return reply
}

// Watches reports whether the client watches keys. c may be nil.
func (c *Client) Watches() bool { return c != nil && c.watch.active }

// Unwatch forgets the keys of WATCH. c may be nil.
func (c *Client) Unwatch() {
	if c == nil {
		return
	}
	if !c.watch.executed {
		c.watch.proxy.unwatch()
	}
	c.watch = watch{}
}

// Transaction is the input to Exec.
type Transaction struct {
	Calls []Call // on the keyspace
	// Expected is a key that must still have its version, besides the keys of Watch. It may be nil.
	Expected *fsm.Watched
	// Watched means that the node holds watched keys, perhaps from before sharding began.
	Watched bool
	// Streamed means that the replies are consumed in their order before the Client is used again, so long ones need
	// not be held in memory.
	Streamed bool
	// Bound means that only the node's own shard can execute the transaction, since it logs in or changes users.
	Bound bool
	// Here executes the transaction on the local shard, and orders its messages. It returns true if it could not
	// because the slot has moved.
	Here func() (moved bool)
}

// isWatchedHere reports whether the transaction has watched keys that another shard cannot compare.
func (t *Transaction) isWatchedHere() bool { return t.Watched && t.Expected == nil }

var errBound = resp.NewError("EXECABORT Transaction discarded because of: a transaction that logs in or " +
	"changes users cannot have keys of another shard")

// Exec executes a transaction. It returns the reply to each call, or the whole reply to EXEC, which is an error, or
// null if a watched key has changed. It returns neither if t.Here has executed the transaction.
func (c *Client) Exec(t Transaction) (replies []resp.Reply, whole resp.Reply) {
	if i := slices.IndexFunc(t.Calls, Call.writes); i >= 0 {
		defer c.NoteOutcome(&t.Calls[i], &whole)
	}
	for retry := newBackoff(); ; {
		var at shard.ID
		replies, whole, at = c.execOnce(&t)
		if !c.again(&retry, at, &whole) {
			return replies, whole
		}
	}
}

// execOnce makes one attempt using the current placement, and also returns the shard that it tried.
func (c *Client) execOnce(t *Transaction) (replies []resp.Reply, whole resp.Reply, at shard.ID) {
	v := c.view()
	slot, keyed, refusal := c.slotOf(t.Calls)
	here := func() resp.Reply {
		if t.Here() {
			return command.Moved(slot)
		}
		return resp.Reply{}
	}
	at = c.owner(v, slot)
	switch {
	case c.watch.active && !c.watch.rule.Equal(v.Map.Placement):
		whole = resp.NilArray
	case refusal.IsError() && c.maySplit(v, t):
		execute := c.runParts
		if v.Map.SplitKeys {
			execute = c.transactParts
		}
		replies = c.split(v, t.Calls, execute)
	case refusal.IsError():
		whole = refusal
	case c.watch.active:
		replies, whole = c.execWatched(t, here)
	case !keyed, at == v.Self:
		delete(c.hints, slot)
		whole = here()
	case at == 0:
		whole = errUnserved
	case t.isWatchedHere():
		whole = resp.NilArray
	default:
		c.host.Order(t.Calls, at)
		var p *proxy
		p, whole = c.proxyAt(at)
		if p != nil {
			replies, whole = c.execAt(at, p, t)
		}
	}
	return replies, whole, at
}

// execWatched executes a transaction where its keys were watched. If the slot has moved or the proxy is lost, it aborts
// as if the keys had changed.
func (c *Client) execWatched(t *Transaction, here func() resp.Reply) (replies []resp.Reply, whole resp.Reply) {
	if c.watch.proxy != nil { // first, because a fence may lose that proxy
		c.host.Order(t.Calls, c.watch.shard)
	}
	c.renewUser()
	switch w := c.watch; {
	case w.shard == 0 || w.proxy != nil && (!w.proxy.isReady() || t.isWatchedHere()):
		return nil, resp.NilArray
	case w.proxy == nil:
		whole = here()
	default:
		replies, whole = c.execAt(w.shard, w.proxy, t)
		c.watch.executed = !t.Bound
	}
	if mustRetry(&whole) {
		return nil, resp.NilArray
	}
	return replies, whole
}

// slotOf returns the slot of the calls and the watched keys, or the error if they concern several slots.
func (c *Client) slotOf(calls []Call) (slot uint16, keyed bool, refusal resp.Reply) {
	if c.watch.crossed {
		return 0, false, command.ErrCrossSlot
	}
	slot, keyed = c.watch.slot, c.watch.active
	for _, call := range calls {
		switch scope, own := c.scope(call); {
		case scope == CrossSlot, scope == BySlot && keyed && own != slot:
			return 0, false, command.ErrCrossSlot
		case scope == BySlot:
			slot, keyed = own, true
		case scope == Anywhere, len(c.view().Map.Shards) == 1,
			scope == AllShards && commands[call.name()].oneShardSuffices:
		default:
			return 0, false, resp.NewError("CROSSSLOT '" + call.Spec.FullName() +
				"' concerns all shards, so it cannot be part of a transaction")
		}
	}
	if !keyed && c.view().ForwardsMessages() && slices.ContainsFunc(calls, Call.IsPublish) {
		return slots.Home, true, resp.Reply{}
	}
	return slot, keyed, resp.Reply{}
}

func (c *Client) execAt(to shard.ID, p *proxy, t *Transaction) (replies []resp.Reply, whole resp.Reply) {
	if t.Bound {
		return nil, errBound
	}
	return c.sendExec(to, p, t)()
}

// outcome waits for a transaction, and returns the reply to each call, or the whole reply to EXEC.
type outcome func() (replies []resp.Reply, whole resp.Reply)

// sendExec sends a transaction to another shard.
func (c *Client) sendExec(to shard.ID, p *proxy, t *Transaction) outcome {
	ids := c.identify(to, t.Calls...)
	db, calls, selects := t.encode(ids)
	c.send(p, Begin{DB: db}, calls...)
	return func() ([]resp.Reply, resp.Reply) {
		replies, whole := c.readExec(p, t, len(calls)-1)
		settled := c.settle(to, slices.ContainsFunc(t.Calls, Call.writes), whole)
		if ids.inDoubt(&whole) {
			return c.recoverUnit(ids)
		}
		c.pool.release(ids)
		return withoutSelects(replies, selects), settled
	}
}

// readExec reads the replies to a number of calls, and to the VerbExec that follows them.
func (c *Client) readExec(p *proxy, t *Transaction, calls int) (replies []resp.Reply, whole resp.Reply) {
	var refusal resp.Reply // the first error while queueing
	for range calls {
		if reply := p.readShort(); reply.IsError() && !refusal.IsError() && reply.Cause != resp.CauseReplyLost {
			refusal = reply
		}
	}
	writes := slices.ContainsFunc(t.Calls, Call.writes)
	var keep func(resp.Reply) resp.Reply
	if !t.Streamed {
		keep = func(reply resp.Reply) resp.Reply { return c.keep(reply, writes) }
	}
	replies, whole = p.readArray(keep)
	switch {
	case refusal.Cause == resp.CauseClusterDown, refusal.Cause == resp.CauseLoading, mustRetry(&refusal):
		return nil, refusal
	case refusal.IsError():
		return nil, resp.ExecAborted(refusal)
	}
	return replies, whole
}

// encode returns the calls for a proxy, and their initial database. See appendTransaction for selects.
func (t *Transaction) encode(ids popIDs) (db int, calls [][][]byte, selects []int) {
	if w := t.Expected; w != nil {
		db = w.DB
		calls = append(calls, control(VerbExpect, w.Key, strconv.AppendUint(nil, w.Version, 10)))
	} else if len(t.Calls) > 0 {
		db = t.Calls[0].DB
	}
	calls, selects = appendTransaction(calls, db, t.Calls, ids)
	return db, calls, selects
}

// appendTransaction appends a queue between VerbMulti and VerbExec, for a proxy that has selected db. selects holds the
// positions of the inserted SELECTs in the reply to EXEC.
func appendTransaction(calls [][][]byte, db int, queue []Call, ids popIDs) (all [][][]byte, selects []int) {
	calls = append(calls, control(VerbMulti))
	for i, call := range queue {
		if call.DB != db {
			db = call.DB
			calls = append(calls, [][]byte{[]byte("SELECT"), resp.Decimal(int64(db))})
			selects = append(selects, i+len(selects))
		}
		calls = append(calls, ids.wrap(i, call.Args))
	}
	return append(calls, control(VerbExec)), selects
}

// withoutSelects removes the replies to the calls that encode has added. They have no Stream, since a transaction with
// SELECT is not Streamed.
func withoutSelects(replies []resp.Reply, selects []int) []resp.Reply {
	kept := replies[:0]
	for i := range replies {
		if _, inserted := slices.BinarySearch(selects, i); !inserted {
			kept = append(kept, replies[i])
		}
	}
	return kept
}
