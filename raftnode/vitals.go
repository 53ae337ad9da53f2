package raftnode

import (
	"math"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/cpu"
	"redoubt/raftnode/raftlog"
)

const (
	// minWriteRate is the lowest throughput of a working disk that is shared with other programs, in bytes per second.
	minWriteRate = 2 << 20
	// longApply is the time from which peers need to know how long an entry took, and longApplyMemory is for how long
	// the longest such time also stands for later entries.
	longApply       = 300 * time.Millisecond
	longApplyMemory = time.Minute
	cpuInterval     = 2 * time.Second
)

// vitals measures this node's disk, applier and CPU. The loop calls its methods.
type vitals struct {
	time     *timing
	log      *raftlog.Log
	index    *logIndexes
	incoming *incomingDir
	machine  StateMachine
	readCPU  func() cpu.Stats

	// The goroutines that do the work update these.
	appending, syncing      pendingWrite
	syncs, applies, wakeups health.Gauge

	last       health.Vitals
	executing  uint64        // see entryReporter
	progressAt time.Duration // when the applier was last idle or began an entry
	longAt     time.Duration // when it last finished a long entry
	cpuAt      time.Duration
	cpuTime    time.Duration
}

// entryReporter is a StateMachine that shows its progress within a call of Apply.
type entryReporter interface {
	// Executing returns the index of the entry that is being applied, or 0. It does not block.
	Executing() uint64
}

// noteWakeup records how late a tick has arrived.
func (v *vitals) noteWakeup(late time.Duration) { v.wakeups.Add(v.time.now(), late, 1) }

func (v *vitals) measure(now time.Duration) health.Vitals {
	m := &v.last
	v.measureApplier(now)
	m.Commit = v.index.committed()
	m.Stored = min(m.Commit, lastIndex(v.log))
	m.Snapshot = v.incoming.progress()
	m.Writing = max(v.appending.overdue(now), v.syncing.overdue(now))
	m.Sync = v.syncs.Read(now)
	m.Apply = v.applies.Read(now)
	m.Wakeup = v.wakeups.Read(now)
	if elapsed := now - v.cpuAt; elapsed >= cpuInterval {
		stats := v.readCPU()
		// The average decays about as slowly as the gauges, which would otherwise look like starvation after a burst.
		used := float32(stats.Time-v.cpuTime) / float32(elapsed)
		m.CPUUsed = max(used, (used+m.CPUUsed)/2)
		m.CPULimit = float32(stats.Limit)
		v.cpuAt = now
		v.cpuTime = stats.Time
	}
	return *m
}

func (v *vitals) measureApplier(now time.Duration) {
	m := &v.last
	applied := v.index.applied()
	executing := uint64(0)
	if machine, ok := v.machine.(entryReporter); ok {
		executing = machine.Executing()
	}
	if applied == m.Applied && executing == v.executing && applied < m.Stored {
		m.Applying = now - v.progressAt
		return
	}
	if m.Applying >= longApply {
		if now-v.longAt > longApplyMemory {
			m.LongApply = 0
		}
		m.LongApply = max(m.LongApply, m.Applying)
		m.LongIndex = max(applied, v.executing)
		v.longAt = now
	}
	m.Applied = applied
	m.Applying = 0
	v.executing = executing
	v.progressAt = now
}

// pendingWrite shows other goroutines that a write is taking long.
type pendingWrite struct {
	due atomic.Int64 // on the monotonic clock, in ns; 0 between writes
}

func (w *pendingWrite) begin(now time.Duration, bytes int64) {
	w.due.Store(max(1, int64(now+time.Duration(bytes)*time.Second/minWriteRate)))
}

func (w *pendingWrite) suspend() { w.due.Store(math.MaxInt64) }
func (w *pendingWrite) end()     { w.due.Store(0) }

// queue starts the clock of a write that no other one precedes.
func (w *pendingWrite) queue(now time.Duration) { w.due.CompareAndSwap(0, int64(now)) }

func (w *pendingWrite) overdue(now time.Duration) time.Duration {
	if due := w.due.Load(); due != 0 {
		return max(0, now-time.Duration(due))
	}
	return 0
}
