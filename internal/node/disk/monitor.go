// Package disk manages a node's disk space. Monitor shares out the free space, Reclaimer frees the space used by
// deleted data, and Watchdog detects a disk that hangs during startup.
package disk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/osenv"
	"redoubt/raftnode"
)

const (
	// MeasureInterval is the time between updates, unless the node uses 1/stepDivisor of its reserve sooner.
	MeasureInterval, stepDivisor = 200 * time.Millisecond, 16
	// These fractions of the reserve are off limits to writes in flight, to deletions, to the log and to compactions.
	claimDivisor, deletionDivisor, logDivisor, compactionDivisor = 2, 4, 8, 16
	// floorMax is enough for Pebble's manifests, for elections and for a restart.
	floorMax = 4 << 20
	// copies is how often a write is stored until the next snapshot: in the log, and in the state.
	copies = 2
	// hysteresisDivisor sets the hysteresis. After the free space has fallen below a threshold, it must exceed the
	// threshold by this fraction to recover. Otherwise writes would be rejected and accepted in turns.
	hysteresisDivisor = 8
	// The state is flushed when its unflushed rows exceed 1/flushDivisor of the usable space. They count twice during
	// the flush, and their compaction needs as much again.
	flushDivisor = 8
)

// Monitor measures the free space of the data directory's file system, and decides who may use it.
//
// Pebble cannot survive a failed write to its WAL or manifest, and freeing space takes space: a deletion must be logged
// and flushed, and a compaction writes its output before it removes its input. A node that ran out would exit, and
// could not even restart. The invariants are:
//
//   - Whatever is in the log can be flushed. Unapplied entries and unflushed rows are pending, and count as used.
//   - Work that cannot be undone is admitted only if it fits. All other work is cancelled when it no longer fits.
//   - Writes stop while a compaction of level 0 still fits, even if that takes more than the reserve.
//
// As the free space falls, the node gives things up in this order:
//
//  1. Within one reserve of step 2, the files of its snapshot, whose hard links would keep compactions from freeing
//     anything. A restart does not need them, and a lagging member gets a new snapshot.
//  2. Below the reserve, writes that add data (raftnode.SpaceLow). The node truncates its log, and the Reclaimer
//     compacts the state. The level takes a few ticks to reach all nodes, so each write also has to Claim its bytes.
//  3. When the next compaction would no longer fit, writes that replace rows. Deletions and the writes that other
//     nodes have admitted slow down: see ClaimReserve and Throttle.
//  4. Below a quarter of the reserve, deletions (raftnode.SpaceNone).
//  5. An eighth above the floor, entries from the leader: see Fits.
//  6. A sixteenth above the floor, compactions: see Guard. The space that a compaction borrows does not affect the
//     level, since the compaction yields it to the log if necessary.
//  7. Below the floor, received snapshots, and then flushes that can wait: see CheckFlush.
//
// Without a reserve, nothing is ever given up.
type Monitor struct {
	dir      string
	reserve  int64 // bytes to keep free; 0: none
	usage    func(dir string) (free uint64, err error)
	inodes   func(dir string) Inodes
	logger   *zap.Logger
	stale    chan struct{} // requests an update
	flushDue chan struct{}
	awaited  chan struct{} // tells the Reclaimer that somebody is waiting for space

	mu      sync.Mutex // held while measuring
	free    atomic.Int64
	written atomic.Int64 // to guarded files since free was measured
	logged  atomic.Int64 // what the entries and rows added since the last update will take
	claimed atomic.Int64 // the estimate for this node's writes in flight
	warned  atomic.Bool  // about postponed work, at this level

	uncompacted atomic.Int64 // the rows written since the Reclaimer last began to compact the state
	unthrottled atomic.Int64 // the rows written since a wait for a compaction last failed

	// Set by update.
	hadInodes bool // some file systems always report zero free inodes
	verdict   atomic.Pointer[verdict]
}

// Demand is what a node is going to write.
type Demand struct {
	engine.Work
	Unapplied int64 // what the unapplied log will take in the state
	Peers     int   // other members, which admit writes at the same time
}

func (d Demand) pending() int64 { return d.Unflushed + d.Unapplied }

// verdict is the result of an update.
type verdict struct {
	Demand
	level     raftnode.Space
	room      int64 // the free space once the pending bytes are flushed and the running compactions have ended
	threshold int64 // of raftnode.SpaceLow

	// When room last changed by half a step, and its value then.
	movedAt time.Time
	movedTo int64
}

// NewMonitor returns a monitor that has made its first measurement. usage returns the free bytes of a directory.
func NewMonitor(dir string, reserve int64, usage func(dir string) (uint64, error), logger *zap.Logger) *Monitor {
	m := &Monitor{
		dir:      dir,
		reserve:  max(reserve, 0),
		usage:    usage,
		inodes:   CountInodes,
		logger:   logger,
		stale:    make(chan struct{}, 1),
		flushDue: make(chan struct{}, 1),
		awaited:  make(chan struct{}, 1),
	}
	m.free.Store(osenv.Unlimited)
	m.uncompacted.Store(m.reserve) // an earlier run may have left any amount
	m.verdict.Store(&verdict{})
	m.update(Demand{}, func() {})
	return m
}

// Run keeps the monitor up to date until ctx ends. It calls release while space is Tight, and updated with the levels
// before and after each update.
func (m *Monitor) Run(ctx context.Context, demand func() Demand, release func(), updated func(was, is raftnode.Space)) {
	ticker := time.NewTicker(MeasureInterval)
	defer ticker.Stop()
	for {
		was, logged := m.Level(), m.logged.Load()
		m.update(demand(), release)
		m.logged.Add(-logged)
		updated(was, m.Level())
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-m.stale:
		}
	}
}

func (m *Monitor) update(d Demand, release func()) {
	v := new(*m.verdict.Load())
	v.Demand = d
	defer m.verdict.Store(v)
	v.room = m.measure() + d.Temporary - d.pending()
	if m.reserve == 0 {
		return
	}
	v.threshold = max(m.reserve, m.reserve/claimDivisor+d.Compaction) // above the room that ClaimReserve leaves
	if m.isTight(v) {
		release()
		v.room = m.measure() + d.Temporary - d.pending()
	}
	if max(v.room-v.movedTo, v.movedTo-v.room) > m.reserve/stepDivisor/2 {
		v.movedAt = time.Now()
		v.movedTo = v.room
	}
	if d.Unflushed > max(m.usable(v), m.floor())/flushDivisor {
		await.Notify(m.flushDue)
	}
	was := v.level
	v.level = levelOf(v.room, v.threshold, m.reserve/deletionDivisor, was)
	inodes := m.inodes(m.dir)
	m.hadInodes = m.hadInodes || inodes.Free > 0
	if reserve := int64(inodes.Reserve()); m.hadInodes {
		v.level = max(v.level, levelOf(int64(min(inodes.Free, osenv.Unlimited)), reserve, reserve/deletionDivisor, was))
	}
	if v.level != was {
		m.warned.Store(false)
		m.logger.Warn("free disk space of this node", zap.String("dir", m.dir), zap.Int64("free_bytes", m.free.Load()),
			zap.Int64("reserve_bytes", m.reserve), zap.Int64("missing_bytes", v.shortfall()),
			zap.Uint64("free_inodes", inodes.Free), zap.Stringer("was", was), zap.Stringer("is", v.level))
	}
}

// measure returns the free bytes. A failed measurement changes nothing: if the disk is broken, the next write reveals
// that.
func (m *Monitor) measure() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	written := m.written.Load()
	if free, err := m.usage(m.dir); err == nil {
		m.free.Store(int64(min(free, osenv.Unlimited)))
	}
	m.written.Add(-written)
	return m.free.Load()
}

// levelOf compares the free bytes or inodes with the thresholds of the levels.
func levelOf(free, low, none int64, was raftnode.Space) raftnode.Space {
	switch {
	case free < none || was == raftnode.SpaceNone && free < withHysteresis(none):
		return raftnode.SpaceNone
	case free < low || was != raftnode.SpaceOK && free < withHysteresis(low):
		return raftnode.SpaceLow
	}
	return raftnode.SpaceOK
}

func withHysteresis(threshold int64) int64 { return threshold + threshold/hysteresisDivisor }

func (v *verdict) shortfall() int64 {
	if v.level == raftnode.SpaceOK {
		return 0
	}
	return max(withHysteresis(v.threshold)-v.room, 0)
}

// Bytes returns the free bytes as of the last measurement, and the bytes to keep free.
func (m *Monitor) Bytes() (free, reserve uint64) { return uint64(m.free.Load()), uint64(m.reserve) }

// Level returns what the last update found.
func (m *Monitor) Level() raftnode.Space { return m.verdict.Load().level }

// Available returns how many more bytes fit on the disk before writes are rejected.
func (m *Monitor) Available() int64 {
	v := m.verdict.Load()
	return v.room - v.threshold
}

// Tight reports whether the node should give up the files that it can do without.
func (m *Monitor) Tight() bool { return m.reserve > 0 && m.isTight(m.verdict.Load()) }

func (m *Monitor) isTight(v *verdict) bool { return v.room-v.Temporary-v.threshold < m.reserve }

func (m *Monitor) floor() int64 { return min(m.reserve/logDivisor, floorMax) }

// usable returns the space that is left before deletions are rejected.
func (m *Monitor) usable(v *verdict) int64 { return v.room - m.reserve/deletionDivisor }

// Fits reports whether the node can store log entries of the given size, and still have room for small compactions.
func (m *Monitor) Fits(bytes int64) bool {
	return m.leaves(copies*bytes + max(m.reserve/logDivisor-m.verdict.Load().Temporary, 0))
}

// leaves reports whether the node can write what is pending, and still have some bytes above the floor.
func (m *Monitor) leaves(bytes int64) bool {
	used := m.written.Load() + m.logged.Load() + m.verdict.Load().pending()
	return m.reserve == 0 || m.free.Load()-used >= m.floor()+bytes
}

// NoteAppend records log entries that the node is about to store.
func (m *Monitor) NoteAppend(bytes int64) { m.count(&m.logged, copies*bytes) }

// NoteRows records rows that the node will have to flush.
func (m *Monitor) NoteRows(bytes int64) {
	m.uncompacted.Add(bytes)
	m.unthrottled.Add(bytes)
	m.count(&m.logged, bytes)
}

func (m *Monitor) count(counter *atomic.Int64, bytes int64) {
	if m.reserve > 0 && counter.Add(bytes) >= m.reserve/stepDivisor {
		await.Notify(m.stale)
	}
}

// CheckFlush returns an error unless rows of the given size fit on the disk. They may take half of the floor, because
// the log can be truncated afterwards.
func (m *Monitor) CheckFlush(bytes int64) error {
	const overheadDivisor = 16 // for the indexes and filters of the tables
	if m.reserve > 0 && m.measure() < bytes+bytes/overheadDivisor+m.floor()/2 {
		return m.Explain(fmt.Errorf("flush state: %w", syscall.ENOSPC))
	}
	return nil
}

// Explain adds the space that the node requires to an error caused by a full disk.
func (m *Monitor) Explain(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	v := m.verdict.Load()
	required := withHysteresis(v.threshold) + max(v.pending(), m.logged.Load())
	return fmt.Errorf("%w (%s has %d MiB free, and the node requires %d MiB free)", err, m.dir, m.measure()>>20,
		max(required, floorMax)>>20+1)
}
