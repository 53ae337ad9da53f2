package shard

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

var _ = register(new(Spread), new(SplitKeys))

// Transient errors from Spread.
const (
	ErrMoveUnderWay Refusal = "TRYAGAIN the rule cannot change while slots move: wait, or send SHARD HOLD first"
	ErrNewShard     Refusal = "TRYAGAIN a shard has joined meanwhile"
)

// Spread sets the placement rule, which determines the keys that are distributed by slot. It never changes the shard of
// an existing key: either the home shard owns all slots, or the rule only adds prefixes that have no keys. Checking
// that may take several steps, so the sender repeats the step until the rule appears in the map.
type Spread struct {
	Placement slots.Placement
	// Enable, if set, makes the step turn sharding on. It then does nothing if sharding is on already.
	Enable *Enable `json:",omitempty"`
	// LastID is the Map.LastID at which the sender verified that all shards have reached gate.Placement.
	LastID ID `json:",omitempty"`
}

func (*Spread) founds()       {}
func (*Spread) since() uint32 { return gate.Placement }

func (s *Spread) apply(r *Record, tx *fsm.Txn) error {
	p := &s.Placement
	switch {
	case s.Enable == nil && r.Self == 0:
		return ErrOff
	case s.Enable != nil && r.Self != 0, p.Equal(r.Map.Placement):
		return nil
	case s.Enable == nil && r.Self != Home:
		return ErrNotHome
	case tx.Following().Active:
		return refusef("no keys can be spread while the cluster follows a server: cut over first")
	}
	if err := CheckPlacement(p); err != nil {
		return err
	}
	if found := tx.OverlappingIndexes(p); len(found) > 0 {
		return refusef("the search index %.100q covers keys that would be spread", found[0].Name)
	}
	if s.Enable != nil {
		s.Enable.found(r, tx)
	} else if ready, err := s.prepare(r, tx); !ready {
		return err
	}
	return r.changeMap(func(m *Map) error {
		m.Placement = p
		return nil
	})
}

// prepare reports whether the rule of a sharded cluster may change now.
func (s *Spread) prepare(r *Record, tx *fsm.Txn) (ready bool, _ error) {
	hasAll := r.Owned.Covers(slots.All)
	switch {
	case !hasAll && !s.Placement.Covers(r.Map.Placement):
		return false, refusef("keys that are spread must stay so while other shards have slots: " +
			"name their database and prefixes too, or move all slots to the home first")
	case s.LastID != r.Map.LastID:
		return false, ErrNewShard
	case r.Map.Move != nil:
		return false, ErrMoveUnderWay
	case hasAll:
		return true, nil
	}
	found, done := tx.Propose(&s.Placement)
	if found {
		return false, refusef("the home has keys that would be spread: delete them, or first move all slots to it")
	}
	return done, nil
}

// CheckPlacement returns a Refusal unless a rule is within its bounds.
func CheckPlacement(p *slots.Placement) error {
	if p.DB < 0 || p.DB >= fsm.Databases {
		return refusef("DB index is out of range")
	}
	if err := p.CheckPrefixes(); err != nil {
		return refusef("%v", err)
	}
	return nil
}

// SplitKeys sets Map.SplitKeys.
type SplitKeys struct{ On bool }

func (*SplitKeys) since() uint32 { return gate.SplitKeys }

func (s *SplitKeys) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		m.SplitKeys = s.On
		return nil
	})
}

// CheckVersion returns a Refusal if the cluster version of a shard is below the one that a command needs.
func CheckVersion(command string, needed uint32, id ID, version uint32) error {
	if version >= needed {
		return nil
	}
	return refusef("%s needs cluster version %d, and shard %d is at %d: see version_held_by in RAFT STATUS",
		command, needed, id, version)
}

// storePlacement updates an ownership to the map's placement rule, once that is safe.
func (r *Record) storePlacement(tx *fsm.Txn, o *fsm.Ownership) {
	rule := &o.Rule
	switch p := r.Map.Placement; {
	case p.Equal(rule.Placement):
	case r.Suspended: // the map may be a successor's, which does not describe these rows
	case tx.Hidden().Rows != 0 && !p.Covers(rule.Placement):
		// The shard has returned all its slots and needs the old rule to purge them. It receives no new slots until
		// then.
	default:
		r.setRule(o, p)
	}
}

func (r *Record) setRule(o *fsm.Ownership, p *slots.Placement) {
	o.Placement = p
	o.IsHome = p != nil && r.Self == Home
	o.Proposed = nil
	o.Searched = 0
}
