package request

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/lane"
	"redoubt/internal/redis/resp"
)

// A plan describes the next attempt of a request.
type plan struct {
	calls []fsm.Call   // whole units, from the first unanswered call on
	away  []resp.Reply // see checkSlots
	try   attempt
	route route
}

// A route is where the calls of an attempt run.
type route uint8

const (
	inLog  route = iota
	asRead       // the reader takes its own turn
	asDraft
)

// attemptNext is the path of every request: it plans the units, loads their cold rows, waits for a turn if they are
// costly, and proposes them.
func (e *Executor) attemptNext(req *fsm.Request) outcome {
	if err := e.awaitReady(req); err != nil {
		return failure(err)
	}
	calls, away, err := e.checkSlots(req)
	if err != nil {
		return failure(err)
	} else if len(calls) == 0 && len(req.Calls) > 0 {
		return blockedBy(migratingSlot)
	}
	e.bindToSlot(req)
	p := e.plan(req, calls)
	p.away = away
	if p.route != asDraft && anyWrites(p.calls) {
		p.calls = wholeUnits(req, p.calls, e.loader.LoadRows(req, p.calls))
	}
	turn, err := e.enter(req, &p)
	defer turn.Leave()
	if turn != nil {
		err = e.awaitReady(req) // the wait may have been long
	}
	if err != nil {
		return failure(err)
	}
	out := e.admit(req, &p)
	if out.kind == answered {
		turn.NoteExecuted(req)
	}
	return out
}

// plan chooses calls up to the next large call or costly read, which gets its own attempt.
func (e *Executor) plan(req *fsm.Request, calls []fsm.Call) plan {
	if hasWrite(req) {
		if portion := min(e.admission.portion(req), e.lane.Portion(req, calls)); len(calls) > portion {
			calls = wholeUnits(req, calls, portion)
		}
	}
	unmarked := !req.Atomic && e.writer.State.Version() < gate.Units
	if unmarked {
		calls = e.withoutMarks(calls)
	}
	p := plan{calls: calls, try: e.logOrRead}
	if large := e.drafter.firstLarge(req, calls); large == 0 {
		p = plan{calls: calls[:1], try: e.draftOrLog, route: asDraft}
	} else if large > 0 {
		p.calls = calls[:large]
	}
	switch costly := e.firstCostly(req, p.calls, true); {
	case costly == 0 && calls[0].Unit.InTransaction():
		p = plan{calls: command.FirstUnit(p.calls), try: e.readUnlessChanging}
	case costly == 0:
		read := func(part *fsm.Request) outcome { return e.readSeparately(req.Calls, part) }
		p = plan{calls: untilWrite(p.calls), try: read, route: asRead}
	case costly > 0:
		p.calls = p.calls[:costly]
	}
	if inner := p.try; unmarked && isWritingTransaction(command.FirstUnit(p.calls)) {
		p.try = func(part *fsm.Request) outcome { return e.attemptAtomic(part, inner) }
	}
	return p
}

// enter waits for the turn of an attempt. It returns nil if the attempt needs none.
func (e *Executor) enter(req *fsm.Request, p *plan) (*lane.Turn, error) {
	switch {
	case p.route == asDraft:
		return e.lane.EnterDraft(req, &p.calls[0], e.writer.awaitTurn)
	case p.route == inLog && anyWrites(p.calls):
		return e.lane.EnterWrite(req, p.calls, e.writer.awaitTurn)
	}
	return nil, nil
}

// admit makes a planned attempt. Calls that fail admission get an error reply.
func (e *Executor) admit(req *fsm.Request, p *plan) outcome {
	calls := p.calls
	l, reserved := e.admission.reserve(req, calls)
	e.admission.setAllowance(req, reserved)
	if p.route == asDraft {
		e.admission.release(reserved) // only one piece of a draft is in flight at a time
	} else {
		defer e.admission.release(reserved)
	}
	if l.full != 0 {
		calls = wholeUnits(req, calls, e.admission.untilRoom(calls, l.full))
	}
	l.readOnly = req.NoWrites
	refusals := e.admission.refuseOversized(req, calls, e.refusals(req, calls, p.away, l))
	if refusals != nil && isIndivisible(req) {
		return failure(nodeinfo.Refusal{Reply: refusals[decidingRefusal(refusals)]})
	}
	if refusals != nil {
		calls = calls[:refuseUnits(calls, refusals)]
	}
	if refusals != nil && len(calls) == 0 {
		return failure(nodeinfo.Refusal{Reply: command.NoRoom})
	}
	return attemptPart(req, len(req.Replies)+len(calls), refusals, p.try)
}
