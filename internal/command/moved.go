package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// ErrCrossSlot is the reply to a call whose keys are in several slots.
var ErrCrossSlot = resp.NewFailure(resp.CauseCrossSlot, "CROSSSLOT Keys in request don't hash to the same slot")

// Moved is fsm.Moved.
func Moved(slot uint16) resp.Reply { return fsm.Moved(slot) }

// MovedSlot is fsm.MovedSlot.
func MovedSlot(reply *resp.Reply) (slot uint16, ok bool) { return fsm.MovedSlot(reply) }

// PlaceOf returns the place of the keys that a call declares, if there are keys and all have the same place.
func (t *Table) PlaceOf(p *slots.Placement, db int, args [][]byte) (slot uint16, ok bool) {
	spec := t.Find(args)
	if spec == nil || !spec.arityFits(len(args)) {
		return 0, false
	}
	slot, keyed, same := spec.innerPlace(p, db, args)
	return slot, keyed && same
}

// innerPlace is like CallPlace, but looks through wrappers such as TRY.
func (s *Spec) innerPlace(p *slots.Placement, db int, args [][]byte) (slot uint16, keyed, same bool) {
	if s.Wrapped == nil {
		return s.CallPlace(p, db, args)
	}
	inner, bad := s.Wrapped(args)
	if bad.IsError() {
		return 0, false, true // the command reports it
	}
	return inner.CallPlace(p, db, args[s.wrappedAt:])
}

// checkOwnership aborts a call, or returns an error, unless this shard serves its declared keys. It runs before the
// call has any effect, so that ONCE does not record the rejection and scripts do not start.
func (s *Spec) checkOwnership(tx *fsm.Txn, args [][]byte) resp.Reply {
	if tx.Ownership().Suspended && s.Flags&Internal == 0 {
		return fsm.ErrSuspended
	}
	if s.Name == "EVICT" && tx.Version() >= gate.EvictionAcrossSlots {
		return resp.Reply{} // its keys may span slots; Txn.Evict skips fenced and migrated ones
	}
	slot, keyed, same := s.innerPlace(tx.Placement(), tx.DB(), args)
	if !same {
		// A router asks each shard for all its keys at once. Each lookup checks its own slot.
		return unless(s.Name == "MGET" && !tx.InLog() && !tx.InScript(), ErrCrossSlot)
	}
	if keyed {
		tx.CheckSlot(slot, true)
	} else if inner, _ := s.Unwrap(args); inner != nil && inner.needsHome(tx) {
		tx.CheckSlot(slots.Home, true)
	}
	return resp.Reply{}
}
