// Package disk manages a node's disk space. Monitor measures free space, Reclaimer frees the space used by deleted
// data, and Watchdog detects a disk that hangs during startup.
package disk

import (
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"redoubt/raftnode"
)

const (
	// compactionDivisor sets aside reserve/compactionDivisor for compactions. Not even deletes may use that space.
	compactionDivisor = 4
	// hysteresisDivisor sets the hysteresis. After the free space has fallen below a threshold, it must exceed the
	// threshold by this fraction to recover. Otherwise writes would be rejected and accepted in turns.
	hysteresisDivisor = 8
)

// Monitor measures the free space of the data directory's file system, and classifies it as a raftnode.Space.
type Monitor struct {
	dir     string
	reserve uint64 // bytes to keep free; 0: none
	usage   func(dir string) (free uint64, err error)
	inodes  func(dir string) Inodes
	logger  *zap.Logger

	mu        sync.Mutex // held while measuring
	hadInodes bool       // some file systems always report zero free inodes
	free      atomic.Uint64
	buffered  atomic.Uint64 // bytes of the state that are not on the disk yet
	level     atomic.Uint32

	updated raftnode.Space // the level after the last Update
}

// NewMonitor returns a monitor that has made its first measurement. usage returns the free bytes of a directory.
func NewMonitor(dir string, reserve uint64, usage func(dir string) (uint64, error), logger *zap.Logger) *Monitor {
	m := &Monitor{dir: dir, reserve: reserve, usage: usage, inodes: CountInodes, logger: logger}
	m.Measure()
	return m
}

// Bytes returns the free bytes as of the last measurement, and the bytes to keep free.
func (m *Monitor) Bytes() (free, reserve uint64) { return m.free.Load(), m.reserve }

// Update records how many bytes the state has yet to flush, and calls Measure. It returns the levels after the previous
// Update and after this one. Only one goroutine may call it.
func (m *Monitor) Update(buffered int64) (before, now raftnode.Space) {
	m.buffered.Store(uint64(buffered))
	m.Measure()
	before, m.updated = m.updated, m.Level()
	return before, m.updated
}

// Level returns what the last measurement found.
func (m *Monitor) Level() raftnode.Space { return raftnode.Space(m.level.Load()) }

// Available returns how many more bytes fit on the disk without touching the reserve.
func (m *Monitor) Available() int64 {
	return int64(m.free.Load()) - int64(m.reserve+m.buffered.Load())
}

// Measure measures the free space. A failed measurement changes nothing: if the disk is broken, the next write reveals
// that.
func (m *Monitor) Measure() {
	m.mu.Lock()
	defer m.mu.Unlock()
	free, err := m.usage(m.dir)
	if err != nil {
		return
	}
	m.free.Store(free)
	was := m.Level()
	is := levelOf(free, m.reserve, m.buffered.Load(), was)
	inodes := m.inodes(m.dir)
	m.hadInodes = m.hadInodes || inodes.Free > 0
	if m.reserve > 0 && m.hadInodes {
		is = max(is, levelOf(inodes.Free, inodes.Reserve(), 0, was))
	}
	m.level.Store(uint32(is))
	if is != was {
		m.logger.Warn("free disk space of this node", zap.String("dir", m.dir), zap.Uint64("free_bytes", free),
			zap.Uint64("reserve_bytes", m.reserve), zap.Uint64("free_inodes", inodes.Free), zap.Stringer("was", was),
			zap.Stringer("is", is))
	}
}

// levelOf compares the free bytes or inodes with the thresholds. The buffered part of the state needs space in addition
// to the reserve.
func levelOf(free, reserve, buffered uint64, was raftnode.Space) raftnode.Space {
	limit := func(bytes uint64, below bool) uint64 {
		if below {
			bytes += bytes / hysteresisDivisor
		}
		return bytes
	}
	switch {
	case free < limit(reserve/compactionDivisor, was == raftnode.SpaceNone):
		return raftnode.SpaceNone
	case reserve > 0 && free < limit(reserve, was != raftnode.SpaceOK)+buffered:
		return raftnode.SpaceLow
	}
	return raftnode.SpaceOK
}
