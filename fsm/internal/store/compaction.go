package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
)

const (
	// lazyTicks is the number of ticks for which the pacer stays lazy after a large write.
	lazyTicks = 50
	// Level 0 may grow to the size of the data set within these limits, and to 1/freeSpaceShare of the free disk space.
	backlogBytesMin, backlogBytesMax, freeSpaceShare = 256 << 20, 1 << 30, 4
	// lazySublevels leaves room below l0StopSublevels for the writes that arrive during a compaction.
	lazySublevels = l0StopSublevels * 5 / 8
	// The cost that each L0 sublevel adds to a lookup (a filter probe) and to a seek (a block read), expressed as the
	// bytes that could be compacted in the same time.
	compactedPerLookup, compactedPerSeek = 768, 3072
	// debtMax caps the past compaction work that reads must outweigh before triggering more, since the read load may
	// have only just started.
	debtMax = 64 << 20
	// Level 0 holds a trickle if the level below is trickleShare times larger. It is kept for up to trickleTicks after
	// the last buffer, unless reads lose more than trickleLossMax per tick to it, which is about a tenth of a CPU.
	trickleShare, trickleTicks, trickleLossMax = 16, 300, 8 << 20
	// backoffTicksMax limits the pause after a compaction has run out of disk space. The store knows no durations, so
	// it counts ticks instead of using await.Backoff.
	backoffTicksMax = 16
)

// A compactionPacer is a pebble.CompactionScheduler that delays compactions under heavy write load.
//
// Rows are stored in hash order, so every write buffer overlaps the whole keyspace, and compacting L0 rewrites much of
// the state no matter how small L0 is. Letting L0 grow reduces write amplification, especially in cache workloads,
// which overwrite or evict many rows in the meantime. On the other hand, each sublevel slows down uncached reads, and
// obsolete rows take disk space. Pebble still picks the compactions, but they are delayed while all of the following
// hold:
//
//   - Large writes keep arriving. An idle store catches up.
//   - L0 is within its size and depth limits.
//   - Reads have lost less time to L0 than compactions have taken.
//   - No manual compaction is waiting.
//
// A trickle of writes is the opposite extreme. The state is flushed whenever replaying the log would take a few
// seconds, so cold writes produce tiny tables, and Pebble would rewrite the whole base level for every four of them.
// Such tables are left in L0 until it is deep, reads suffer, or the trickle ends.
//
// Nothing is delayed before the first Store.Tick. While disk space is tight, compactions run one at a time, so that
// they do not compete for it. After one has failed with engine.ErrNoRoom, the pacer backs off. Pebble then avoids its
// input for 30 s, except in manual compactions.
//
// Pebble calls the pacer while holding locks that starting a compaction also needs. Those calls therefore only wake a
// goroutine, which starts all compactions.
type compactionPacer struct {
	wake, stop, stopped chan struct{}
	running, manual     atomic.Int32

	baseLevelBytes       int64
	tight                atomic.Bool  // little disk space is left above the reserve
	starved              atomic.Bool  // a compaction has lacked disk space since level 0 was last compacted
	backoff, pausedTicks atomic.Int32 // the length of the last pause, and what is left of it

	db          atomic.Pointer[pebble.DB] // nil until the first tick
	ticksLeft   atomic.Int32              // since the last large write
	trickleLeft atomic.Int32              // likewise, since the last rotation of any buffer
	tickReads   atomic.Int64              // what reads has grown by during the last tick
	backlogMax  atomic.Int64              // bytes of level 0
	reads       atomic.Int64              // the sum of compactedPerLookup and compactedPerSeek
	readsAtTick atomic.Int64

	// Only the goroutine uses these.
	lost      int64 // by reads, in bytes that could have been compacted instead, minus those that were
	compacted int64 // bytes, at the last decision
	readsSeen int64 // likewise
}

func newCompactionPacer() *compactionPacer {
	return &compactionPacer{wake: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{})}
}

func (p *compactionPacer) tick(db *pebble.DB, dataBytes, freeBytes int64) {
	p.backlogMax.Store(min(max(dataBytes, backlogBytesMin), backlogBytesMax, freeBytes/freeSpaceShare))
	p.tight.Store(freeBytes < 2*p.baseLevelBytes)
	p.db.Store(db)
	reads := p.reads.Load()
	p.tickReads.Store(reads - p.readsAtTick.Swap(reads))
	for _, ticks := range []*atomic.Int32{&p.ticksLeft, &p.trickleLeft, &p.pausedTicks} {
		if ticks.Load() > 0 {
			ticks.Add(-1)
			await.Notify(p.wake)
		}
	}
}

func (p *compactionPacer) compactionEnded(info pebble.CompactionInfo) {
	if errors.Is(info.Err, engine.ErrNoRoom) {
		p.starved.Store(true)
		p.backoff.Store(min(max(2*p.backoff.Load(), 1), backoffTicksMax))
		p.pausedTicks.Store(p.backoff.Load())
		return
	}
	p.backoff.Store(0)
	if len(info.Input) > 0 && info.Input[0].Level == 0 && info.Output.Level > 0 {
		p.starved.Store(false)
	}
}

func (s *Store) noteLookup() { s.pacer.reads.Add(compactedPerLookup) }

// NoteSeek records a Pebble seek and the number of rows that the iterator stepped over.
func (s *Store) NoteSeek(passed int64) {
	s.pacer.reads.Add(compactedPerSeek + passed*compactedPerStep/stepsPerMove)
}

// compactRange compacts a range of engine keys now, including its end. Only Close may cancel it: see Unregister.
func (s *Store) compactRange(from, to []byte) error {
	s.pacer.manual.Add(1)
	defer s.pacer.manual.Add(-1)
	await.Notify(s.pacer.wake)
	return s.db.Compact(s.closing, from, to, false)
}

// compactInSteps compacts the state table by table, so that each step needs little disk space and frees some for the
// next. If a step lacks room all the same, the rest of its column is skipped.
func (s *Store) compactInSteps(ctx context.Context) (skipped error) {
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	from, ends := []byte{0}, [][]byte{{math.MaxUint8}}
	for _, table := range slices.Concat(levels...) {
		ends = append(ends, table.Largest.UserKey)
	}
	slices.SortFunc(ends, bytes.Compare)
	for _, end := range ends {
		if bytes.Compare(from, end) >= 0 {
			continue
		}
		switch err := cmp.Or(s.compactRange(from, end), ctx.Err()); {
		case errors.Is(err, engine.ErrNoRoom):
			skipped = err
			from = layout.ColumnEnd(end)
		case err != nil:
			return err
		default:
			from = slices.Concat(end, []byte{0})
		}
	}
	return skipped
}

// allowance returns how many of the compactions requested by Pebble may run.
func (p *compactionPacer) allowance(wanted int) int {
	db := p.db.Load()
	switch {
	case p.pausedTicks.Load() > 0:
		return 0
	case p.tight.Load():
		return 1
	case db == nil || p.manual.Load() > 0:
		return wanted
	case p.ticksLeft.Load() > 0:
		return p.allowanceUnderLoad(wanted, db.Metrics())
	case p.trickleLeft.Load() > 0 && p.holdsTrickle(db.Metrics()):
		return 0
	}
	return wanted
}

// holdsTrickle reports whether level 0 is due for a compaction that is not worth its cost yet.
func (p *compactionPacer) holdsTrickle(m *pebble.Metrics) bool {
	l0 := &m.Levels[0]
	return l0.FillFactor >= 1 && l0.Sublevels < lazySublevels &&
		l0.TablesSize*trickleShare < baseLevelSize(m, p.baseLevelBytes) &&
		p.tickReads.Load()*int64(l0.Sublevels) < trickleLossMax
}

func (p *compactionPacer) allowanceUnderLoad(wanted int, m *pebble.Metrics) int {
	l0, backlogMax := &m.Levels[0], p.backlogMax.Load()
	compacted := int64(m.Total().TableBytesCompacted)
	reads := p.reads.Load()
	p.lost += (reads-p.readsSeen)*int64(l0.Sublevels) - (compacted - p.compacted)
	p.readsSeen = reads
	p.lost = min(max(p.lost, -debtMax), backlogBytesMin) // the workload may change
	p.compacted = compacted
	switch {
	case l0.TablesSize >= backlogMax*3/2 || l0.Sublevels >= (lazySublevels+l0StopSublevels)/2:
		return wanted
	case l0.TablesSize >= backlogMax || l0.Sublevels >= lazySublevels || p.lost > 0:
		return 1 // Pebble would treat a deep L0 as an emergency
	}
	return 0
}

// spanPolicy is a pebble.SpanPolicyFunc that keeps tables within their columns under load, and while disk space is
// tight. At other times, it would needlessly cut small flushes into many files.
func (p *compactionPacer) spanPolicy(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	if p.ticksLeft.Load() > 0 || p.tight.Load() {
		end = layout.ColumnEnd(start)
	}
	return pebble.SpanPolicy{}, end, nil
}

// Register starts the goroutine.
func (p *compactionPacer) Register(_ int, db pebble.DBForCompaction) {
	go func() {
		defer close(p.stopped)
		for {
			select {
			case <-p.stop:
				return
			case <-p.wake:
			}
			if int(p.running.Load()) < p.allowance(db.GetAllowedWithoutPermission()) && db.Schedule(p) {
				p.running.Add(1)
				await.Notify(p.wake)
			}
		}
	}()
}

// Unregister stops the goroutine. The store calls it before it cancels manual compactions, because Pebble panics when
// it is asked to run one that it had picked before the cancellation.
func (p *compactionPacer) Unregister() {
	if !await.IsClosed(p.stop) {
		close(p.stop)
	}
	<-p.stopped
}

// isStuck reports whether waiting for level 0 to be compacted may take forever.
func (p *compactionPacer) isStuck() bool { return p.starved.Load() || await.IsClosed(p.stop) }

// TrySchedule leaves the decision to the goroutine.
func (p *compactionPacer) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	await.Notify(p.wake)
	return false, nil
}

// Done is called when a compaction has ended.
func (p *compactionPacer) Done() {
	p.running.Add(-1)
	await.Notify(p.wake)
}

func (p *compactionPacer) UpdateGetAllowedWithoutPermission()              { await.Notify(p.wake) }
func (*compactionPacer) Started()                                          {}
func (*compactionPacer) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*compactionPacer) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Iterators have to step over the tombstones and obsolete versions that Pebble still holds. Only a compaction removes
// them, and without further writes none may ever run. The store therefore counts wasted steps, and compacts a range
// once they have cost about as much as the compaction will. This at most doubles the cost of iteration.
const (
	// An iteration is wasteful if it steps over more than stepsPerMove stored rows per iterator move.
	stepsPerMove = 4
	// wastedStepsMin is the number of steps that take about as long as the smallest compaction.
	wastedStepsMin = 50_000
	// compactedPerStep is roughly how many bytes are compacted in the time of one step.
	compactedPerStep = 32
	// compactedMax is the size of the largest range that is compacted. A compaction needs as much disk space again, and
	// cannot be interrupted: Close waits for it, and so does a snapshot that replaces the state.
	compactedMax = 512 << 20
)

// garbageCollector compacts ranges in which obsolete rows slow down iteration.
type garbageCollector struct {
	disabled bool
	sizeMax  uint64       // compactedMax, except in tests
	wasted   atomic.Int64 // steps; negative after a compaction, until iterations have wasted as much as it has cost
	running  atomic.Bool
}

// NoteIteration records how often an iterator moved and how many stored rows it stepped over. The range must lie within
// one space.
func (r *Reader) NoteIteration(within layout.KeyRange, moves, passed int64) {
	s, g := r.store, &r.store.garbage
	r.Stats.Steps += passed
	s.NoteSeek(passed)
	if passed <= stepsPerMove*moves || g.wasted.Add(passed-moves) < wastedStepsMin || g.disabled {
		return
	}
	if g.running.CompareAndSwap(false, true) {
		go s.collectGarbage(within.From[:layout.SpacePrefix], within.To)
	}
}

// collectGarbage compacts a range if worthwhile. Errors are ignored, since Pebble reports them to the store directly.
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
		_ = s.compactRange(from, to)
	}
	// The tables of the range may overlap many others, which were rewritten with them.
	g.wasted.Store((before - s.compactedBytes()) / compactedPerStep)
}

func (s *Store) compactedBytes() int64 { return int64(s.db.Metrics().Total().TableBytesCompacted) }
