package shard

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

var _ = register(new(Adopt), new(Respread))

// Adopt turns a standalone cluster into a map's home shard, as if restored from a backup that predates the first move.
// It deletes nothing. A subsequent repair completes the change.
type Adopt struct{ Map *Map }

func (*Adopt) founds()       {}
func (*Adopt) repairs()      {}
func (*Adopt) since() uint32 { return gate.NewHome }

func (s *Adopt) apply(r *Record, tx *fsm.Txn) error {
	switch {
	case s.Map == nil || s.Map.Shard(Home) == nil:
		return errNoMap
	case r.Self == Home && r.Map.Cluster == s.Map.Cluster:
		return nil
	case r.Self != 0 && !r.Solitary():
		return refusef("a new home must be a cluster without other shards")
	case tx.Hidden().Rows != 0:
		return errLeftovers
	case tx.Following().Active:
		return refusef("a cluster that follows a server cannot become the home")
	}
	if reason := misfit(tx, s.Map.Placement); reason != "" {
		return refusef("%s", reason)
	}
	*r = Record{Self: Home, Group: s.Map.Shard(Home).Group, Map: *s.Map, Suspended: true}
	r.Map.Epoch = 0
	r.Map.Moves = 0
	r.Map.Move = nil
	if tx.HasKeys() { // otherwise the repair reports the slots of the lost home as lacking
		r.Owned = slots.All.Set()
	}
	tx.Succeed()
	r.imposeRule(tx, s.Map.Placement)
	return nil
}

// Solitary reports whether the shard is a home shard without other shards.
func (r *Record) Solitary() bool { return r.Self == Home && len(r.Map.Shards) == 1 }

// Respread updates a restored home shard to the cluster's current placement rule. Under the backup's rule, the repair
// would delete keys that have since become home keys.
type Respread struct {
	Token     uint64
	Placement *slots.Placement
}

func (*Respread) repairs()      {}
func (*Respread) since() uint32 { return gate.Placement }

func (s *Respread) apply(r *Record, tx *fsm.Txn) error {
	switch err := r.checkHalted(s.Token); {
	case err != nil:
		return err
	case r.Self != Home || !r.Suspended:
		return refusef("a repair changes only the rule of a restored home")
	case r.In.Pending() || tx.Hidden().Rows != 0: // the rows could become home keys
		return errLeftovers
	}
	if reason := misfit(tx, s.Placement); reason != "" {
		return refusef("%s. To change that, send it SHARD REPAIR ALONE, and afterwards SHARD REPAIR HOME", reason)
	}
	r.Uncounted = true
	r.imposeRule(tx, s.Placement)
	return nil
}

// misfit describes data on the home shard that conflicts with a placement rule, or returns "".
func misfit(tx *fsm.Txn, p *slots.Placement) string {
	if p == nil && tx.UsesOtherDatabases() {
		return "the shards use only database 0, and this home has keys in others"
	}
	if found := tx.OverlappingIndexes(p); len(found) > 0 {
		return fmt.Sprintf("the search index %.100q of this home covers keys that are spread", found[0].Name)
	}
	return ""
}

// imposeRule changes the rule of a suspended shard, which does not follow its map.
func (r *Record) imposeRule(tx *fsm.Txn, p *slots.Placement) {
	o := new(fsm.Ownership)
	if old := tx.Ownership(); old != nil {
		*o = *old
	}
	r.setRule(o, p)
	tx.SetOwnership(o)
}
