package mover

import (
	"errors"
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard"
)

const (
	// roundsMax is the number of rounds before the fence. A large slot, whose first round is long, gets largeRoundsMax.
	roundsMax, largeRoundsMax = 3, 6
	// pulseInterval is the silence after which the target gets an empty piece, so that it does not abandon the move.
	pulseInterval = abandonAfterMS * time.Millisecond / 10
	// emptyPieceBytes is the size of a piece without records.
	emptyPieceBytes = 8
	// smallRound is the size of a round, in bytes, after which another one would hardly shorten the fence.
	smallRound = 256 << 10
	// retryTimeout is how long the mover repeats a call before the fence. It outlasts an election at the target.
	retryTimeout = 10 * time.Second
	// retryInterval is the pause before a call is repeated.
	retryInterval = 20 * time.Millisecond
	// openTimeout is how long Open may take, unless move-pause is longer.
	openTimeout = time.Second
	// driftParts says that the times of two logs may drift apart by one part in so many. Clocks differ a little in
	// speed, so a long move would fail again and again without a tolerance.
	driftParts = 100
)

var (
	errSucceeded = errors.New("the source has changed its leader")
	errFenceOver = errors.New("the last round did not end within move-pause")
	errTooLarge  = errors.New("the slot is too large to move within move-pause")
	errFlushed   = errors.New("the source was flushed a moment ago")
	errCancelled = errors.New("the move was cancelled")
	errLost      = errors.New("a step was lost in a failure")
)

// transfer is one attempt of one mover to copy slots and give them away.
type transfer struct {
	caller
	home  *shard.Map
	move  shard.Move // its range is shortened before Open
	token uint64

	shift    int64
	slack    int64 // by how much the time of the target may be further ahead than shift
	pieces   int64
	size     fsm.Size          // of the slots at Open
	called   time.Duration     // when the target was last called
	sent     *fsm.SlotSnapshot // what the target has
	deadline time.Duration     // the end of the fence; 0 before it
}

func (t *transfer) pause() time.Duration { return time.Duration(t.home.Pause()) * time.Millisecond }

// left returns how long the fence may still last.
func (t *transfer) left() time.Duration { return t.deadline - t.node.Clock() }

// run returns nil if the source has logged Leave. After an error it has not, or that is unknown.
func (t *transfer) run(limit fsm.Size) error {
	defer t.advance(nil)
	if err := t.copy(limit); err != nil {
		return err
	}
	t.deadline = t.node.Clock() + t.pause()
	if err := logStep(t.node, &shard.Fence{Move: t.move.Number, Range: t.move.Range}); err != nil {
		return err
	}
	tally, err := t.lastRound()
	if err != nil {
		return err
	}
	target, err := t.call(&shard.Ready{Move: t.move.Number, Token: t.token, Pieces: t.pieces, Size: tally.Target})
	if err != nil {
		return err
	}
	in := &target.Record.In
	if in.Move != t.move.Number || in.Phase != shard.Readied || in.Token != t.token {
		return errLost
	}
	return logStep(t.node, &shard.Leave{
		Move:      t.move.Number,
		Range:     t.move.Range,
		Size:      tally.Source,
		NotBefore: in.Heard - in.Shift - t.slack - (in.Heard-in.Begun)/driftParts,
	})
}

// copy opens the move, and copies the slots while clients write to them.
func (t *transfer) copy(limit fsm.Size) error {
	snapshot, err := t.node.Snapshot()
	if err != nil {
		return err
	}
	size, err := t.open(snapshot, limit)
	if err != nil {
		snapshot.Close()
		return err
	}
	t.size = size
	oversized := exceeds(size, limit) // a single slot
	for n := 1; ; n++ {
		r, err := t.round(snapshot, false)
		switch {
		case err != nil:
			return err
		case n == largeRoundsMax && r.walked > t.pause():
			return tooLarge(size, r.walked)
		case n == largeRoundsMax, n == roundsMax && !oversized,
			r.bytes <= smallRound && (!oversized || n > 1 && r.walked <= t.pause()):
			return nil
		}
		if snapshot, err = t.node.Snapshot(); err != nil {
			return err
		}
	}
}

func exceeds(size, limit fsm.Size) bool { return size.Rows > limit.Rows || size.Bytes > limit.Bytes }

func tooLarge(size fsm.Size, pass time.Duration) error {
	return fmt.Errorf("%w: it has %d keys and %d MB, and one pass over it takes %v",
		errTooLarge, size.Rows, size.Bytes>>20, pass.Round(time.Millisecond))
}

// shorten cuts the range down to a limit, and returns the size of its slots.
func (t *transfer) shorten(snapshot *fsm.SlotSnapshot, limit fsm.Size) (fsm.Size, error) {
	fit, size, err := snapshot.Fit(t.move.Range, limit)
	t.move.Range = fit
	if err != nil || size.Rows <= limit.Rows {
		return size, err
	}
	// The last round passes all keys in two snapshots. If that cannot end in time, the copy would be in vain.
	begun := t.node.Clock()
	_, err = snapshot.Size(fit.Set())
	if pass := 2 * (t.node.Clock() - begun); err == nil && pass > t.pause() {
		err = tooLarge(size, pass)
	}
	return size, err
}

// open shortens the range to a limit, and opens the move at the target. It returns the size of the slots.
func (t *transfer) open(snapshot *fsm.SlotSnapshot, limit fsm.Size) (fsm.Size, error) {
	if now, _ := t.node.LogTime(); snapshot.Ownership().Flushed != 0 &&
		now < snapshot.Ownership().Flushed+shard.FlushQuietMS {
		return fsm.Size{}, errFlushed // Fence would be refused after all the work
	}
	size, err := t.shorten(snapshot, limit)
	if err != nil {
		return size, err
	}
	if _, err := t.call(&shard.Learn{Map: t.home}); err != nil {
		return size, err
	}
	exact, err := t.exactShift()
	if err != nil {
		return size, err
	}
	if exact != nil {
		t.slack = agreementMS + 1 // times are rounded down
	}
	now, known := t.node.LogTime()
	if !known {
		return size, errSucceeded
	}
	// Unless the shift is exact, the delay of Open adds to the life of the keys, and to the time for which the target
	// waits before it serves them. So Open is not repeated, and has little time.
	target, err := t.submitWithin(t.move.To, &shard.Open{
		Move:    t.move.Number,
		Token:   t.token,
		Range:   t.move.Range,
		Bytes:   size.Bytes,
		Time:    now,
		Shift:   exact,
		Version: t.node.Version(),

		Expiring: size.Expires == size.Rows && t.node.Version() >= gate.RoomForMoves,
	}, max(t.pause(), openTimeout))
	if err != nil {
		return size, err
	}
	t.shift = target.Record.In.Shift
	if target.Record.In.Token != t.token {
		return size, errLost
	}
	return size, nil
}

// lastRound sends the state at the fence. A snapshot without the fence might lack writes, and one that is not synced
// might have writes that the source loses.
func (t *transfer) lastRound() (fsm.Tally, error) {
	snapshot, err := t.node.Snapshot()
	if err != nil {
		return fsm.Tally{}, err
	}
	r, err := shard.Decode(snapshot.Ownership())
	if err == nil && (r == nil || r.Out.Move != t.move.Number || r.Out.Phase != shard.Fenced) {
		err = errLost
	}
	if err == nil {
		err = t.node.Sync()
	}
	if err != nil {
		snapshot.Close()
		return fsm.Tally{}, err
	}
	last, err := t.round(snapshot, true)
	return last.tally, err
}

// round is the result of a pass over the slots.
type round struct {
	tally  fsm.Tally
	bytes  int           // that were sent
	walked time.Duration // without the time for sending
}

// round sends the difference between a snapshot and what the target has. It takes ownership of the snapshot.
func (t *transfer) round(snapshot *fsm.SlotSnapshot, last bool) (r round, err error) {
	defer t.advance(snapshot)
	begun, sending := t.node.Clock(), time.Duration(0)
	r.tally, err = snapshot.Export(fsm.Round{Range: t.move.Range, Since: t.sent, Shift: t.shift, Last: last},
		func(piece []byte) error {
			start := t.node.Clock()
			if len(piece) == emptyPieceBytes && start < t.called+pulseInterval {
				return t.interruption()
			}
			_, err := t.call(&shard.Piece{Move: t.move.Number, Token: t.token, Number: t.pieces, Data: piece})
			t.pieces = t.pieces + 1
			r.bytes = r.bytes + len(piece)
			sending = sending + t.node.Clock() - start
			return err
		})
	r.walked = t.node.Clock() - begun - sending
	return r, err
}

// advance notes that the target has the rows of a snapshot, and releases the previous one.
func (t *transfer) advance(snapshot *fsm.SlotSnapshot) {
	if t.sent != nil {
		t.sent.Close()
	}
	t.sent = snapshot
}

// interruption returns the reason why further work would be in vain, or nil.
func (t *transfer) interruption() error {
	switch v := t.node.View(); {
	case !t.node.Leading():
		return errSucceeded
	case t.deadline != 0 && t.left() <= 0:
		return errFenceOver
	case t.deadline == 0 && (v == nil || v.Out.Decided(t.move.Number)):
		return errCancelled
	}
	return nil
}

// call submits a step to the target, and repeats it while its outcome is unknown.
func (t *transfer) call(step shard.Step) (answer Answer, err error) {
	end := t.deadline
	if end == 0 {
		end = t.node.Clock() + retryTimeout
	}
	for left := end - t.node.Clock(); left > 0; left = end - t.node.Clock() {
		if err := t.interruption(); err != nil {
			return answer, err
		}
		t.called = t.node.Clock()
		if answer, err = t.submitWithin(t.move.To, step, min(left, callTimeout)); err == nil || isRefusal(err) ||
			!t.node.Sleep(retryInterval) {
			return answer, err
		}
	}
	if t.deadline != 0 {
		err = errFenceOver
	}
	return answer, err
}
