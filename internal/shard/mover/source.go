package mover

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

const (
	// halvingsMax is how often the size of moves is halved when fences run out.
	halvingsMax = 8
	// overrunsMax is how often the fence may run out for a large slot before it counts as stuck.
	overrunsMax = 2
	// tellAttempts and tellInterval bound how long the source offers its decision. The target asks for it afterwards.
	tellAttempts, tellInterval = 20, 5 * time.Millisecond
)

// source makes the moves from this shard.
type source struct {
	caller
	limit    fsm.Size
	overruns map[slots.Range]int // how often the fence has run out for a slot beyond limit, since the last success
	halvings int                 // of limit, for a shard that is too slow or too busy for it
}

func (s *source) step(v *shard.View) error {
	if move := v.Map.Move; move == nil || move.From != v.Self || v.Out.Decided(move.Number) {
		return nil
	}
	if v.Out.Phase != shard.Fenced && s.node.Hidden().Rows > 0 { // Fence would be refused, so the purge comes first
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
	if err != nil { // it has no effect if Leave was logged after all
		keep = &shard.Keep{Move: move.Number, Range: m.move.Range, Problem: problemOf(m, err)}
	}
	if own, err = s.submit(r.Self, keep); err != nil {
		return err
	}
	return s.sendDecision(move.Number, &own.Record.Out)
}

// adapt makes the next move smaller if the fence was too short for this one, and larger if it was ample.
func (s *source) adapt(m *migration, err error) {
	switch {
	case errors.Is(err, errFenceOver):
		s.halvings = min(s.halvings+1, halvingsMax)
	case err == nil && m.left() > m.fenceTimeout()*3/4:
		s.halvings = max(s.halvings-1, 0)
	}
}

// classify returns the error of a transfer. No halving helps a single slot, which must not be copied again for ever.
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

// sendDecision gives the target the decision from a synced record.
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

// problemOf describes why a transfer has failed.
func problemOf(m *migration, err error) shard.Problem {
	p := shard.Problem{Cause: shard.CausePassing}
	text := err.Error()
	if refusal, ok := errors.AsType[shard.Refusal](err); ok {
		_, text, _ = strings.Cut(text, " ") // without the code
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
