package router

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// A pop removes what it returns, so a reply that is lost with the other shard's node is a lost job. That shard
// therefore records the reply, and the router recovers it. Any call or transaction for which mayLose holds is a pop.
//
// Invariants:
//
//   - A call and its record are one unit of the log, and the record moves with the call's slot.
//   - A record serves one call at a time, and is reused only when the router no longer needs it. A node thus has no
//     more records than it has had calls in flight, however many clients come and go.
//   - An attempt whose outcome the router has asked for, or whose record has been reused, is never executed later.
//
// Steps:
//
//  1. The router takes an fsm.PopID for each call from its Pool, and sends the call in VerbPop.
//  2. If the call reaches the log, its reply is recorded. One that changes nothing need not: see fsm.Tentative.
//  3. If the reply is lost or UNCERTAIN, the router sends VerbRecover to whichever shard serves the slot, until it gets
//     an answer or its client leaves. That is logged, and either returns the reply or closes the record.
//  4. If the pop was not executed, the router sends it again like any other call that has had no effect.

// recoverMax is how long the router tries to recover a reply. After fsm.PopTTL, a missing record would prove nothing.
const recoverMax = fsm.PopTTL * time.Millisecond / 2

// mayLose reports whether the reply to a unit may hold the only copy of something. That excludes a plain DEL, which
// caches send often and must not wait for, but not a transaction that reads a key before deleting it.
func mayLose(calls []Call) bool {
	var removes, returns bool
	for _, call := range calls {
		delivers := call.writes() && command.MayDeliver([]fsm.Call{call.Spec.CallOf(call.DB, call.Args)})
		removes = removes || delivers
		onlyDeletes := call.Spec.Category == command.CategoryGeneric && !call.Spec.OfProgram()
		returns = returns || delivers && !onlyDeletes || call.Spec.ReadsValue()
	}
	return removes && returns
}

// popIDs holds an ID for each call of a pop, or is nil for another unit. A call whose reply cannot be recorded, such as
// PUBLISH, has the zero ID.
type popIDs []fsm.PopID

// identify returns the IDs for one attempt of a unit. The caller passes them to Pool.release when it has the outcome.
func (c *Client) identify(to shard.ID, calls ...Call) popIDs {
	if !mayLose(calls) || !c.hasVersion(to, gate.RepeatablePops) {
		return nil
	}
	ids, v := make(popIDs, len(calls)), c.view()
	for i, call := range calls {
		isLogged := call.Spec.Run != nil && call.Spec.MayWrite(call.Args)
		if scope, slot := call.Scope(v.Map.Placement); scope == BySlot && (isLogged || call.Spec.ReadsValue()) {
			ids[i] = c.pool.newPopID(slot)
		}
	}
	if !slices.ContainsFunc(ids, func(id fsm.PopID) bool { return id != fsm.PopID{} }) {
		return nil
	}
	return ids
}

// wrap returns what is sent for the i-th call.
func (ids popIDs) wrap(i int, args [][]byte) [][]byte {
	if ids == nil || ids[i] == (fsm.PopID{}) {
		return args
	}
	return slices.Concat(control(VerbPop, ids[i].Append(nil)), args)
}

// UnwrapPop returns the call in a VerbPop and its ID. Any other call is returned as it is, with nil.
func UnwrapPop(args [][]byte) (call [][]byte, id *fsm.PopID) {
	if len(args) > 3 && string(args[0]) == Command && string(args[1]) == VerbPop {
		if id := fsm.ParsePopID(args[2]); id != nil {
			return args[3:], id
		}
	}
	return args, nil
}

// inDoubt reports whether a reply leaves the outcome of a pop unknown.
func (ids popIDs) inDoubt(reply *resp.Reply) bool {
	return ids != nil && (reply.Cause == resp.CauseReplyLost || reply.Cause == resp.CauseUncertain)
}

// recoverUnit returns the reply to each call of a pop that is in doubt, or errLost if it was not executed.
func (c *Client) recoverUnit(ids popIDs) (replies []resp.Reply, failure resp.Reply) {
	defer func() { c.recovered = time.Now() }()
	for _, id := range ids {
		reply := fsm.ErrReplyNotKept
		if id != (fsm.PopID{}) {
			found, known := c.awaitOutcome(id)
			if !known {
				return nil, errUncertain
			}
			if len(found) == 0 {
				c.pool.release(ids)
				return nil, errLost
			}
			reply = found[0]
		}
		replies = append(replies, reply)
	}
	c.pool.release(ids)
	return replies, resp.Reply{}
}

// recoverCall is recoverUnit for a single call that has got the reply doubt.
func (c *Client) recoverCall(call Call, ids popIDs, doubt resp.Reply) resp.Reply {
	replies, failure := c.recoverUnit(ids)
	switch mayBeForged := doubt.Cause == resp.CauseUncertain && call.Spec.Flags&command.RunsScript != 0; {
	case replies != nil && keepsWaiting(call, replies[0]):
		return errLost
	case replies != nil:
		return replies[0]
	case mayBeForged: // a script that only returns this error would be repeated forever
		return doubt
	}
	return failure
}

// keepsWaiting reports whether a recorded reply is that of a blocking call which has found nothing so far.
func keepsWaiting(call Call, reply resp.Reply) bool {
	if call.Spec.Wait == nil || len(reply.Bytes) > len("*-1\r\n") {
		return false
	}
	_, waits := call.Spec.Wait(call.Args)
	return waits && Decode(reply).IsNull()
}

// awaitOutcome returns the elements of the reply to VerbRecover. No failure ends the wait, since none says anything
// about the pop.
func (c *Client) awaitOutcome(id fsm.PopID) (found []resp.Reply, known bool) {
	for retry := newBackoff(); time.Since(retry.begun) < recoverMax; {
		v, failure := c.view(), errUnserved
		if to := c.owner(v, id.Slot); to == v.Self {
			failure = c.host.RecoverPop(id)
			found = failure.Elems
		} else if to != 0 {
			found, failure = c.recoverAt(to, id)
		}
		if !failure.IsError() {
			return found, true
		}
		retry.retries++
		if !fsm.IsMoved(&failure) || retry.retries > promptRetries {
			clear(c.hints)
			retry.retries = 0
			await.Sleep(c.ctx, retry.delays.Next(backoffMin, backoffMax))
		}
		if c.ctx.Err() != nil || time.Since(retry.begun) >= c.timeout && c.host.HasLeft() {
			break
		}
	}
	return nil, false
}

func (c *Client) recoverAt(to shard.ID, id fsm.PopID) (found []resp.Reply, failure resp.Reply) {
	p, refusal := c.proxyAt(to)
	if p == nil {
		return nil, refusal
	}
	c.send(p, Begin{}, control(VerbRecover, id.Append(nil)))
	return p.readArray(func(reply resp.Reply) resp.Reply { return c.keep(reply, true) })
}

// readPop is proxy.read for a call that may be a pop. It buffers a long reply while the client has memory for it,
// because a reply that breaks off cannot be recovered once the client has seen its beginning.
func (c *Client) readPop(p *proxy, ids popIDs) resp.Reply {
	reply := p.read()
	if ids == nil || reply.Stream == nil {
		return reply
	}
	var head []resp.Reply
	next := reply.Stream.Next
	for fits := true; fits; {
		part, err := next()
		if err != nil {
			return errLost
		}
		head = append(head, part...)
		fits = len(part) > 0 && len(head) < bufferedPartsMax && c.charge(int64(len(part[0].Bytes))) == nil
	}
	reply.Stream.Next = func() (part []resp.Reply, err error) {
		if len(head) == 0 {
			return next()
		}
		part, head = head[:1], head[1:]
		return part, nil
	}
	return reply
}

// bufferedPartsMax parts of resp.PartBytes hold the longest reply that a shard records.
const bufferedPartsMax = 128

// recoverSteps answers the steps of a stretch that are in doubt, or leaves them to be sent again. It works backwards,
// so that a delayed request cannot execute a later step after an earlier one was closed.
func (p *pipeline) recoverSteps() {
	overtaken := map[uint16]bool{} // the slots in which a later step has, or may have, been executed
	for i := p.end - 1; i >= p.next; i-- {
		s := &p.steps[i]
		if s.doubt != nil {
			var reply resp.Reply
			if s.queue == nil {
				reply = withoutForgedCause(s.Call, p.client.recoverCall(s.Call, s.ids, *s.doubt))
			} else {
				reply = execReply(p.client.recoverUnit(s.ids))
			}
			s.ids = nil
			s.doubt = nil
			switch {
			case !mustRetry(&reply):
				s.reply = reply
			case overtaken[s.slot]:
				s.reply = final(reply)
			default:
				p.legs[s.leg].failure = reply
			}
			p.client.NoteOutcome(s.lead(), &s.reply)
		}
		overtaken[s.slot] = overtaken[s.slot] || s.answered()
	}
}
