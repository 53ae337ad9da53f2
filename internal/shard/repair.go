package shard

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// The steps of SHARD REPAIR, in order:
//
//	every shard                        Halt
//	every shard, the home shard first  Narrow, Clear..., Resume
//
// A restored home shard with an outdated placement rule first clears its hidden rows and logs Respread.
//
// Halt acts as a lock: the remaining steps must carry its token. The records therefore cannot change between computing
// a repair and installing it, and a newer repair makes the remaining steps of an older one fail.
var _ = register(new(Halt), new(Narrow), new(Clear), new(Resume), new(Supersede), new(Hold))

const (
	errOvertaken Refusal = "ERR another SHARD REPAIR has taken over"
	errPaused    Refusal = "ERR moves are on hold"
)

// Halt freezes a shard's record. It aborts a fenced move, so that no write has to wait for the repair.
type Halt struct{ Token uint64 }

func (*Halt) repairs() {}

func (s *Halt) apply(r *Record, _ *fsm.Txn) error {
	if r.Out.Phase == Fenced {
		r.Out.Phase = Kept
	}
	r.Halted = s.Token
	return nil
}

func (r *Record) checkHalted(token uint64) error {
	if token == 0 || r.Halted != token {
		return errOvertaken
	}
	return nil
}

// Narrow resolves a halted shard's incoming move, and hides the rows of slots for which another shard has newer data.
type Narrow struct {
	Token uint64
	Take  bool      // take over the slots of a move in the Readied phase
	Drop  slots.Set // the slots to give up; a subset of Record.Owned
	Size  fsm.Size  // the size of Drop or, with Record.Uncounted, of all slots not kept
}

func (*Narrow) repairs() {}

func (s *Narrow) apply(r *Record, tx *fsm.Txn) error {
	switch err := r.checkHalted(s.Token); {
	case err != nil:
		return err
	case s.Drop != (slots.Set{}) && !r.Suspended:
		return refusef("a shard in service keeps its slots")
	case s.Take && r.In.Phase == Readied:
		r.In.Phase = Mine
		r.Owned = r.Owned.Union(r.In.Range.Set())
		tx.SetHidden(fsm.Size{})
		tx.Succeed() // jump key versions, since the source's highest version may be unknown
	case r.In.Pending():
		r.In.Phase = Dropped
	}
	if kept := r.Owned.Without(s.Drop); kept != r.Owned || r.Uncounted {
		hidden := tx.Hidden()
		hidden.Rows += s.Size.Rows
		hidden.Expires += s.Size.Expires
		hidden.Bytes += s.Size.Bytes
		r.Owned = kept
		r.Uncounted = false
		tx.SetHidden(hidden)
	}
	return nil
}

// Clear is like Purge, but for a halted shard.
type Clear struct{ Token uint64 }

func (*Clear) repairs() {}

func (s *Clear) apply(r *Record, tx *fsm.Txn) error {
	if err := r.checkHalted(s.Token); err != nil {
		return err
	}
	return new(Purge).apply(r, tx)
}

// Resume gives a halted shard the repaired map, and the slots that the map lists for it. Without a map it turns
// sharding off.
type Resume struct {
	Token uint64
	Map   *Map
}

func (*Resume) repairs() {}

func (s *Resume) apply(r *Record, tx *fsm.Txn) error {
	switch err := r.checkHalted(s.Token); {
	case err != nil:
		return err
	case r.In.Pending() || tx.Hidden().Rows != 0 || r.Uncounted: // the rows would appear in the new slots
		return errLeftovers
	case s.Map == nil:
		*r = Record{}
		return nil
	}
	entry := s.Map.Shard(r.Self)
	if entry == nil || s.Map.Cluster != r.Map.Cluster || r.Owned.Without(entry.Slots) != (slots.Set{}) {
		return refusef("the repaired map does not fit shard %d", r.Self)
	}
	if r.Self == Home && r.Map.Placement != nil && s.Map.Placement == nil { // an older build has computed the map
		return refusef("the repaired map lacks the rule of SHARD SPREAD: send SHARD REPAIR to the home")
	}
	if r.Self == Home && entry.Group != r.Group && s.Map.LastID > Home && tx.Version() >= gate.HomeCatalog {
		endSessions(tx)
	}
	if entry.Slots != r.Owned {
		tx.Succeed() // jump key versions past those of the lost keys
	}
	if before, now := r.Map.Shard(Home), s.Map.Shard(Home); before != nil && now != nil && before.Group != now.Group {
		r.CopiedLibraries = 0 // the shard offers the libraries that the home shard may have lost
	}
	r.Group = entry.Group
	r.Map = *s.Map
	r.Owned = entry.Slots
	r.Suspended = false
	r.Halted = 0
	r.PausedUntil = 0
	return nil
}

// Supersede permanently suspends a shard if a newer map assigns its slots, or its role as home shard, to another Raft
// group.
type Supersede struct{ Map *Map }

func (*Supersede) repairs() {}

func (s *Supersede) apply(r *Record, _ *fsm.Txn) error {
	if s.Map == nil {
		return errNoMap
	}
	if r.SupersededBy(s.Map) {
		r.Map = *s.Map
		r.Suspended = true
		r.Halted = 0
	}
	return nil
}

// SupersededBy reports whether this shard is in service although m shows that it has been replaced.
func (r *Record) SupersededBy(m *Map) bool {
	if r.Suspended || m.Cluster != r.Map.Cluster || m.Epoch <= r.Map.Epoch {
		return false
	}
	if entry := m.Shard(r.Self); entry != nil {
		return entry.Group != r.Group
	}
	return !r.Owned.Empty() // otherwise it was drained and removed
}

// PauseMaxMS is the longest Hold.
const PauseMaxMS = 600_000

// Hold implements SHARD HOLD: no move begins for MS milliseconds. It replaces any earlier hold, so 0 ends one.
type Hold struct{ MS int64 }

func (s *Hold) apply(r *Record, tx *fsm.Txn) error {
	switch {
	case r.Self != Home:
		return ErrNotHome
	case s.MS < 0 || s.MS > PauseMaxMS:
		return refusef("moves can be held for 0 to %d milliseconds", PauseMaxMS)
	}
	r.PausedUntil = tx.Now() + s.MS
	return nil
}
