package mover

import (
	"maps"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

const (
	// unevenFor is how long an imbalance must last before it triggers a scan. It exceeds the age of a shard report.
	unevenFor = 3 * time.Second
	// restFactor is the ratio of the delay after a multi-page scan to that scan's duration.
	restFactor = 20
	// driftedParts invalidates a scan once a shard's size has changed by 1/driftedParts.
	driftedParts = 32
	// recountAfter invalidates a scan regardless of sizes, since limits change and keys turn over.
	recountAfter = 10 * time.Minute
	// pagesPerStep bounds the reads per step, so that scanning does not starve the other duties.
	pagesPerStep = 4
)

// balancer measures slot sizes and logs the slot assignment that the planner works towards. It runs between moves.
type balancer struct {
	caller
	scan   *shard.Census // the scan in progress, or nil
	of     scanBasis     // the basis of the current or last scan
	even   time.Duration // when the shards were last seen even, or moving
	rested time.Duration
}

// scanBasis is the state of the cluster at the start of a scan.
type scanBasis struct {
	begun time.Duration
	moves uint64
	bytes map[shard.ID]int64
}

// step advances the scan, if one is due, and reports whether the next move must wait for it.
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

// scannable returns the shards that may own slots, or nil if any of them cannot answer a query.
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

// isDue reports whether a scan should begin or continue.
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
