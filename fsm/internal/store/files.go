package store

import (
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/failpoint"
)

// Flush makes everything published before the call durable.
func (s *Store) Flush() error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Leave()
	if err := s.WriteBuffers(false); err != nil {
		return err
	}
	return s.flushMemTables()
}

// flushMemTables makes the memtables durable. Pebble retries a failed flush indefinitely, so the store treats the first
// failure as fatal to ensure that the call returns.
func (s *Store) flushMemTables() error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := failpoint.StateFlushBefore.Err(); err != nil {
		return s.Fail(fmt.Errorf("flush state: %w", err))
	}
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return fmt.Errorf("flush state: %w", err)
	}
	if err := s.failure.await(flushed); err != nil {
		return err
	}
	return failpoint.StateFlushAfter.Err()
}

// Pebble reslices its queue of memtables after a flush, so the backing array keeps the flushed batches alive until the
// queue outgrows it. After a flush of at least largeFlushBytes, queueCapacity empty memtables are flushed to force
// that.
const largeFlushBytes, queueCapacity = 8 << 20, 8

func (s *Store) flushEnded(info pebble.FlushInfo) {
	s.writer.inMemTables.Add(-min(int64(info.InputBytes), s.writer.inMemTables.Load()))
	if info.InputBytes >= largeFlushBytes && info.Err == nil {
		go s.releaseFlushed()
	}
}

func (s *Store) releaseFlushed() {
	if s.Enter() != nil {
		return
	}
	defer s.Leave()
	for range queueCapacity {
		if flushed, err := s.db.AsyncFlush(); err != nil || s.failure.await(flushed) != nil {
			return // the next write gets the same error
		}
	}
}

// Compact moves all rows to the last level and removes deleted rows.
func (s *Store) Compact(ctx context.Context) error {
	if err := s.Enter(); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { // ctx cannot cancel the current step, which may be waiting for disk space
		defer s.Leave()
		done <- s.compactInSteps(ctx)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Durable returns the last position that survives a crash.
func (s *Store) Durable() (keyspace.Position, error) {
	if err := s.Enter(); err != nil {
		return keyspace.Position{}, err
	}
	defer s.Leave()
	return keyspace.ReadDurable(s.db)
}

// Metrics returns the Pebble metrics, or nil if the store is closed.
func (s *Store) Metrics() *pebble.Metrics {
	if s.Enter() != nil {
		return nil
	}
	defer s.Leave()
	return s.db.Metrics()
}

// Work returns the disk space that flushes and compactions use or will need.
func (s *Store) Work() (w engine.Work) {
	rows := s.bufferedDiskBytes() + s.writer.inMemTables.Load()
	w.Unflushed = rows + rows/s.flushedTableBytes*engine.TableOverhead
	m := s.Metrics()
	if m == nil {
		return w
	}
	w.Temporary = m.Compact.InProgressBytes + int64(m.Table.ObsoleteSize)
	w.Backlogged = m.Levels[0].FillFactor >= 1 && s.pacer.running.Load() > 0 && !s.pacer.isStuck()
	w.Starved = s.pacer.starved.Load()
	w.Compaction = m.Levels[0].TablesSize + baseLevelSize(m, s.pacer.baseLevelBytes)
	return w
}

// baseLevelSize returns the size of the level into which level 0 is compacted, or limit if it is about to shrink to
// that. Pebble does not report this level. It is the lowest one whose target size is within the limit, unless a higher
// one has tables. After a compaction of the whole state, it is usually empty.
func baseLevelSize(m *pebble.Metrics, limit int64) int64 {
	const levelMultiplier = 10
	base, total := len(m.Levels)-1, m.Total().TablesSize
	for target := total - total/levelMultiplier; base > 1 && target > limit; target /= levelMultiplier {
		base--
	}
	for level := 1; level <= base; level++ {
		if size := m.Levels[level].TablesSize; size > 0 {
			return min(size, limit)
		}
	}
	return 0
}

// Checkpoint copies the state to dir, which must not exist.
func (s *Store) Checkpoint(dir string) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Leave()
	if err := s.Flush(); err != nil { // the engine has no log, so a copy would lack the memtables
		return err
	}
	if err := failpoint.CheckpointBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.CheckpointAfter.After(s.checkpoint(dir)); err != nil {
		return fmt.Errorf("checkpoint to %s: %w", dir, err)
	}
	return nil
}

// checkpoint calls Pebble's Checkpoint, which panics if a directory cannot be synced. The store then fails, as after
// any failed sync.
func (s *Store) checkpoint(dir string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = s.Fail(fmt.Errorf("checkpoint to %s: %w", dir, engine.Recovered(p)))
		}
	}()
	return engine.Classify(s.db.Checkpoint(dir))
}

// Check verifies all rows against their databases' checksums, and returns the log position that it verified. It calls
// pause periodically, and stops if pause returns an error.
func (s *Store) Check(pause func() error) (at keyspace.Position, err error) {
	err = s.onSnapshot(func(snap *Snapshot) error {
		at = snap.Applied
		return snap.Keyspace.Check(snap.Engine, func() error {
			if err := s.Enter(); err != nil { // Close is waiting for the check
				return err
			}
			s.Leave()
			return pause()
		})
	})
	return at, err
}

// Digest returns a hash of all rows and of the rest of the logical state.
func (s *Store) Digest() (digest uint64, err error) {
	err = s.onSnapshot(func(snap *Snapshot) error {
		digest, err = snap.Keyspace.Digest(snap.Engine, snap.Time)
		return err
	})
	return digest, err
}

func (s *Store) onSnapshot(fn func(*Snapshot) error) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Leave()
	snap, err := s.Freeze()
	if err != nil {
		return err
	}
	defer snap.Release()
	return fn(snap)
}
