package mover

import (
	"time"

	"go.uber.org/zap"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// backoffMin and backoffMax bound the backoff after a failed move between the same two shards.
const backoffMin, backoffMax = 250 * time.Millisecond, 16 * time.Second

// A move costs a saturated source about half its throughput. If a move took at least restAbove and the source logs at
// least busyWrites requests per second, balancing rests for as long as the move took, up to restMax.
const (
	restAbove, restMax = time.Second, 10 * time.Second
	busyWrites         = 500
)

// planner begins and ends moves. It is active only on the home shard.
type planner struct {
	caller
	balancer balancer
	failures map[direction]await.Backoff
	begun    time.Duration // when this node last logged Begin
	rested   time.Duration // when the balancer may begin the next move
}

type direction struct{ from, to shard.ID }

func (p *planner) step(v *shard.View) error {
	switch {
	case v.Self != shard.Home:
		return nil
	case v.Map.Move != nil:
		return p.follow(v)
	}
	if now, _ := p.node.LogTime(); now < v.PausedUntil || v.Map.Order == nil && p.node.Clock() < p.rested {
		return nil
	}
	if v.Map.Problem == (shard.Problem{}) { // an operator has acted, or the cause has passed
		clear(p.failures)
	}
	if busy, err := p.balancer.step(v); busy {
		return err
	}
	move := v.Map.Next(func(from, to shard.ID) bool {
		return isUp(v, from) && isUp(v, to) && p.node.Clock() >= p.failures[direction{from, to}].RetryAt
	})
	if move == nil {
		return nil
	}
	if err := logStep(p.node, (*shard.Begin)(move)); err != nil {
		return err
	}
	p.begun = p.node.Clock()
	return p.publish(move.From)
}

// publish syncs the map and sends it to the given shards. If the home shard lost a map after publishing it, it could
// reuse the number for a different move.
func (p *planner) publish(to ...shard.ID) error {
	own, err := p.submit(shard.Home, nil)
	for _, id := range to {
		if err == nil && id != shard.Home && isUp(p.node.View(), id) {
			_, err = p.submit(id, &shard.Learn{Map: &own.Record.Map})
		}
	}
	return err
}

// follow logs End once the source has decided and purged, and the target has taken over any moved slots.
func (p *planner) follow(v *shard.View) error {
	move := v.Map.Move
	if !isUp(v, move.From) {
		return nil
	}
	source, err := p.submit(move.From, nil)
	if err != nil {
		return err
	}
	out := source.Record.Out
	if out.Move != move.Number || !out.Decided(move.Number) || source.Hidden > 0 {
		return nil
	}
	if out.Phase == shard.Gone { // after Keep there is no need to wait: the target learns it from the map
		target, err := p.submit(move.To, nil)
		if err != nil || target.Record.In.Move != move.Number || target.Record.In.Phase != shard.Mine {
			return err
		}
	}
	if err := logStep(p.node, (*shard.End)(&out)); err != nil {
		return err
	}
	p.note(move, &out)
	if took := p.node.Clock() - p.begun; took >= restAbove && v.Report(move.From).Writes >= busyWrites {
		p.rested = p.node.Clock() + min(took, restMax)
	}
	return p.publish(move.From, move.To)
}

// note logs the outcome of a move, and backs off if it failed.
func (p *planner) note(move *shard.Move, out *shard.Outgoing) {
	logger := p.logger.With(zap.Uint64("move", move.Number), zap.Stringer("slots", out.Range),
		zap.Uint32("from", uint32(move.From)),
		zap.Uint32("to", uint32(move.To)))
	if out.Phase == shard.Gone {
		logger.Info("slots have moved")
		return
	}
	if out.Problem == (shard.Problem{}) {
		logger.Info("a move was cancelled, and the slots stay where they are")
		return
	}
	r := direction{move.From, move.To}
	backoff := p.failures[r]
	backoff.Fail(p.node.Clock(), backoffMin, backoffMax)
	p.failures[r] = backoff
	logger.Warn("a move was given up, and the slots stay where they are", zap.String("reason", out.Problem.Text))
}
