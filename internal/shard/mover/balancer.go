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
	scan   *shard.Scan   // the scan in progress, or nil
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
func (b *balancer) step(v *shard.View) (busy bool, err error) {
	ids := scannable(v)
	if len(ids) < 2 || !b.isDue(v) {
		b.scan = nil
		return false, nil
	}
	if b.scan == nil || !b.of.covers(v, ids) {
		b.scan = shard.NewScan(slots.All, ids)
		b.of = scanBasis{begun: b.node.Clock(), moves: v.Map.Moves, bytes: map[shard.ID]int64{}}
		for _, id := range ids {
			b.of.bytes[id] = v.Report(id).Bytes
		}
	}
	for i := 0; i < pagesPerStep && err == nil && !b.scan.Done(); i++ {
		err = b.scan.Step(b.ask)
	}
	if !b.scan.Done() {
		return true, err
	}
	goal := v.Plan(b.scan)
	b.rested = b.node.Clock() + unevenFor
	if b.scan.Long {
		b.rested += restFactor * (b.node.Clock() - b.of.begun)
	}
	b.scan = nil
	if v.Map.HasGoal() && maps.Equal(goal.Slots, v.Map.Goal.Slots) {
		if v.Map.Goal.Uneven {
			return false, nil
		}
		goal.Uneven = true
	}
	if err = logStep(b.node, &shard.Aim{Epoch: v.Map.Epoch, Goal: goal}); err != nil {
		b.of = scanBasis{}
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
func (b *balancer) isDue(v *shard.View) bool {
	m, now := &v.Map, b.node.Clock()
	switch {
	case m.Order != nil:
		return false
	case !m.HasGoal():
		return !m.Manual || !m.Balanced()
	case m.Problem.Cause == shard.CauseFull && !m.Balanced(): // another shard may have room
		return b.scan != nil || now >= b.rested
	case m.Manual || !v.Uneven() || !m.Balanced():
		b.even = now
		return false
	}
	return b.scan != nil || now >= max(b.even+unevenFor, b.rested) &&
		(!m.Goal.Uneven || now >= b.rested+recountAfter || b.of.hasDrifted(v))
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

func (b *balancer) ask(to shard.ID, q shard.Query) (*shard.Page, error) {
	return Ask(b.node, b.peers, to, q, callTimeout)
}
