package mover

import (
	"maps"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

const (
	// unevenFor is how long the sizes of the shards must be apart before a census. It outlasts the age of a report.
	unevenFor = 3 * time.Second
	// restFactor is how many times as long as a long census has taken the balancer waits before it repeats it.
	restFactor = 20
	// driftedParts says that a census is outdated when the size of a shard has changed by one part in so many.
	driftedParts = 32
	// recountAfter is when it is outdated anyway, since limits change, and keys replace others.
	recountAfter = 10 * time.Minute
	// pagesPerStep bounds the reads of one step, so that the other duties do not wait for long.
	pagesPerStep = 4
)

// balancer counts the bytes of the slots, and sets the goal of the balancer. It works while no move is under way.
type balancer struct {
	caller
	scan   *shard.Census // under way, or nil
	of     scanBasis     // of that census, or of the last one
	even   time.Duration // when the shards were last seen even, or moving
	rested time.Duration
}

// scanBasis is the state of the cluster at the start of a census.
type scanBasis struct {
	begun time.Duration
	moves uint64
	bytes map[shard.ID]int64
}

// step does some of the work that is due, and reports whether the next move has to wait for it.
func (w *balancer) step(v *shard.View) (busy bool, err error) {
	ids := scannable(v)
	if len(ids) < 2 || !w.isDue(v) {
		w.scan = nil
		return false, nil
	}
	if w.scan == nil || !w.of.covers(v, ids) {
		w.scan = shard.NewCensus(slots.All, ids)
		w.of = scanBasis{begun: w.node.Clock(), moves: v.Map.Moves, bytes: map[shard.ID]int64{}}
		for _, id := range ids {
			w.of.bytes[id] = v.Report(id).Bytes
		}
	}
	for i := 0; i < pagesPerStep && err == nil && !w.scan.Done(); i++ {
		err = w.scan.Step(w.ask)
	}
	if !w.scan.Done() {
		return true, err
	}
	goal := v.Plan(w.scan)
	w.rested = w.node.Clock() + unevenFor
	if w.scan.Long {
		w.rested += restFactor * (w.node.Clock() - w.of.begun)
	}
	w.scan = nil
	if v.Map.HasGoal() && maps.Equal(goal.Slots, v.Map.Goal.Slots) {
		if v.Map.Goal.Uneven {
			return false, nil
		}
		goal.Uneven = true
	}
	if err = logStep(w.node, &shard.Aim{Epoch: v.Map.Epoch, Goal: goal}); err != nil {
		w.of = scanBasis{}
	}
	return true, err
}

// scannable returns the shards that have or get slots, or nil unless all of them can answer a query.
func scannable(v *shard.View) (ids []shard.ID) {
	for i := range v.Map.Shards {
		switch s := &v.Map.Shards[i]; {
		case s.Joining:
		case !isUp(v, s.ID) || v.Report(s.ID).Version < gate.BalancedBytes:
			return nil
		default:
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// isDue reports whether a census should begin or continue.
func (w *balancer) isDue(v *shard.View) bool {
	m, now := &v.Map, w.node.Clock()
	switch {
	case m.Order != nil:
		return false
	case !m.HasGoal():
		return !m.Manual || !m.Balanced()
	case m.Problem.Cause == shard.CauseFull && !m.Balanced(): // another shard may have room
		return w.scan != nil || now >= w.rested
	case m.Manual || !v.Uneven() || !m.Balanced():
		w.even = now
		return false
	}
	return w.scan != nil || now >= max(w.even+unevenFor, w.rested) &&
		(!m.Goal.Uneven || now >= w.rested+recountAfter || w.of.hasDrifted(v))
}

// covers reports whether the same shards still have the same slots.
func (b *scanBasis) covers(v *shard.View, ids []shard.ID) bool {
	for _, id := range ids {
		if _, ok := b.bytes[id]; !ok {
			return false
		}
	}
	return len(ids) == len(b.bytes) && b.moves == v.Map.Moves
}

func (b *scanBasis) hasDrifted(v *shard.View) bool {
	for i := range v.Reports {
		now, then := v.Reports[i].Bytes, b.bytes[v.Reports[i].ID]
		if max(now-then, then-now) > then/driftedParts {
			return true
		}
	}
	return false
}

func (w *balancer) ask(to shard.ID, q shard.Query) (*shard.Page, error) {
	return Ask(w.node, w.peers, to, q, callTimeout)
}
