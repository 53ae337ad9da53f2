package shard

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
)

// The steps of a move, in their order:
//
//	home     Begin
//	target   Open, Piece...
//	source   Fence
//	target   Piece..., Ready
//	source   Leave or Keep
//	target   Settle, or Abandon before Ready
//	both     Purge...
//	home     End
var _ = register(new(Begin), new(Open), new(Piece), new(Fence), new(Ready), new(Leave), new(Keep), new(Settle),
	new(Abandon), new(Purge), new(End))

// FlushQuietMS is how long a shard stays out of moves after a flush. Clients flush shards one at a time, so keys moving
// from an unflushed shard to a flushed one would survive.
const FlushQuietMS = 10_000

const (
	errNotPlanned Refusal = "ERR this move is not under way"
	errDecided    Refusal = "ERR the move is decided"
	errNotFenced  Refusal = "ERR the slots are not fenced"
	errOpened     Refusal = "ERR the move was opened before"
	errNotOpen    Refusal = "ERR the move is not open"
	errToken      Refusal = "ERR another mover has opened the move"
	errMissing    Refusal = "ERR the pieces do not add up"
	errPromised   Refusal = "ERR the target waits for the decision of the source"
	errLeftovers  Refusal = "ERR rows of an earlier move are not deleted yet"
	errFlushed    Refusal = "ERR the shard was flushed a moment ago"
	errDrift      Refusal = "ERR the times of the two logs have drifted apart, so keys would expire early"
)

// Begin records a new move in the map. See mover.Agent for the protocol.
type Begin Move

func (s *Begin) apply(r *Record, tx *fsm.Txn) error {
	if tx.Now() < r.PausedUntil {
		return errPaused
	}
	return r.changeMap(func(m *Map) error {
		from, to := m.Shard(s.From), m.Shard(s.To)
		isNext := m.Move == nil && s.Number == m.Moves+1
		sourceOwns := from != nil && s.Range.Valid() && from.Slots.Covers(s.Range)
		targetAccepts := to != nil && to != from && !to.Joining && !to.Draining
		if !isNext || !sourceOwns || !targetAccepts {
			return refusef("the move does not fit the map")
		}
		if m.Manual && m.Order == nil && !from.Draining && tx.Version() >= gate.BalancedBytes {
			return refusef("the move was cancelled")
		}
		m.Move = (*Move)(s)
		m.Moves = s.Number
		return nil
	})
}

// checkQuiet returns an error if the shard cannot take part in a new move yet.
func checkQuiet(tx *fsm.Txn) error {
	if flushed := tx.Ownership().Flushed; flushed != 0 && tx.Now() < flushed+FlushQuietMS {
		return errFlushed
	}
	if tx.Hidden().Rows != 0 {
		return errLeftovers
	}
	return nil
}

// Open prepares the target to receive pieces from the mover identified by Token.
type Open struct {
	Move    uint64
	Token   uint64
	Range   slots.Range
	Bytes   int64  // the size of the slots
	Time    int64  // the source's log time, read before this step was sent
	Version uint32 // the cluster version of the source
	// Shift is the log time offset that preserves wall-clock expiry times. It is nil unless the two shards' clocks
	// agree: see gate.ExactTimes.
	Shift *int64 `json:",omitempty"`
	// Expiring is set if every key in the slots has a TTL.
	Expiring bool `json:",omitempty"`
}

func (s *Open) apply(r *Record, tx *fsm.Txn) error {
	move := r.Map.moveNumbered(s.Move)
	switch {
	case move == nil || move.To != r.Self || !s.Range.Valid() || !move.Range.Covers(s.Range):
		return errNotPlanned
	case r.In.Move == s.Move && r.In.Phase == Opened && r.In.Token == s.Token:
		return nil
	case r.In.Move >= s.Move:
		return errOpened
	case s.Version != tx.Version():
		return ErrVersion
	case !tx.HasRoomFor(s.Bytes, s.Expiring):
		return ErrFull
	}
	if err := checkQuiet(tx); err != nil {
		return err
	}
	r.Purged = fsm.PurgeCursorAt(s.Range.First)
	r.In = Incoming{
		Move:  s.Move,
		Phase: Opened,
		From:  move.From,
		Range: s.Range,
		Token: s.Token,
		Total: s.Bytes,
		Shift: tx.Now() - s.Time + 1, // both times are rounded down
		Begun: tx.Now(),
		Heard: tx.Now(),
	}
	if s.Shift != nil {
		r.In.Shift = *s.Shift
	}
	return nil
}

// checkOpen returns an error unless the target is accepting pieces from this mover.
func (in *Incoming) checkOpen(tx *fsm.Txn, move, token uint64) error {
	switch {
	case in.Move != move || in.Phase != Opened:
		return errNotOpen
	case in.Token != token:
		return errToken
	case tx.Ownership().Flushed >= in.Begun:
		return errFlushed
	}
	return nil
}

// Piece stores a piece of fsm.SlotSnapshot.Export at the target. Pieces are numbered from 0.
type Piece struct {
	Move   uint64
	Token  uint64
	Number int64
	Data   []byte `json:"-"`
}

func (s *Piece) apply(r *Record, tx *fsm.Txn) error {
	switch err := r.In.checkOpen(tx, s.Move, s.Token); {
	case err != nil:
		return err
	case s.Number < r.In.Pieces:
		return nil
	case s.Number > r.In.Pieces:
		return errMissing
	}
	if err := r.importPiece(tx, r.In.Range, s.Data); err != nil {
		tx.CutOff(Reply(err)) // undoes the rows that were stored before the error
	}
	r.In.Pieces++
	r.In.Heard = tx.Now()
	return nil
}

// Fence blocks writes to the moving slots on the source.
type Fence struct {
	Move  uint64
	Range slots.Range
}

func (s *Fence) apply(r *Record, tx *fsm.Txn) error {
	move := r.Map.moveNumbered(s.Move)
	switch {
	case move == nil || move.From != r.Self || !s.Range.Valid() || !move.Range.Covers(s.Range):
		return errNotPlanned
	case r.Out.Decided(s.Move):
		return errDecided
	case !r.Owned.Covers(s.Range), r.Out.Move == s.Move && r.Out.Range != s.Range:
		return errNotPlanned
	}
	if err := checkQuiet(tx); err != nil {
		return err
	}
	r.Out = Outgoing{Move: s.Move, Phase: Fenced, To: move.To, Range: s.Range}
	return nil
}

// Ready is the target's promise to keep the copied rows until the source decides.
type Ready struct {
	Move   uint64
	Token  uint64
	Pieces int64
	Size   fsm.Size // the expected size of the rows on the target
}

func (s *Ready) apply(r *Record, tx *fsm.Txn) error {
	if r.In.Move == s.Move && r.In.Phase == Readied && r.In.Token == s.Token {
		return nil
	}
	if err := r.In.checkOpen(tx, s.Move, s.Token); err != nil {
		return err
	}
	if r.In.Pieces != s.Pieces || tx.Hidden() != s.Size {
		return errMissing
	}
	// Both the slots and the target may have grown since Open.
	if tx.Version() >= gate.RoomForMoves && !tx.HasRoomFor(s.Size.Bytes, s.Size.Expires == s.Size.Rows) {
		return ErrFull
	}
	r.In.Phase = Readied
	r.In.Heard = tx.Now()
	return nil
}

// Leave commits a move: the source stops serving the slots.
type Leave struct {
	Move  uint64
	Range slots.Range
	Size  fsm.Size // the size of the rows on the source
	// NotBefore is the target's log time at Ready, minus the shift and a tolerance. If the source's log time is
	// earlier, the clocks have drifted and keys would expire early on the target.
	NotBefore int64
}

func (s *Leave) apply(r *Record, tx *fsm.Txn) error {
	switch {
	case r.Out.Move == s.Move && r.Out.Phase == Gone:
		return nil
	case r.Out.Move != s.Move || r.Out.Phase != Fenced || r.Out.Range != s.Range:
		return errNotFenced
	case tx.Now() < s.NotBefore:
		return errDrift
	}
	r.Out.Phase = Gone
	r.Out.Time = tx.Now()
	r.Out.Version = tx.HighestVersion()
	if tx.Version() >= gate.RisingTime {
		r.Out.Timestamp = tx.Timestamp(0)
	}
	r.Owned = r.Owned.Without(s.Range.Set())
	r.Purged = fsm.PurgeCursorAt(s.Range.First)
	tx.SetHidden(s.Size)
	return nil
}

// Keep aborts a move: the source keeps the slots and lifts the fence.
type Keep struct {
	Move    uint64
	Range   slots.Range // as trimmed by the mover
	Problem Problem
}

func (s *Keep) apply(r *Record, _ *fsm.Txn) error {
	switch move := r.Map.moveNumbered(s.Move); {
	case r.Out.Decided(s.Move):
		return nil
	case move == nil || move.From != r.Self || !s.Range.Valid():
		return errNotPlanned
	default:
		r.Out = Outgoing{Move: s.Move, Phase: Kept, To: move.To, Range: s.Range, Problem: s.Problem}
		return nil
	}
}

// Settle applies the source's decision on the target.
type Settle Outgoing

func (s *Settle) apply(r *Record, tx *fsm.Txn) error {
	in := &r.In
	switch {
	case in.Move > s.Move, in.Move == s.Move && !in.Pending(): // a duplicate
	case s.Phase == Kept && in.Move == s.Move:
		in.Phase = Dropped
	case s.Phase == Kept: // a delayed Open must fail
		*in = Incoming{Move: s.Move, Phase: Dropped}
	case s.Phase != Gone || in.Move != s.Move || in.Phase != Readied || in.Range != s.Range:
		return errNotPlanned
	case tx.Now() < s.Time+in.Shift: // a key that expired on the source would reappear
		return ErrEarly
	default:
		in.Phase = Mine
		r.Owned = r.Owned.Union(in.Range.Set())
		tx.SetHidden(fsm.Size{})
		tx.RaiseVersion(s.Version)
		tx.AdoptTimestamp(s.Timestamp)
	}
	return nil
}

// Abandon aborts a move on a target whose source has gone silent. It is rejected after Ready.
type Abandon struct{ Move uint64 }

func (s *Abandon) apply(r *Record, _ *fsm.Txn) error {
	switch {
	case r.In.Move != s.Move || !r.In.Pending():
		return nil
	case r.In.Phase == Readied:
		return errPromised
	}
	r.In.Phase = Dropped
	return nil
}

// Purge deletes some hidden rows, unless a move may still need them.
type Purge struct{}

func (*Purge) apply(r *Record, tx *fsm.Txn) error {
	if r.In.Pending() {
		return errPromised
	}
	r.Purged = tx.PurgeHidden(r.Purged)
	return nil
}

// End records the source's decision in the map. After Leave, it must only be logged once the target has settled.
type End Outgoing

func (s *End) apply(r *Record, tx *fsm.Txn) error {
	return r.changeMap(func(m *Map) error {
		move := m.moveNumbered(s.Move)
		if move == nil || !move.Range.Covers(s.Range) || s.Phase != Gone && s.Phase != Kept {
			return errNotPlanned
		}
		m.Move = nil
		m.Problem = s.Problem
		if moved := s.Range.Set(); s.Phase == Gone {
			from, to := m.Shard(move.From), m.Shard(move.To)
			from.Slots = from.Slots.Without(moved)
			to.Slots = to.Slots.Union(moved)
		} else if s.Problem.Cause == CauseLarge {
			m.Stuck = m.Stuck.Union(moved)
		}
		// Cancelling a move also cancels its order, so any order present now is newer and must be kept.
		cancelled := s.Phase == Kept && s.Problem.Cause == "" && tx.Version() >= gate.BalancedBytes
		if s.Phase == Kept && s.Problem.Cause != CausePassing && !cancelled {
			m.Order = nil
		}
		m.endFilledOrder()
		return nil
	})
}
