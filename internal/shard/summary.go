package shard

import (
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// Summary describes a sharded cluster for operators. SHARD LIST, INFO, redoubt status and the status page show it.
type Summary struct {
	Self      ID     `json:"self"`  // the shard of the node that has made the summary
	State     State  `json:"state"` // of that shard
	Epoch     uint64 `json:"epoch"`
	Balance   bool   `json:"balance"`  // the balancer is on
	Balanced  bool   `json:"balanced"` // no move is in progress or due
	PauseMS   int64  `json:"move_pause_ms"`
	Spread    string `json:"spread,omitempty"` // the arguments of SHARD SPREAD
	SplitKeys bool   `json:"split_keys,omitempty"`
	Replaced  bool   `json:"replaced,omitempty"` // a repair has given the slots of this shard to others

	Shards  []ShardSummary `json:"shards"`
	Move    *MoveSummary   `json:"move,omitempty"`
	Order   *OrderSummary  `json:"order,omitempty"`
	Stuck   slots.Set      `json:"stuck"`
	Problem Problem        `json:"problem,omitzero"`
}

// State is the condition of a shard in one word.
type State string

// The values of State.
const (
	StateOK        State = "ok"
	StateJoining   State = "joining"   // it gets no slots yet
	StateDraining  State = "draining"  // its slots are moving away
	StateDown      State = "down"      // it cannot be reached, or has no leader
	StateSuspended State = "suspended" // it waits for SHARD REPAIR
	StateHalted    State = "halted"    // it has lost acknowledged writes, and waits for the operator
	StateRemoved   State = "removed"   // the map no longer lists it, and its nodes can be stopped
)

// ShardSummary describes one shard. For a shard that is down, the statistics are the last ones reported.
type ShardSummary struct {
	ID        ID        `json:"id"`
	State     State     `json:"state"`
	Slots     slots.Set `json:"slots"`
	SlotCount int       `json:"slot_count"`
	Leader    Member    `json:"leader,omitzero"`
	Members   []Member  `json:"members"`
	Keys      int64     `json:"keys"`
	Bytes     int64     `json:"bytes"`
	MaxMemory int64     `json:"maxmemory"`
	Full      bool      `json:"full,omitempty"`
	Writes    int64     `json:"writes_per_sec"`
	Commands  int64     `json:"commands_per_sec"`
}

// MoveSummary describes the move in progress.
type MoveSummary struct {
	Number uint64      `json:"number"`
	From   ID          `json:"from"`
	To     ID          `json:"to"`
	Range  slots.Range `json:"range"`
	Phase  Phase       `json:"phase"`        // of the target, or Planned
	Copied int64       `json:"copied_bytes"` // never more than Total
	Total  int64       `json:"total_bytes"`
}

// Planned is the phase of a move that the target has not opened yet.
const Planned Phase = "planned"

// OrderSummary describes what SHARD MOVE has asked for.
type OrderSummary struct {
	Range slots.Range `json:"range"`
	To    ID          `json:"to"`
	Left  int         `json:"slots_left"`
}

// Removed reports whether SHARD REMOVE has taken this shard out of the map.
func (r *Record) Removed() bool { return !r.Suspended && !r.Listed() && r.Owned.Empty() }

// Summary describes the cluster according to m, which is the view's own map or a newer one.
func (v *View) Summary(m *Map) *Summary {
	s := &Summary{
		Self:      v.Self,
		State:     StateRemoved,
		Epoch:     m.Epoch,
		Balance:   !m.Manual,
		Balanced:  m.Balanced() && !v.awaitsScan(m),
		PauseMS:   m.Pause(),
		Spread:    m.Placement.String(),
		SplitKeys: m.SplitKeys,
		Stuck:     m.Stuck,
		Problem:   m.Problem,
	}
	for i := range m.Shards {
		entry := &m.Shards[i]
		s.Shards = append(s.Shards, summarize(entry, v.Report(entry.ID)))
		if entry.ID == v.Self && entry.Group == v.Group {
			s.State = s.Shards[i].State
		}
	}
	if v.Suspended {
		s.Replaced = !v.Listed()
		s.State = StateSuspended
	}
	if m.Move != nil {
		s.Move = summarizeMove(m.Move, v.Report(m.Move.To))
	}
	if o := m.Order; o != nil {
		left := m.Lacking(*o)
		s.Order = &OrderSummary{Range: o.Range, To: o.To, Left: left.Len()}
	}
	return s
}

// awaitsScan reports whether the shard sizes differ widely and the balancer has not yet scanned them.
func (v *View) awaitsScan(m *Map) bool {
	isOld := func(r Report) bool { return r.Version < gate.BalancedBytes }
	return !m.Manual && v.Uneven() && (!m.HasGoal() || !m.Goal.Uneven) && !slices.ContainsFunc(v.Reports, isOld)
}

// Lacking returns the slots of an order that its target does not have yet.
func (m *Map) Lacking(o Order) slots.Set {
	if to := m.Shard(o.To); to != nil {
		return o.Range.Set().Without(to.Slots)
	}
	return o.Range.Set()
}

func summarize(entry *Shard, r *Report) ShardSummary {
	if r == nil {
		r = new(Report)
	}
	s := ShardSummary{
		ID:        entry.ID,
		State:     StateOK,
		Slots:     entry.Slots,
		SlotCount: entry.Slots.Len(),
		Members:   r.Members,
		Keys:      r.Keys,
		Bytes:     r.Bytes,
		MaxMemory: r.MaxMemory,
		Full:      r.Full,
		Writes:    r.Writes,
		Commands:  r.Commands,
	}
	if leader := r.Master(); leader != nil {
		s.Leader = *leader
	}
	switch {
	case !r.Up:
		s.State = StateDown
		s.Writes = 0
		s.Commands = 0
	case r.Halted:
		s.State = StateHalted
	case r.Suspended:
		s.State = StateSuspended
	case entry.Draining:
		s.State = StateDraining
	case entry.Joining:
		s.State = StateJoining
	}
	return s
}

func summarizeMove(move *Move, target *Report) *MoveSummary {
	s := &MoveSummary{Number: move.Number, From: move.From, To: move.To, Range: move.Range, Phase: Planned}
	if target == nil || target.In.Move != move.Number {
		return s
	}
	s.Phase = target.In.Phase
	switch s.Phase {
	case Opened:
		s.Range = target.In.Range
		s.Total = target.In.Total
		s.Copied = min(target.Hidden.Bytes, target.In.Total)
	case Readied, Mine:
		s.Range = target.In.Range
		s.Total = target.In.Total
		s.Copied = target.In.Total
	}
	return s
}
