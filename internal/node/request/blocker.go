package request

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
)

// blocker is a state of the keyspace that keeps a call from being executed for a while.
type blocker struct {
	// changed returns a channel that is closed when another attempt may succeed, or nil if one may succeed now. It is
	// not called before the request waits, because outcomes are also made by callbacks that must not block.
	changed func(w *Writer) <-chan struct{}
	// timeout is the error of a call that has waited for Writer.Timeout. If it is nil, the call keeps waiting.
	timeout error
	phase   phase.Phase
}

// lockedKey has no timeout, because the log itself ends a lock when its lease runs out.
var lockedKey = &blocker{
	changed: func(w *Writer) <-chan struct{} { return w.State.Released() },
	phase:   phase.LockedKey,
}

// migratingSlot has a timeout, because the decision about the slot depends on another shard, which may be down.
var migratingSlot = &blocker{
	changed: func(w *Writer) <-chan struct{} {
		changed := w.State.OwnershipChanged() // first, so that no change is missed
		if !w.State.Ownership().InHandover() {
			return nil
		}
		return changed
	},
	timeout: nodeinfo.Refusal{Reply: fsm.ErrMoving},
	phase:   phase.Migration,
}

// await waits until it is worth making another attempt at a blocked call.
func (w *Writer) await(b *blocker, waited *phase.Times) error {
	defer waited.AddSince(b.phase, time.Now())
	changed := b.changed(w)
	for changed != nil && !w.Waits.Receive(changed, w.Timeout) {
		switch {
		case w.Closing.Err() != nil:
			return nodeinfo.ErrClosed
		case b.timeout != nil:
			return b.timeout
		case b.changed(w) != changed: // a snapshot has replaced the state, so nobody closes the channel
			return nil
		case w.Group.Leaderless() > 0: // the next attempt reports that
			return nil
		}
	}
	return nil
}
