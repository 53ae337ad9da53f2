package backend

import (
	"errors"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/admin"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// errRemoved is only for routed clients. Those that follow redirects are sent to another shard.
var errRemoved = admin.Reply(admin.ErrRemoved).WithCause(resp.CauseRemoved)

// routing serves a client that knows nothing of shards. A segment for the node's own shard goes straight to the engine,
// and reaches the router only if the engine answers with command.Moved.
type routing struct{ local }

func (r routing) Admit(e *commands.Entry, db int, args [][]byte) resp.Reply {
	if r.cfg.Removed() && (r.needsData(e) || e.Spec.Flags&command.PubSub != 0) {
		return errRemoved
	}
	if r.router != nil && r.router.RefusesWrites() && e.Spec.MayWrite(args) {
		return router.ErrAfterFailure
	}
	refusal := r.admitSharded(e, db)
	if !refusal.IsError() && r.conn != nil {
		r.noteScript(e, args)
	}
	return refusal
}

func (r routing) AdmitTransaction(queue []execute.Queued) resp.Reply {
	if !r.IsOneRequest(queue) {
		r.catchUp() // also for the users: no shard sees all calls of a split transaction
		r.shareScripts(queue)
	}
	r.scripts.supply(queue, r.cfg.Entries, r.placement())
	return resp.Reply{}
}

func (r routing) Forwards(e *commands.Entry) bool { return r.publishesAtHome(e) }

// ForwardsTransaction is false after WATCH, which ties the transaction to the shard of the watched keys.
func (r routing) ForwardsTransaction(queue []execute.Queued) bool {
	return !r.Watches() && !slices.ContainsFunc(queue, func(q execute.Queued) bool { return !r.Forwards(q.Entry) })
}

func (r routing) Begin(e *commands.Entry, db int, args [][]byte) {
	r.routable = false
	v := r.beginPlan(e)
	if v == nil {
		return
	}
	scope, slot := callOf(e, db, args).Scope(v.Map.Placement)
	r.routable = isRoutable(v, scope, slot) && !r.exec.Cache.AppliesToNext() // a stretch is cached as a whole
	switch {
	case router.IsHere(v, scope, slot):
		r.batch.Add(scope, slot)
	case r.routable:
		r.plan = routeBySlot
	default:
		r.plan = routeEach
	}
}

func (r routing) Joins(e *commands.Entry, db int, args [][]byte) bool {
	v := r.batch.View
	if v == nil || e.Routed { // without a view, sharding has just ended; for Routed, see needsHandler
		return false
	}
	scope, slot := callOf(e, db, args).Scope(v.Map.Placement)
	if r.publishesAtHome(e) {
		scope = router.BySlot
		slot = slots.Home
	}
	r.routable = r.routable && isRoutable(v, scope, slot)
	if r.plan == runHere && router.IsHere(v, scope, slot) {
		return r.batch.Add(scope, slot)
	}
	if r.routable {
		r.plan = routeBySlot
	}
	return r.routable
}

func (r routing) SharesRequest(queue []execute.Queued) bool {
	return r.mayShare(queue) && !r.scripts.mustSupply(queue, r.placement())
}

// isRoutable reports whether a call benefits from sharing a segment with calls for other shards. A local call on home
// keys does not, since it would have to wait for them anyway.
func isRoutable(v *shard.View, scope router.Scope, slot uint16) bool {
	return scope == router.BySlot && (slot != slots.Home || v.Self != shard.Home)
}

// catchUp passes a read barrier before a call is rejected on account of the placement rule. A lagging node may not have
// applied an acknowledged SHARD SPREAD yet.
func (r routing) catchUp() {
	if r.cfg.Node.View().Leader != 0 {
		_ = r.cfg.Engine.Barrier(true) // after an error, the refusal stands
	}
}

func (r routing) catchUpFor(call router.Call) {
	if scope, _ := call.Scope(r.placement()); scope == router.CrossSlot {
		r.catchUp()
	}
}

// IsOneRequest reports whether all keys and shard channels have the same slot. Otherwise the router may split the
// transaction.
func (r routing) IsOneRequest(queue []execute.Queued) bool {
	return scopeOf(queue, r.placement()) != router.CrossSlot
}

// CanResume is false for XREAD, because only the router knows what its $ stands for.
func (routing) CanResume(e *commands.Entry) bool { return e.Write }

func (r routing) Run(seg *execute.Segment) error {
	err := r.runPlan(seg)
	if errors.Is(err, nodeinfo.ErrNoLeader) || errors.Is(err, nodeinfo.ErrUncertain) { // of the node's own shard
		failure := nodeinfo.ErrorReply(err)
		for i := range seg.Calls {
			r.openRouter().NoteOutcome(new(segmentCall(seg, i)), &failure)
		}
	}
	return err
}

// route executes seg.Calls[first:end] through the router. Each reply is emitted before the next is read, so long
// replies are streamed rather than buffered.
func (r routing) route(seg *execute.Segment, first, end int) {
	calls := make([]router.Call, 0, end-first)
	for i := first; i < end; i++ {
		call := segmentCall(seg, i)
		call.Unit = seg.Request.Calls[i].Unit
		if r.router.host.uncached {
			_, call.Cached = slices.BinarySearch(seg.Cached, i)
		}
		calls = append(calls, call)
	}
	r.router.host.noteCalls(seg.Calls[first:end])
	answer := func(i int, reply *resp.Reply) { r.answerRouted(seg, first+i, reply) }
	if r.plan != routeEach {
		r.router.Run(calls, answer)
		return
	}
	for i, call := range calls {
		if !r.router.SplitsKeys() {
			r.catchUpFor(call)
		}
		reply := r.router.Do(call)
		if r.SpeaksCluster() {
			reply = redirecting(r).ignoreRepeated(call, reply)
		}
		answer(i, &reply)
	}
}

func segmentCall(seg *execute.Segment, i int) router.Call {
	call := &seg.Calls[i]
	return callOf(call.Entry, int(call.DB), *call.Args)
}

func (c *Client) answerRouted(seg *execute.Segment, i int, reply *resp.Reply) {
	if c.conn == nil {
		*reply = router.Decode(c.router.Gather(segmentCall(seg, i), *reply))
	} else {
		c.conn.KeepReply(seg.Calls[i].Entry, reply)
	}
	c.exec.Answer(seg, i, reply)
}

// reroute answers a request in which the engine rejected some calls, because their slots moved or their keys were
// spread in the meantime. It retries those calls through the router.
func (r routing) reroute(seg *execute.Segment) {
	r.beginRouting(true)
	r.plan = routeBySlot
	replies := seg.Request.Replies[:r.firstToSplit(seg)]
	for i := 0; i < len(replies); {
		if !fsm.IsMoved(&replies[i]) {
			r.exec.Answer(seg, i, &replies[i])
			i++
			continue
		}
		first := i
		for i < len(replies) && fsm.IsMoved(&replies[i]) {
			i++
		}
		r.route(seg, first, i)
	}
	if end := len(seg.Request.Replies); len(replies) < end {
		r.plan = routeEach
		r.route(seg, len(replies), end)
	}
}

// firstToSplit returns the start of the trailing run of calls that the engine rejected as cross-slot. Earlier
// rejections are final, because later calls have already overtaken them.
func (r routing) firstToSplit(seg *execute.Segment) int {
	i := len(seg.Request.Replies)
	for ; i > 0 && isCrossSlot(&seg.Request.Replies[i-1]); i-- {
		scope, _ := segmentCall(seg, i-1).Scope(r.placement())
		if scope != router.CrossSlot || seg.Request.Calls[i-1].Unit.InTransaction() {
			break
		}
	}
	return i
}

func (r routing) Transact(seg *execute.Segment) (err error) {
	req, t := seg.Request, r.describeTransaction(seg)
	t.Here = func() (moved bool) {
		refusal := r.resolveExpected(t.Expected)
		if !refusal.IsError() {
			refusal, err = r.transactHere(seg)
		} else if !fsm.IsMoved(&refusal) {
			err = execute.ReplyError{Reply: refusal}
		}
		return fsm.IsMoved(&refusal)
	}
	r.beginRouting(r.exec.Cache.Wants())
	r.router.host.writes = !command.AreExpendable(req.Calls)
	switch replies, whole := r.router.Exec(t); {
	case whole.IsNull():
		req.Stale = true
	case whole.IsError():
		return execute.ReplyError{Reply: whole}
	case replies != nil:
		req.Replies = replies
	}
	if err != nil || req.Stale {
		return err
	}
	r.scripts.noteStored()
	if r.conn == nil {
		for i := range req.Replies {
			req.Replies[i] = router.Decode(req.Replies[i])
		}
	}
	return nil
}

func (r routing) describeTransaction(seg *execute.Segment) router.Transaction {
	t := router.Transaction{
		Streamed: r.conn != nil,
		Watched:  len(seg.Request.Watched) > 0,
	}
	for i := range seg.Queue {
		q := &seg.Queue[i]
		t.Bound = t.Bound || q.Entry.ChangesUsers || q.ActAs != ""
		t.Streamed = t.Streamed && !q.Entry.Handled
		if q.IsForEngine() && !q.Denied.IsError() {
			t.Calls = append(t.Calls, queuedCall(q))
		}
	}
	if r.conn == nil && t.Watched { // the router has seen no WATCH
		t.Expected = &seg.Request.Watched[0]
	}
	return t
}

// resolveExpected fills in the Space of a standalone client's watched key. expected may be nil. Only the version is
// known beforehand, since the key may have been on another shard.
func (r routing) resolveExpected(expected *fsm.Watched) (refusal resp.Reply) {
	if expected == nil {
		return resp.Reply{}
	}
	call := command.WatchCall(expected.DB, [][]byte{expected.Key})
	reply := r.ReadVersions(call, false)
	if reply.IsError() {
		return reply
	}
	expected.Space = command.WatchedKeys(&call, &reply)[0].Space
	return resp.Reply{}
}

func (r routing) Block(call Blocking) (reply resp.Reply, next [][]byte) {
	here := func(args [][]byte) (reply resp.Reply, next [][]byte) {
		reply = call.Here(args, func(args [][]byte) { next = args })
		return reply, next
	}
	routed := callOf(call.Entry, call.DB, call.Args)
	r.catchUpFor(routed)
	r.beginRouting(call.Cached)
	reply = r.router.Block(routed, call.Deadline, call.Busy, r.conn.NewSleeper(true), here)
	return reply, call.Args
}

func (r routing) Handle(e *commands.Entry, db int, args [][]byte, here func() resp.Reply) resp.Reply {
	call := callOf(e, db, args)
	r.catchUpFor(call)
	switch scope, _ := call.Scope(r.placement()); {
	case e.Spec.Name == "SELECT":
		if r.HasOneDatabase() && string(args[1]) != "0" && !r.conn.InMulti() {
			r.catchUp()
		}
	case e.Spec.Name == "WAIT", e.Spec.Name == "WAITAOF":
		if r.router != nil && !r.conn.InMulti() {
			return r.openRouter().Wait(call, r.conn.NewSleeper(false), here)
		}
	case e.Spec.Name == "WATCH":
		if !r.conn.InMulti() {
			return r.openRouter().Watch(call, here)
		}
	case scope == router.CrossSlot:
		return command.ErrCrossSlot
	case scope == router.BySlot:
		return r.openRouter().Forward(call, here)
	}
	return here()
}
