package store

import (
	"context"
	"sync/atomic"

	"redoubt/fsm/internal/layout"
)

// An iteration has to pass the deleted and the overwritten rows that the engine still has. Pebble drops them only when
// later writes cause a compaction, which may be never. So the store counts the steps that iterations waste, and
// compacts their range once they have wasted about as much time as that takes. Compactions thus at most double the cost
// of iterations.
const (
	// An iteration is wasteful if it passes more than stepsPerMove rows for each of its moves.
	stepsPerMove = 4
	// wastedStepsMin take about as long as the smallest compaction.
	wastedStepsMin = 50_000
	// compactedPerStep is about how many bytes are compacted in the time of one step.
	compactedPerStep = 32
	// compactedMax is the size of the largest range that is compacted. A compaction needs as much disk space again, and
	// cannot be interrupted: Close waits for it, and so does a snapshot that replaces the state.
	compactedMax = 512 << 20
)

// garbageCollector compacts the ranges in which iterations waste their time.
type garbageCollector struct {
	ctx     context.Context // ends when the store is closed, or if it must not compact
	stop    context.CancelFunc
	sizeMax uint64       // compactedMax, except in tests
	wasted  atomic.Int64 // steps; negative after a compaction, until iterations have wasted as much as it has cost
	running atomic.Bool
}

// NoteIteration records that an iteration over a range within one space has passed a number of rows in its moves.
func (r *Reader) NoteIteration(within layout.KeyRange, moves, passed int64) {
	s, g := r.store, &r.store.garbage
	r.Stats.Steps += passed
	s.NoteSeek(passed)
	if passed <= stepsPerMove*moves || g.wasted.Add(passed-moves) < wastedStepsMin || g.ctx.Err() != nil {
		return
	}
	if g.running.CompareAndSwap(false, true) {
		go s.collectGarbage(within.From[:layout.SpacePrefix], within.To)
	}
}

// collectGarbage compacts a range if that pays. It ignores errors, because the engine reports them to the store itself.
func (s *Store) collectGarbage(from, to []byte) {
	g := &s.garbage
	defer g.running.Store(false)
	if s.Enter() != nil {
		return
	}
	defer s.Leave()
	size, err := s.db.EstimateDiskUsage(from, to)
	if size > g.sizeMax {
		g.wasted.Store(0)
	}
	if err != nil || g.wasted.Load() < max(int64(size)/compactedPerStep, wastedStepsMin) {
		return
	}
	before := s.compactedBytes()
	// Compact looks for tables before it flushes the memtables, and would leave the flushed table above its last level.
	if s.flushMemTables() == nil {
		_ = s.compactRange(g.ctx, from, to)
	}
	// The tables of the range may overlap many others, which were rewritten with them.
	g.wasted.Store((before - s.compactedBytes()) / compactedPerStep)
}

func (s *Store) compactedBytes() int64 { return int64(s.db.Metrics().Total().TableBytesCompacted) }
