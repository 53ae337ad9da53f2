package shard

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

var _ = register(new(Enable), new(Disable), new(Enter), new(Learn), new(Admit), new(Announce),
	new(Remove), new(Balance), new(Aim), new(Cancel),
	new(SetPause), new(Place))

// Enable makes a cluster the home shard of a sharded cluster, with all slots.
type Enable struct {
	Group uint64
	Peers []string
}

func (*Enable) founds() {}

func (s *Enable) apply(r *Record, tx *fsm.Txn) error {
	switch {
	case r.Self != 0:
		return nil
	case tx.Following().Active:
		return refusef("sharding cannot be turned on while the cluster follows a server")
	case tx.UsesOtherDatabases():
		return refusef("sharding needs all keys in database 0, and other databases have keys")
	case tx.HasIndexes():
		return refusef("sharding cannot be turned on while there are search indexes")
	}
	s.found(r, tx)
	return nil
}

func (s *Enable) found(r *Record, tx *fsm.Txn) {
	*r = Record{Self: Home, Group: s.Group, Owned: slots.All.Set(), Map: Map{
		Cluster: tx.Rand() | 1,
		Epoch:   1,
		LastID:  Home,
		Shards:  []Shard{{ID: Home, Group: s.Group, Peers: s.Peers, Slots: slots.All.Set()}},
	}}
	r.Map.HomeCatalog = tx.Version() >= gate.HomeCatalog
}

// Disable turns sharding off, which is possible while the home shard is the only shard.
type Disable struct{}

func (*Disable) apply(r *Record, _ *fsm.Txn) error {
	if r.Self != Home || len(r.Map.Shards) > 1 || r.Owned != slots.All.Set() {
		return refusef("sharding can only be turned off while the home is the only shard: see SHARD REMOVE")
	}
	*r = Record{}
	return nil
}

// Enter turns an empty cluster into a shard: the one that the home shard's Map lists under Group.
type Enter struct {
	Group uint64
	Map   *Map
}

func (*Enter) founds() {}

func (s *Enter) apply(r *Record, tx *fsm.Txn) error {
	if r.Self != 0 {
		return (&Learn{s.Map}).apply(r, tx)
	}
	if s.Map == nil {
		return errNoMap
	}
	i := slices.IndexFunc(s.Map.Shards, func(e Shard) bool { return e.Group == s.Group })
	switch {
	case i < 0 || !s.Map.Shards[i].Slots.Empty():
		return refusef("the map does not list this cluster as a new shard")
	case tx.HasKeys() || tx.Following().Active:
		return refusef("a new shard must be empty, and this cluster has keys or follows a server")
	}
	*r = Record{Self: s.Map.Shards[i].ID, Group: s.Group, Map: *s.Map}
	return nil
}

const errNoMap Refusal = "ERR the step lacks a map"

// Learn stores a copy of the home shard's map, unless the shard has a newer one.
type Learn struct{ Map *Map }

func (s *Learn) apply(r *Record, tx *fsm.Txn) error {
	switch {
	case s.Map == nil:
		return errNoMap
	case s.Map.Cluster != r.Map.Cluster:
		return refusef("this shard belongs to another cluster")
	case r.Self == Home:
		return nil
	case s.Map.Completes(&r.Map) && tx.Version() >= gate.HomeCatalog:
	case s.Map.Epoch <= r.Map.Epoch:
		return nil
	}
	r.Map = *s.Map
	r.forgetEndedMove()
	r.Suspended = !r.Listed() && !r.Owned.Empty()
	return nil
}

// forgetEndedMove drops a pending incoming move that is no longer in the map. The home shard ends a committed move only
// after the target has settled, so this one must have been aborted.
func (r *Record) forgetEndedMove() {
	if r.In.Pending() && r.Map.moveNumbered(r.In.Move) == nil {
		r.In.Phase = Dropped
	}
}

// changeMap applies a change to the map and increments its epoch. It fails except on the home shard.
func (r *Record) changeMap(change func(m *Map) error) error {
	if r.Self != Home {
		return ErrNotHome
	}
	if err := change(&r.Map); err != nil {
		return err
	}
	r.Map.dropDrained()
	r.Map.Epoch++
	r.forgetEndedMove()
	return nil
}

// Admit adds a shard to the map.
type Admit struct {
	Group uint64
	Peers []string
}

func (s *Admit) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		switch i := slices.IndexFunc(m.Shards, func(e Shard) bool { return e.Group == s.Group }); {
		case i >= 0 && m.Shards[i].Joining:
			return nil
		case i >= 0:
			return refusef("shard %d has the same cluster id already", m.Shards[i].ID)
		case len(m.Shards) >= ShardsMax:
			return refusef("a cluster has at most %d shards", ShardsMax)
		}
		m.LastID++
		m.Shards = append(m.Shards, Shard{ID: m.LastID, Group: s.Group, Peers: s.Peers, Joining: true})
		return nil
	})
}

// Announce updates a shard's addresses, and clears Shard.Joining if Ready is set.
type Announce struct {
	ID    ID
	Group uint64
	Peers []string
	Ready bool

	HomeChannels bool `json:",omitempty"` // see Shard
}

func (s *Announce) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		e := m.Shard(s.ID)
		if e == nil || e.Group != s.Group {
			return errNoShard(s.ID)
		}
		e.Peers = s.Peers
		e.HomeChannels = s.HomeChannels
		e.Joining = e.Joining && !s.Ready
		return nil
	})
}

func errNoShard(id ID) error { return refusef("there is no shard %d", id) }

// Remove starts draining a shard. Down is set if the shard is unreachable.
type Remove struct {
	ID   ID
	Down bool
}

func (s *Remove) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		switch e := m.Shard(s.ID); {
		case e == nil:
			return errNoShard(s.ID)
		case s.ID == Home:
			return refusef("the home shard cannot be removed")
		case s.Down && (!e.Slots.Empty() || m.Move != nil && m.Move.To == s.ID):
			return refusef(
				"shard %d is down, and its keys would be lost: start it, or restore it and send SHARD REPAIR", s.ID)
		default:
			e.Draining = true
			m.Goal = nil
		}
		if m.Order != nil && m.Order.To == s.ID {
			m.Order = nil
		}
		return nil
	})
}

// Balance turns the balancer on or off. It also cancels an Order and a Goal, and lets stuck slots be tried again.
type Balance struct{ On bool }

func (s *Balance) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		m.Manual = !s.On
		m.Goal = nil
		m.Order = nil
		m.Stuck = slots.Set{}
		m.Problem = Problem{}
		return nil
	})
}

// Aim sets the goal of the balancer, unless the map has changed since it was planned.
type Aim struct {
	Epoch uint64
	Goal  *Goal
}

func (*Aim) since() uint32 { return gate.BalancedBytes }

func (s *Aim) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		if s.Epoch != m.Epoch || s.Goal == nil || !m.fits(s.Goal) {
			return refusef("the goal does not fit the map")
		}
		m.Goal = s.Goal
		return nil
	})
}

// Cancel turns the balancer off and stops all draining.
type Cancel struct{}

func (*Cancel) since() uint32 { return gate.BalancedBytes }

func (*Cancel) apply(r *Record, tx *fsm.Txn) error {
	if err := new(Balance).apply(r, tx); err != nil {
		return err
	}
	for i := range r.Map.Shards {
		r.Map.Shards[i].Draining = false
	}
	return nil
}

// SetPause sets move-pause, and lets stuck slots be tried again.
type SetPause struct{ MS int64 }

func (s *SetPause) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		m.PauseMS = s.MS
		m.Stuck = slots.Set{}
		m.Problem = Problem{}
		return nil
	})
}

// Place stores an Order.
type Place Order

func (s *Place) apply(r *Record, _ *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		switch e := m.Shard(s.To); {
		case !s.Range.Valid():
			return refusef("invalid range of slots")
		case e == nil:
			return errNoShard(s.To)
		case e.Joining || e.Draining:
			return refusef("shard %d takes no slots while it joins or is being removed", s.To)
		case !m.Manual:
			return refusef("the balancer would undo the move: send SHARD BALANCE OFF first")
		case m.Order != nil && *m.Order != Order(*s):
			return refusef("slots %s are still moving to shard %d: wait, or cancel that with SHARD BALANCE OFF",
				m.Order.Range, m.Order.To)
		}
		m.Order = (*Order)(s)
		m.Stuck = m.Stuck.Without(s.Range.Set())
		m.Problem = Problem{}
		m.endFilledOrder()
		return nil
	})
}

// endFilledOrder removes the order once its target owns all the requested slots and no move could take them away.
func (m *Map) endFilledOrder() {
	if m.Order != nil && m.Move == nil && m.Shard(m.Order.To).Slots.Covers(m.Order.Range) {
		m.Order = nil
	}
}
