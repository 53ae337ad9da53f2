package shard

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// The steps of SHARD REPAIR, in their order:
//
//	every shard                  Halt
//	every shard, the home first  Narrow, Clear..., Resume
//
// A restored home with an outdated rule of SHARD SPREAD first clears its hidden rows, and logs Respread.
//
// A halted record changes only by steps with the token of the halt. So the records from which a repair has computed its
// result are still those that it changes, and a later repair makes the remaining steps of an earlier one fail.
var _ = register(new(Halt), new(Narrow), new(Clear), new(Resume), new(Supersede), new(Hold))

const (
	errOvertaken Refusal = "ERR another SHARD REPAIR has taken over"
	errPaused    Refusal = "ERR moves are on hold"
)

// Halt freezes the record of a shard. It decides a fenced move, so that no write waits for the repair.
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

// Narrow ends the incoming move of a halted shard, and hides the rows of outdated claims.
type Narrow struct {
	Token uint64
	Take  bool      // the shard takes the slots for which it is ready
	Drop  slots.Set // all among Record.Owned
	Size  fsm.Size  // of the rows of Drop; with Record.Uncounted, of all slots that the shard does not keep
}

func (*Narrow) repairs() {}

func (s *Narrow) apply(r *Record, tx *fsm.Txn) error {
	switch err := r.checkHalted(s.Token); {
	case err != nil:
		return err
	case s.Drop != (slots.Set{}) && !r.Suspended:
		return refusef("a shard in service keeps its slots")
	case s.Take && r.In.Phase == Readied:
		r.In.Phase, r.Owned = Mine, r.Owned.Union(r.In.Range.Set())
		tx.SetHidden(fsm.Size{})
		tx.Succeed() // the highest version at the source may be lost
	case r.In.Pending():
		r.In.Phase = Dropped
	}
	if kept := r.Owned.Without(s.Drop); kept != r.Owned || r.Uncounted {
		hidden := tx.Hidden()
		hidden.Rows = hidden.Rows + s.Size.Rows
		hidden.Expires = hidden.Expires + s.Size.Expires
		hidden.Bytes = hidden.Bytes + s.Size.Bytes
		r.Owned = kept
		r.Uncounted = false
		tx.SetHidden(hidden)
	}
	return nil
}

// Clear is Purge for a halted shard.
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
		tx.Succeed() // the keys that were lost had versions, too
	}
	if before, now := r.Map.Shard(Home), s.Map.Shard(Home); before != nil && now != nil && before.Group != now.Group {
		r.CopiedLibraries = 0 // the shard offers the libraries that the home may have lost
	}
	r.Group = entry.Group
	r.Map = *s.Map
	r.Owned = entry.Slots
	r.Suspended = false
	r.Halted = 0
	r.PausedUntil = 0
	return nil
}

// Supersede suspends a shard for good if a newer map has given its slots, or its place as the home, to another Raft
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

// SupersededBy reports whether a map shows that this shard must not serve, although it does.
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

// Hold pauses moves: none begins for some time. It replaces an earlier pause, so 0 ends one. The name is that of the
// step in the log, and of SHARD HOLD.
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
