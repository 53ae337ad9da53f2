package mover

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

const (
	// roundsMax limits the copy rounds before the fence. An oversized slot accumulates more changes during its first
	// round, and gets largeRoundsMax.
	roundsMax, largeRoundsMax = 3, 6
	// keepaliveInterval is how often an otherwise idle source sends an empty piece, so that the target does not abandon
	// the move.
	keepaliveInterval = abandonAfterMS * time.Millisecond / 10
	// emptyPieceBytes is the size of a piece without records.
	emptyPieceBytes = 8
	// smallRound is the round size, in bytes, below which another round would barely shorten the fence.
	smallRound = 256 << 10
	// retryTimeout bounds the retries of one request before the fence. It allows for an election on the target.
	retryTimeout = 10 * time.Second
	// retryInterval is the delay between retries.
	retryInterval = 20 * time.Millisecond
	// openTimeout is how long Open may take, unless move-pause is longer.
	openTimeout = time.Second
	// driftParts allows the two log clocks to drift apart by 1/driftParts of the move's duration. Clock rates differ
	// slightly, so without a tolerance a long move would never succeed.
	driftParts = 100
)

var (
	errLeaderChanged = errors.New("the source has changed its leader")
	errFenceOver     = errors.New("the last round did not end within move-pause")
	errTooLarge      = errors.New("the slot is too large to move within move-pause")
	errFlushed       = errors.New("the source was flushed a moment ago")
	errCancelled     = errors.New("the move was cancelled")
	errLost          = errors.New("a step was lost in a failure")
)

// migration is one leader's attempt to copy slots to the target and hand them over: steps 2 to 6 of the protocol
// described at Agent.
type migration struct {
	caller
	home  *shard.Map
	move  shard.Move // its range is shortened before Open
	token uint64

	shift    int64
	slack    int64 // how far the target's log time may lead beyond shift, in ms
	pieces   int64
	size     fsm.Size          // the size of the slots at Open
	called   time.Duration     // when the target was last called
	sent     *fsm.SlotSnapshot // the last snapshot copied to the target
	deadline time.Duration     // when the fence times out; 0 until it is logged
}

func (m *migration) fenceTimeout() time.Duration {
	return time.Duration(m.home.Pause()) * time.Millisecond
}

// left returns the time remaining until the fence times out.
func (m *migration) left() time.Duration { return m.deadline - m.node.Clock() }

// run performs the migration and returns nil once the source has logged Leave. After an error, Leave may or may not
// have been logged.
func (m *migration) run(limit fsm.Size) error {
	defer m.advance(nil)
	if err := m.copy(limit); err != nil {
		return err
	}
	m.deadline = m.node.Clock() + m.fenceTimeout()
	if err := logStep(m.node, &shard.Fence{Move: m.move.Number, Range: m.move.Range}); err != nil {
		return err
	}
	tally, err := m.lastRound()
	if err != nil {
		return err
	}
	target, err := m.call(&shard.Ready{Move: m.move.Number, Token: m.token, Pieces: m.pieces, Size: tally.Target})
	if err != nil {
		return err
	}
	in := &target.Record.In
	if in.Move != m.move.Number || in.Phase != shard.Readied || in.Token != m.token {
		return errLost
	}
	return logStep(m.node, &shard.Leave{
		Move:      m.move.Number,
		Range:     m.move.Range,
		Size:      tally.Source,
		NotBefore: in.Heard - in.Shift - m.slack - (in.Heard-in.Begun)/driftParts,
	})
}

// copy opens the move, and copies the slots while clients write to them.
func (m *migration) copy(limit fsm.Size) error {
	snapshot, err := m.node.Snapshot()
	if err != nil {
		return err
	}
	size, err := m.open(snapshot, limit)
	if err != nil {
		snapshot.Close()
		return err
	}
	m.size = size
	oversized := exceeds(size, limit) // only possible for a single slot
	for n := 1; ; n++ {
		r, err := m.round(snapshot, false)
		switch {
		case err != nil:
			return err
		case n == largeRoundsMax && r.walked > m.fenceTimeout():
			return tooLarge(size, r.walked)
		case n == largeRoundsMax, n == roundsMax && !oversized,
			r.bytes <= smallRound && (!oversized || n > 1 && r.walked <= m.fenceTimeout()):
			return nil
		}
		if snapshot, err = m.node.Snapshot(); err != nil {
			return err
		}
	}
}

func exceeds(size, limit fsm.Size) bool { return size.Rows > limit.Rows || size.Bytes > limit.Bytes }

func tooLarge(size fsm.Size, pass time.Duration) error {
	return fmt.Errorf("%w: it has %d keys and %d MB, and one pass over it takes %v",
		errTooLarge, size.Rows, size.Bytes>>20, pass.Round(time.Millisecond))
}

// shorten trims the range to fit limit and returns the size of the remaining slots.
func (m *migration) shorten(snapshot *fsm.SlotSnapshot, limit fsm.Size) (fsm.Size, error) {
	fit, size, err := snapshot.Fit(m.move.Range, limit)
	m.move.Range = fit
	if err != nil || size.Rows <= limit.Rows {
		return size, err
	}
	// The fenced round scans every key in two snapshots. Time one scan, and fail early if two would take too long.
	begun := m.node.Clock()
	_, err = snapshot.Size(fit.Set())
	if pass := 2 * (m.node.Clock() - begun); err == nil && pass > m.fenceTimeout() {
		err = tooLarge(size, pass)
	}
	return size, err
}

// open shortens the range to a limit, and opens the move at the target. It returns the size of the slots.
func (m *migration) open(snapshot *fsm.SlotSnapshot, limit fsm.Size) (fsm.Size, error) {
	if now, _ := m.node.LogTime(); snapshot.Ownership().Flushed != 0 &&
		now < snapshot.Ownership().Flushed+shard.FlushQuietMS {
		return fsm.Size{}, errFlushed // fail now rather than at Fence, after copying everything
	}
	size, err := m.shorten(snapshot, limit)
	if err != nil {
		return size, err
	}
	if _, err := m.call(&shard.Learn{Map: m.home}); err != nil {
		return size, err
	}
	exact, err := m.exactShift()
	if err != nil {
		return size, err
	}
	if exact != nil {
		m.slack = agreementMS + 1 // times are rounded down
	}
	now, known := m.node.LogTime()
	if !known {
		return size, errLeaderChanged
	}
	// Unless the shift is exact, Open's latency extends both the keys' TTLs and the time the target waits before
	// serving them. Open therefore gets a short timeout and is not retried.
	target, err := m.submitWithin(m.move.To, &shard.Open{
		Move:    m.move.Number,
		Token:   m.token,
		Range:   m.move.Range,
		Bytes:   size.Bytes,
		Time:    now,
		Shift:   exact,
		Version: m.node.Version(),

		Expiring: size.Expires == size.Rows && m.node.Version() >= gate.RoomForMoves,
	}, max(m.fenceTimeout(), openTimeout))
	if err != nil {
		return size, err
	}
	m.shift = target.Record.In.Shift
	if target.Record.In.Token != m.token {
		return size, errLost
	}
	return size, nil
}

// lastRound sends the final changes. Its snapshot must include the fence, or it could miss writes, and must be synced,
// or it could contain writes that the source later loses.
func (m *migration) lastRound() (fsm.Tally, error) {
	snapshot, err := m.node.Snapshot()
	if err != nil {
		return fsm.Tally{}, err
	}
	r, err := shard.Decode(snapshot.Ownership())
	if err == nil && (r == nil || r.Out.Move != m.move.Number || r.Out.Phase != shard.Fenced) {
		err = errLost
	}
	if err == nil {
		err = m.node.Sync()
	}
	if err != nil {
		snapshot.Close()
		return fsm.Tally{}, err
	}
	last, err := m.round(snapshot, true)
	return last.tally, err
}

// round is the result of a pass over the slots.
type round struct {
	tally  fsm.Tally
	bytes  int           // bytes sent
	walked time.Duration // scan time, excluding time spent sending
}

// round sends the changes between the previous snapshot and this one. It takes ownership of the snapshot.
func (m *migration) round(snapshot *fsm.SlotSnapshot, last bool) (r round, err error) {
	defer m.advance(snapshot)
	begun, sending := m.node.Clock(), time.Duration(0)
	r.tally, err = snapshot.Export(fsm.Round{Range: m.move.Range, Since: m.sent, Shift: m.shift, Last: last},
		func(piece []byte) error {
			start := m.node.Clock()
			if len(piece) == emptyPieceBytes && start < m.called+keepaliveInterval {
				return m.interruption()
			}
			_, err := m.call(&shard.Piece{Move: m.move.Number, Token: m.token, Number: m.pieces, Data: piece})
			m.pieces++
			r.bytes += len(piece)
			sending += m.node.Clock() - start
			return err
		})
	r.walked = m.node.Clock() - begun - sending
	return r, err
}

// advance makes snapshot the baseline for the next round and releases the previous one.
func (m *migration) advance(snapshot *fsm.SlotSnapshot) {
	if m.sent != nil {
		m.sent.Close()
	}
	m.sent = snapshot
}

// interruption returns an error if the migration can no longer succeed.
func (m *migration) interruption() error {
	switch v := m.node.View(); {
	case !m.node.Leading():
		return errLeaderChanged
	case m.deadline != 0 && m.left() <= 0:
		return errFenceOver
	case m.deadline == 0 && (v == nil || v.Out.Decided(m.move.Number)):
		return errCancelled
	}
	return nil
}

// call submits a step to the target, retrying while the outcome is unknown.
func (m *migration) call(step shard.Step) (answer Answer, err error) {
	end := m.deadline
	if end == 0 {
		end = m.node.Clock() + retryTimeout
	}
	for left := end - m.node.Clock(); left > 0; left = end - m.node.Clock() {
		if err := m.interruption(); err != nil {
			return answer, err
		}
		m.called = m.node.Clock()
		if answer, err = m.submitWithin(m.move.To, step, min(left, callTimeout)); err == nil || isRefusal(err) ||
			!m.node.Sleep(retryInterval) {
			return answer, err
		}
	}
	if m.deadline != 0 {
		err = errFenceOver
	}
	return answer, err
}

const (
	// agreementMS is the largest wall-clock skew at which two shards are considered synchronized.
	agreementMS = 10
	// comparisonsMax limits the attempts to measure the skew. A slow round trip is inconclusive.
	comparisonsMax = 32
)

// logClock is a reading of log time. The zero value means unknown.
type logClock struct {
	Time  int64
	Ahead int64 // see Node.LogAhead
}

func readLogClock(n Node) logClock {
	if !n.Leading() {
		return logClock{}
	}
	now, known := n.LogTime()
	if !known {
		return logClock{}
	}
	return logClock{Time: now, Ahead: n.LogAhead()}
}

func (c logClock) timeOfDay() int64 { return c.Time - c.Ahead }

// exactShift returns the shift that preserves wall-clock expiry times. It returns nil unless a round trip proves that
// the target's clock is at most agreementMS ahead.
func (m *migration) exactShift() (*int64, error) {
	if m.node.Version() < gate.ExactTimes {
		return nil, nil
	}
	end := m.node.Clock() + max(m.fenceTimeout(), openTimeout)
	for i := 0; i < comparisonsMax && m.node.Clock() < end; i++ {
		sent := readLogClock(m.node)
		target, err := m.call(nil)
		if err != nil {
			return nil, err
		}
		answered := readLogClock(m.node)
		leadMax := target.Arrival.timeOfDay() - sent.timeOfDay()
		leadMin := target.Arrival.timeOfDay() - answered.timeOfDay()
		switch {
		case sent.Time == 0 || answered.Time == 0:
			return nil, errLeaderChanged
		case target.Arrival.Time == 0:
			m.node.Sleep(retryInterval)
		case leadMax < -agreementMS || leadMin > agreementMS:
			return nil, nil
		case leadMax <= agreementMS:
			return new(target.Arrival.Ahead - sent.Ahead), nil
		}
	}
	return nil, nil
}

const (
	// halvingsMax limits how many times fence timeouts can halve the move size.
	halvingsMax = 8
	// overrunsMax is the number of fence timeouts after which an oversized slot is declared stuck.
	overrunsMax = 2
	// tellAttempts and tellInterval bound the source's attempts to deliver its decision. After that the target polls.
	tellAttempts, tellInterval = 20, 5 * time.Millisecond
)

// source runs this shard's outgoing moves.
type source struct {
	caller
	limit    fsm.Size
	overruns map[slots.Range]int // fence timeouts per oversized slot since the last successful move
	halvings int                 // how many times limit is halved, because the shard is slow or busy
}

func (s *source) step(v *shard.View) error {
	if move := v.Map.Move; move == nil || move.From != v.Self || v.Out.Decided(move.Number) {
		return nil
	}
	if v.Out.Phase != shard.Fenced && s.node.Hidden().Rows > 0 { // Fence is rejected until the purge has finished
		return nil
	}
	own, err := s.submit(v.Self, nil)
	if err != nil {
		return err
	}
	r := own.Record
	move := r.Map.Move
	if move == nil || move.From != r.Self || r.Out.Decided(move.Number) {
		return nil
	}
	m := &migration{caller: s.caller, home: &r.Map, move: *move, token: s.node.Rand() | 1}
	err = errLeaderChanged
	if r.Out.Move != move.Number {
		err = m.run(fsm.Size{Rows: max(s.limit.Rows>>s.halvings, 1), Bytes: max(s.limit.Bytes>>s.halvings, 1)})
	}
	s.adapt(m, err)
	err = s.classify(m, err)
	var keep shard.Step
	if err != nil { // Keep is a no-op if Leave was committed after all
		keep = &shard.Keep{Move: move.Number, Range: m.move.Range, Problem: problemOf(m, err)}
	}
	if own, err = s.submit(r.Self, keep); err != nil {
		return err
	}
	return s.sendDecision(move.Number, &own.Record.Out)
}

// adapt shrinks the next move if the fence timed out, and grows it if most of the time was left.
func (s *source) adapt(m *migration, err error) {
	switch {
	case errors.Is(err, errFenceOver):
		s.halvings = min(s.halvings+1, halvingsMax)
	case err == nil && m.left() > m.fenceTimeout()*3/4:
		s.halvings = max(s.halvings-1, 0)
	}
}

// classify turns repeated fence timeouts on an oversized slot into errTooLarge. A single slot cannot be split, so it
// would otherwise be retried forever.
func (s *source) classify(m *migration, err error) error {
	if err == nil {
		clear(s.overruns)
	}
	if !errors.Is(err, errFenceOver) || !exceeds(m.size, s.limit) || !isUp(s.node.View(), m.move.To) {
		return err
	}
	s.overruns[m.move.Range]++
	if s.overruns[m.move.Range] < overrunsMax {
		return err
	}
	delete(s.overruns, m.move.Range)
	return fmt.Errorf("%w: its last round has taken too long %d times", errTooLarge, overrunsMax)
}

// sendDecision delivers the decision to the target. out must come from a synced record.
func (s *source) sendDecision(move uint64, out *shard.Outgoing) (err error) {
	if out.Move != move || !out.Decided(move) || !isUp(s.node.View(), out.To) {
		return nil
	}
	for range tellAttempts {
		if _, err = s.submit(out.To, (*shard.Settle)(out)); !errors.Is(err, shard.ErrEarly) ||
			!s.node.Sleep(tellInterval) {
			break
		}
	}
	return err
}

// problemOf describes why a migration failed.
func problemOf(m *migration, err error) shard.Problem {
	p := shard.Problem{Cause: shard.CausePassing}
	text := err.Error()
	if refusal, ok := errors.AsType[shard.Refusal](err); ok {
		_, text, _ = strings.Cut(text, " ") // strip the error code
		if cause := refusal.Reply().Cause; cause == resp.CauseMaxMemory || cause == resp.CauseDiskFull {
			p.Cause = shard.CauseFull
			text = "the target is full: " + text
		}
	}
	if errors.Is(err, errTooLarge) {
		p.Cause = shard.CauseLarge
	} else if errors.Is(err, shard.ErrVersion) {
		p.Cause = shard.CauseVersion
	}
	p.Text = fmt.Sprintf("slots %s did not move from shard %d to shard %d: %.300s",
		m.move.Range, m.move.From, m.move.To, text)
	return p
}
