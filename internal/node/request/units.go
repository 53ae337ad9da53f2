package request

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
)

// A request may mix single calls and transactions: see package unit. Every attempt covers whole units, and a
// transaction either has a reply to each call or the same unit.Mark.Failure for all of them.

// mergedCallsMax limits the calls of the transactions that withoutMarks merges into one unit.
const mergedCallsMax = 64

// isIndivisible reports whether a whole request is a single unit.
func isIndivisible(req *fsm.Request) bool { return req.Atomic || len(req.Watched) > 0 }

// wholeUnits returns the units among the first n calls, and at least the first unit.
func wholeUnits(req *fsm.Request, calls []fsm.Call, n int) []fsm.Call {
	if isIndivisible(req) {
		return calls
	}
	return calls[:max(command.UnitStart(calls, n), len(command.FirstUnit(calls)))]
}

// eachUnit yields the start and the end of each unit.
func eachUnit(calls []fsm.Call) iter.Seq2[int, int] {
	return func(yield func(first, end int) bool) {
		for first := 0; first < len(calls); {
			end := first + len(command.FirstUnit(calls[first:]))
			if !yield(first, end) {
				return
			}
			first = end
		}
	}
}

// refusals returns the refusal of each call, or nil if all are admitted. away holds the redirects from checkSlots.
func (e *Executor) refusals(req *fsm.Request, calls []fsm.Call, away []resp.Reply, l limits) (all []resp.Reply) {
	refuses := req.Refuses
	if away == nil && refuses == nil && l == noLimits {
		return nil
	}
	for i := range calls {
		var refusal resp.Reply
		if away != nil {
			refusal = away[i]
		}
		if !refusal.IsError() && refuses != nil {
			refusal = refuses(&calls[i])
		}
		if !refusal.IsError() {
			refusal = e.admission.refusal(&calls[i], l)
		}
		if !refusal.IsError() {
			continue
		}
		if all == nil {
			all = make([]resp.Reply, len(calls))
		}
		all[i] = refusal
	}
	return all
}

// decidingRefusal returns the index of the refusal that answers a whole unit, or -1. A redirect takes precedence,
// because the other shard may admit the unit.
func decidingRefusal(refusals []resp.Reply) int {
	if i := fsm.FirstMoved(refusals); i >= 0 {
		return i
	}
	return slices.IndexFunc(refusals, resp.Reply.IsError)
}

// refuseUnits extends the refusal of a call to its whole transaction, and returns how many calls to attempt. A rejected
// unit that only publishes ends the attempt: the server broadcasts its messages, and nothing may overtake them.
func refuseUnits(calls []fsm.Call, refusals []resp.Reply) int {
	changesData := func(c fsm.Call) bool { return !c.Read && !command.IsMessage(c) }
	for first, end := range eachUnit(calls) {
		i := first + decidingRefusal(refusals[first:end])
		if i < first {
			continue
		}
		if command.IsMessage(calls[i]) && !slices.ContainsFunc(calls[first:end], changesData) {
			return first
		}
		fill(refusals[first:end], calls[first].Unit.Refusal(refusals[i]))
	}
	return len(calls)
}

// fill replaces replies by copies of a failure.
func fill(replies []resp.Reply, failure resp.Reply) {
	for i := range replies {
		replies[i].Drop()
		replies[i] = failure
	}
}

// settleTransactions handles the replies that ask for a call to be repeated, here or on another shard. A transaction
// can only be repeated as a whole, and not at all once it has written.
func settleTransactions(req *fsm.Request) {
	if isIndivisible(req) || !command.HasTransaction(req) {
		return
	}
	for first, end := range eachUnit(req.Calls) {
		mark, replies := req.Calls[first].Unit, req.Replies[first:end]
		wrote := false
		for i := range replies {
			wrote = wrote || !req.Calls[first+i].Read && fsm.LackedRoom(&replies[i]) == 0
		}
		for i := range replies {
			switch reply := &replies[i]; {
			case reply.ForExec, !fsm.IsMoved(reply) && fsm.LackedRoom(reply) == 0:
			case wrote && !fsm.IsMoved(reply):
				reply.Cause = resp.NoCause
			default:
				fill(replies, mark.Failure(*reply))
			}
		}
	}
}

// withoutMarks returns the leading calls that can be logged before gate.Units. They either include no transaction that
// writes, or are one Atomic request. Adjacent simple transactions share it, since nothing needs to run between them.
func (e *Executor) withoutMarks(calls []fsm.Call) []fsm.Call {
	atomic := isWritingTransaction(command.FirstUnit(calls))
	for first, end := range eachUnit(calls) {
		if isWritingTransaction(calls[first:end]) != atomic {
			return calls[:first]
		}
		if atomic && (end > mergedCallsMax || e.writer.State.Ownership() != nil ||
			slices.ContainsFunc(calls[first:end], e.isComplex)) {
			return calls[:cmp.Or(first, end)]
		}
	}
	return calls
}

func isWritingTransaction(calls []fsm.Call) bool {
	return anyWrites(calls) && calls[0].Unit.InTransaction()
}

// isComplex reports whether a call may be too costly for a merged transaction.
func (e *Executor) isComplex(c fsm.Call) bool {
	spec := e.table.Find(c.Args)
	return c.Script || c.Makes || spec.Wrapped != nil || c.Read && spec.Flags&command.Fast == 0
}

// attemptAtomic attempts a request's transactions as one unit. If that is rolled back, it attempts the first alone.
func (e *Executor) attemptAtomic(req *fsm.Request, try attempt) outcome {
	req.Atomic = true
	e.bindToSlot(req)
	out := try(req)
	if out.kind == uncertain {
		return out
	}
	req.Atomic = false
	req.HasSlot = false
	refusal, refused := errors.AsType[nodeinfo.Refusal](out.err)
	if !refused {
		return out
	}
	req.Refusal = resp.Reply{}
	if end := len(command.FirstUnit(req.Calls)); end < len(req.Calls) {
		return attemptPart(req, end, nil, func(part *fsm.Request) outcome { return e.attemptAtomic(part, try) })
	}
	for range req.Calls {
		req.Replies = append(req.Replies, unit.Begins.Refusal(refusal.Reply))
	}
	return outcome{kind: answered}
}
