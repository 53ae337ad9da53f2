package shard

import (
	"encoding/json"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
)

// Record is one shard's replicated sharding state. It is stored as JSON in fsm.Ownership.Note, and is immutable once
// stored or received.
type Record struct {
	Self  ID
	Group uint64 // the cluster ID under which this shard is listed in the map
	Map   Map
	Owned slots.Set
	Out   Outgoing `json:",omitzero"` // the last move from this shard
	In    Incoming `json:",omitzero"` // the last move to this shard
	// Purged is where the deletion of hidden rows continues.
	Purged fsm.PurgeCursor `json:",omitempty"`
	// Copied counts the times the shard has copied the home shard's users and settings.
	Copied uint64 `json:",omitempty"`
	// CopiedLibraries counts the times it has copied the home shard's function libraries.
	CopiedLibraries uint64 `json:",omitempty"`
	// Sweeps is the number of the last announced session sweep, and Swept of the last one that deleted sessions.
	Sweeps, Swept uint64 `json:",omitempty"`
	// Suspended is fsm.Ownership.Suspended: the shard serves nothing until SHARD REPAIR.
	Suspended bool `json:",omitempty"`
	// Halted is the token of the SHARD REPAIR that has frozen this record, or 0. The shard still serves its slots.
	Halted uint64 `json:",omitempty"`
	// Uncounted means that Respread may have hidden rows, which the next Narrow counts.
	Uncounted bool `json:",omitempty"`
	// PausedUntil is the home shard's log time before which no move may begin.
	PausedUntil int64 `json:"HeldUntil,omitempty"`
}

// Phase is a shard's progress in a move.
type Phase string

// The phases of the source. Gone and Kept are its decision, which is final.
const (
	Fenced Phase = "fenced"
	Gone   Phase = "gone"
	Kept   Phase = "kept"
)

// The phases of the target.
const (
	Opened  Phase = "open"
	Readied Phase = "ready"
	Mine    Phase = "mine"
	Dropped Phase = "dropped"
)

// Outgoing is the source's state in a move. The source logs nothing about a move before the fence.
type Outgoing struct {
	Move      uint64
	Phase     Phase
	To        ID
	Range     slots.Range
	Time      int64   `json:",omitempty"` // the source's log time at Gone
	Version   uint64  `json:",omitempty"` // the highest key version at Gone
	Timestamp int64   `json:",omitempty"` // at Gone: see fsm.Timestamp
	Problem   Problem `json:",omitzero"`  // the reason for Kept
}

// Incoming is the target's state in a move.
type Incoming struct {
	Move   uint64
	Phase  Phase
	From   ID
	Range  slots.Range
	Token  uint64 // identifies the mover that opened the move
	Pieces int64  // stored so far
	Shift  int64  // the assumed lead of this shard's log time over the source's, in ms
	Begun  int64  // the log time at Open
	Heard  int64  // the log time of the mover's last step
	Total  int64  // the bytes that the mover has announced, for status reports
}

// Decided reports whether the source has decided a move.
func (o *Outgoing) Decided(move uint64) bool {
	return o.Move > move || o.Move == move && o.Phase != Fenced
}

// Pending reports whether the target waits for pieces, or for the decision of the source.
func (in *Incoming) Pending() bool { return in.Phase == Opened || in.Phase == Readied }

// Serves reports whether this shard serves a slot, or slots.Home.
func (r *Record) Serves(place uint16) bool {
	return r.Owned.Has(place) || place == slots.Home && r.Self == Home
}

// ForwardsMessages reports whether this shard forwards PUBLISH to the home shard. Without a placement rule, only a
// drained shard does, because subscribers stop listening to it before it learns of its removal.
func (r *Record) ForwardsMessages() bool {
	return r.Self != Home && (r.Map.Placement != nil || r.Out.Phase == Gone && r.Owned.Empty())
}

// HasAllKeys reports whether no other shard serves keys.
func (r *Record) HasAllKeys() bool {
	return r.Owned.Covers(slots.All) && (r.Self == Home || r.Map.Placement == nil)
}

// Owner returns the shard that serves a slot, or slots.Home, as far as this shard knows, or 0.
func (r *Record) Owner(slot uint16) ID {
	switch {
	case slot == slots.Home:
		return Home
	case r.Owned.Has(slot):
		return r.Self
	case r.Out.Phase == Gone && r.Out.Range.Has(slot) && r.Map.moveNumbered(r.Out.Move) != nil:
		return r.Out.To
	}
	if owner := r.Map.Owner(slot); owner != r.Self {
		return owner
	}
	return 0
}

// Slots returns the slots for which Owner returns id.
func (r *Record) Slots(id ID) (set slots.Set) {
	if id == r.Self {
		return r.Owned
	}
	if s := r.Map.Shard(id); s != nil {
		set = s.Slots
	}
	if r.Out.Phase == Gone && r.Out.To == id && r.Map.moveNumbered(r.Out.Move) != nil {
		set = set.Union(r.Out.Range.Set())
	}
	return set.Without(r.Owned)
}

// Listed reports whether this shard is in the map. It is false after SHARD REMOVE, or once a restored copy has replaced
// the shard.
func (r *Record) Listed() bool {
	s := r.Map.Shard(r.Self)
	return s != nil && s.Group == r.Group
}

// Decode returns the record that is stored with an ownership. Both are nil while sharding is off.
func Decode(o *fsm.Ownership) (*Record, error) {
	if o == nil {
		return nil, nil
	}
	r := new(Record)
	if err := json.Unmarshal(o.Note, r); err != nil {
		return nil, fmt.Errorf("record of the shard: %w", err)
	}
	r.Suspended = o.Suspended
	return r, nil
}

// store persists the record, along with the served, fenced and awaited slots derived from it.
func (r *Record) store(tx *fsm.Txn) {
	o := &fsm.Ownership{Served: r.Owned, Suspended: r.Suspended}
	if old := tx.Ownership(); old != nil {
		o.Flushed = old.Flushed
		o.Rule = old.Rule
	}
	r.Map.strip(tx.Version())
	r.storePlacement(tx, o)
	if r.Out.Phase == Fenced {
		o.Fenced = r.Out.Range.Set()
	}
	if r.In.Phase == Readied {
		o.Awaited = r.In.Range.Set()
	}
	o.Note, _ = json.Marshal(r) // cannot fail: a Record has only plain fields
	tx.SetOwnership(o)
}
