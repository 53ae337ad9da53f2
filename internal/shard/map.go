package shard

import (
	"cmp"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// ID identifies a shard. IDs are never reused, and 0 means no shard.
type ID uint32

// Home is the shard that stores the map, the users and the settings.
const Home ID = 1

// ShardsMax is the largest number of shards.
const ShardsMax = 1024

// DefaultPauseMS is the default of the setting move-pause.
const DefaultPauseMS = 1000

// Map lists the shards and their slots as of the last completed move. Only the home shard changes it. A Map is
// immutable once stored or received.
type Map struct {
	Cluster uint64  // identifies the sharded cluster, and survives a restore
	Epoch   uint64  // increases with every change
	Shards  []Shard // ordered by ID
	LastID  ID
	Moves   uint64 // the number of the latest move, which may be in progress
	Move    *Move  `json:",omitempty"` // the one move in progress

	Placement *slots.Placement `json:",omitempty"` // SHARD SPREAD
	SplitKeys bool             `json:",omitempty"` // SHARD SPLIT-KEYS

	// HomeCatalog is set once all shards have reached gate.HomeCatalog. Until then each has its own sessions and
	// function libraries.
	HomeCatalog bool `json:",omitempty"`

	Manual  bool      `json:",omitempty"` // SHARD BALANCE OFF
	PauseMS int64     `json:",omitempty"` // move-pause; 0: the default
	Goal    *Goal     `json:",omitempty"` // the balancer's goal: see HasGoal
	Order   *Order    `json:",omitempty"` // the pending SHARD MOVE request
	Stuck   slots.Set `json:",omitzero"`  // slots that are too large to move within move-pause
	Problem Problem   `json:",omitzero"`  // why the last move has failed
	Emptied slots.Set `json:",omitzero"`  // the slots whose keys no shard had at the last SHARD REPAIR
}

// Shard is the entry of a shard in the map.
type Shard struct {
	ID       ID
	Group    uint64   // the cluster ID of its Raft group
	Peers    []string // its members' peer addresses
	Slots    slots.Set
	Joining  bool `json:",omitempty"` // it lacks voters, users or settings, and gets no slots yet
	Draining bool `json:",omitempty"` // SHARD REMOVE: it leaves the map once it has no slots
	// HomeChannels is set once the shard has a placement rule and gate.HomeChannels. Its nodes then forward PUBLISH to
	// the home shard.
	HomeChannels bool `json:",omitempty"`
}

// Move is a planned move. Its source may shorten the range.
type Move struct {
	Number   uint64
	From, To ID
	Range    slots.Range
}

// Goal is the slot assignment that the balancer is working towards.
type Goal struct {
	Slots  map[ID]slots.Set
	Uneven bool `json:",omitempty"` // the sizes of the shards stay far apart, because no move would help
}

// Order asks for the slots of a range to be moved to a shard, in as many moves as that takes.
type Order struct {
	Range slots.Range
	To    ID
}

// Problem is the reason why a move has failed. The zero value means no problem.
type Problem struct {
	Cause Cause  `json:",omitempty"`
	Text  string `json:",omitempty"` // for operators
}

// Cause is the kind of a Problem.
type Cause string

// The values of Cause. CausePassing is transient. The others persist until an operator acts.
const (
	CausePassing Cause = "passing" // an election, a timeout, a flush
	CauseFull    Cause = "full"    // the target lacks memory or disk space
	CauseLarge   Cause = "large"   // one slot cannot be moved within move-pause
	CauseVersion Cause = "version" // the two shards have different cluster versions
)

// Shard returns the entry of a shard, or nil.
func (m *Map) Shard(id ID) *Shard {
	i, found := slices.BinarySearchFunc(m.Shards, id, func(s Shard, id ID) int { return cmp.Compare(s.ID, id) })
	if !found {
		return nil
	}
	return &m.Shards[i]
}

// Owner returns the shard that owned slot when the last move ended, or 0.
func (m *Map) Owner(slot uint16) ID {
	for i := range m.Shards {
		if m.Shards[i].Slots.Has(slot) {
			return m.Shards[i].ID
		}
	}
	return 0
}

// Pause returns the move-pause setting: how long a move may fence slots, in milliseconds.
func (m *Map) Pause() int64 { return cmp.Or(m.PauseMS, DefaultPauseMS) }

// strip clears the fields that not every build at the given cluster version can decode, so that all replicas store
// identical bytes.
func (m *Map) strip(version uint32) {
	if version < gate.HomeChannels {
		for i := range m.Shards {
			m.Shards[i].HomeChannels = false
		}
	}
	if version < gate.Placement {
		m.Placement = nil
	}
	if version < gate.SplitKeys {
		m.SplitKeys = false
	}
	if version < gate.HomeCatalog {
		m.HomeCatalog = false
	}
	if version < gate.BalancedBytes {
		m.Goal = nil
	}
}

// Completes reports whether other is a copy of m from which a shard of an earlier cluster version has stripped fields.
func (m *Map) Completes(other *Map) bool {
	return m.Epoch == other.Epoch &&
		(m.HomeCatalog && !other.HomeCatalog || m.Placement != nil && other.Placement == nil ||
			m.SplitKeys && !other.SplitKeys)
}

// moveNumbered returns the move in progress if it has this number, or nil.
func (m *Map) moveNumbered(number uint64) *Move {
	if m.Move == nil || m.Move.Number != number {
		return nil
	}
	return m.Move
}

// dropDrained removes the draining shards that have no slots and no part in a move.
func (m *Map) dropDrained() {
	m.Shards = slices.DeleteFunc(m.Shards, func(s Shard) bool {
		return s.Draining && s.Slots.Empty() && (m.Move == nil || m.Move.To != s.ID)
	})
}
