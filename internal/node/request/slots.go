package request

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/redis/unit"
)

// The state machine rejects or postpones calls on slots that the shard cannot serve. Checking before proposing avoids
// wasting log entries on them. It also lets a read between writes wait for a slot, which is impossible in the log.

// slotState determines how a call is handled, based on its slot.
type slotState uint8

const (
	slotNone   slotState = iota // the log decides
	slotHere                    // the shard serves the slot
	slotMoving                  // the call waits for the end of a migration
	slotAway                    // the call gets command.Moved
)

// stateOf returns the slot of a call's declared keys and its state.
func (e *Executor) stateOf(o *fsm.Ownership, c *fsm.Call) (uint16, slotState) {
	if o == nil || o.Suspended {
		return 0, slotNone
	}
	switch slot, keyed := e.table.PlaceOf(o.Placement, c.DB, c.Args); {
	case !keyed:
		return 0, slotNone
	case o.Awaited.Has(slot), !c.Read && o.Fenced.Has(slot):
		return slot, slotMoving
	case o.Hides(slot):
		return slot, slotAway
	default:
		return slot, slotHere
	}
}

// servesAll reports whether no call has to wait or to be sent elsewhere, as far as this node knows.
func (e *Executor) servesAll(calls []fsm.Call) bool {
	o := e.writer.State.Ownership()
	for i := 0; o != nil && i < len(calls); i++ {
		if _, state := e.stateOf(o, &calls[i]); state == slotMoving || state == slotAway {
			return false
		}
	}
	return true
}

// bindToSlot makes each transaction conditional on the slot of its keys. Its reads are not logged, so its keyless
// writes would otherwise execute even though the reads were redirected.
func (e *Executor) bindToSlot(req *fsm.Request) {
	req.HasSlot = false
	switch o := e.writer.State.Ownership(); {
	case o == nil:
	case req.Atomic:
		req.Slot, req.HasSlot = e.firstSlot(o, req.Calls)
	default:
		for i := range req.Calls {
			if mark := &req.Calls[i].Unit; mark.BeginsTransaction() {
				*mark = unit.Begins
				if slot, keyed := e.firstSlot(o, command.FirstUnit(req.Calls[i:])); keyed {
					*mark = unit.BeginsIn(slot)
				}
			}
		}
	}
}

func (e *Executor) firstSlot(o *fsm.Ownership, calls []fsm.Call) (slot uint16, keyed bool) {
	for i := 0; !keyed && i < len(calls); i++ {
		slot, keyed = e.table.PlaceOf(o.Placement, calls[i].DB, calls[i].Args)
	}
	return slot, keyed
}

// checkSlots returns a request's unanswered calls up to the first one that must wait. away, if not nil, holds a
// redirect for each returned call whose slot is on another shard.
func (e *Executor) checkSlots(req *fsm.Request) (calls []fsm.Call, away []resp.Reply, err error) {
	calls = req.Calls[len(req.Replies):]
	// Only the log compares watched keys, and reads cost no entries.
	if e.writer.State.Ownership() == nil || len(req.Watched) > 0 || !hasWrite(req) ||
		len(req.Replies) == 0 && e.servesAll(calls) {
		return calls, nil, nil
	}
	calls, away = e.classifyBySlot(req)
	if away == nil || e.writer.Group.Leaderless() > 0 {
		return calls, away, nil
	}
	// A node that lags would send the client back to the shard that the slot has left.
	if err := e.writer.Waits.ReadBarrier(); err != nil {
		return nil, nil, ClientError(err)
	}
	calls, away = e.classifyBySlot(req)
	return calls, away, nil
}

// classifyBySlot is like checkSlots, but uses the local state without a read barrier.
func (e *Executor) classifyBySlot(req *fsm.Request) (calls []fsm.Call, away []resp.Reply) {
	var redirected slots.Set // later calls must not overtake the earlier ones, even if the slot has arrived since
	for i := range req.Replies {
		if slot, moved := command.MovedSlot(&req.Replies[i]); moved && slot != slots.Home {
			redirected.Add(slot)
		}
	}
	calls, o := req.Calls[len(req.Replies):], e.writer.State.Ownership()
	for i := range calls {
		slot, state := e.stateOf(o, &calls[i])
		if state != slotNone && redirected.Has(slot) {
			state = slotAway
		}
		switch {
		case state == slotMoving && req.Atomic:
			return nil, nil
		case state == slotMoving:
			return calls[:command.UnitStart(calls, i)], away
		case state == slotAway:
			if away == nil {
				away = make([]resp.Reply, len(calls))
			}
			away[i] = command.Moved(slot)
		case away != nil && req.Resumable && calls[i].Unit != unit.Continues:
			return calls[:i], away // it would overtake the redirected call
		}
	}
	return calls, away
}
