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

// balancer measures slot sizes and logs the goal, the slot assignment that the planner works towards. It runs between
// moves.
//
// Shards only report their total sizes. Finding slots that would even them out takes a scan of every shard, which is
// costly, so isDue starts one only if the map lacks a goal, a target is full, or an imbalance has lasted. If a scan
// finds nothing better than the current goal, the goal is marked Uneven, and the imbalance is accepted until the sizes
// drift or recountAfter has passed.
type balancer struct {
	caller
	scan      *shard.Scan   // the scan in progress, or nil
	basis     scanBasis     // of the current or last scan
	evenAt    time.Duration // when the shards were last seen even, or moving
	restUntil time.Duration // the end of the pause after the last scan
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
	if b.scan == nil || !b.basis.covers(v, ids) {
		b.scan = shard.NewScan(slots.All, ids)
		b.basis = scanBasis{begun: b.node.Clock(), moves: v.Map.Moves, bytes: map[shard.ID]int64{}}
		for _, id := range ids {
			b.basis.bytes[id] = v.Report(id).Bytes
		}
	}
	for i := 0; i < pagesPerStep && err == nil && !b.scan.Done(); i++ {
		err = b.scan.Step(b.ask)
	}
	if !b.scan.Done() {
		return true, err
	}
	return b.finish(v)
}

// finish logs the goal that follows from a complete scan, and reports whether the goal was due to change.
func (b *balancer) finish(v *shard.View) (changed bool, err error) {
	goal := v.Plan(b.scan)
	b.restUntil = b.node.Clock() + unevenFor
	if b.scan.Long {
		b.restUntil += restFactor * (b.node.Clock() - b.basis.begun)
	}
	b.scan = nil
	if v.Map.HasGoal() && maps.Equal(goal.Slots, v.Map.Goal.Slots) {
		if v.Map.Goal.Uneven {
			return false, nil
		}
		goal.Uneven = true
	}
	if err = logStep(b.node, &shard.Aim{Epoch: v.Map.Epoch, Goal: goal}); err != nil {
		b.basis = scanBasis{}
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
	case m.Order != nil: // an operator's order comes first
		return false
	case !m.HasGoal():
		return !m.Manual || !m.Balanced()
	case m.Problem.Cause == shard.CauseFull && !m.Balanced(): // another shard may have room
		return b.scan != nil || now >= b.restUntil
	case m.Manual || !v.Uneven() || !m.Balanced():
		b.evenAt = now
		return false
	case b.scan != nil:
		return true
	case now < max(b.evenAt+unevenFor, b.restUntil):
		return false
	}
	return !m.Goal.Uneven || now >= b.restUntil+recountAfter || b.basis.hasDrifted(v)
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
