package store

import (
	"bytes"
	"runtime"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
)

const (
	// defaultBufferBytes is the size at which the active buffer is written to the engine.
	defaultBufferBytes = 32 << 20
	// A buffer with coldRowsMax rows is also full, unless at least 1/absorbedShare of its changes have replaced
	// buffered rows. Small rows take twice as much memory here as in the cache, which pays only if it saves writes.
	coldRowsMax, absorbedShare = 190_000, 16
	// rangeDeletionsMax fills a buffer too. Pebble keeps all range deletions of a table in one block.
	rangeDeletionsMax = 1 << 14
	// readerWriteMax is the largest buffer that a reader writes while it holds the read lock, and so blocks the writer.
	readerWriteMax = 256 << 10
)

// A buffer holds published rows that the engine does not have yet. A crash loses nothing, because the Raft log has the
// entries that made them.
//
// When a key changes again, its row is replaced, so that a hot key reaches the engine once. When the active buffer
// reaches its size, it becomes the full buffer, which is immutable, and a goroutine writes it.
type buffer struct {
	*changeset.Set
	changes int           // that were published into it
	state   State         // written together with the rows; Meta is nil if it has not changed
	written chan struct{} // closed when the engine has the full buffer, or the store has failed
}

func newBuffer() *buffer {
	return &buffer{Set: changeset.New(), written: make(chan struct{})}
}

// dirty reports whether anything was published into the buffer.
func (b *buffer) dirty() bool { return b.state.Applied != keyspace.Position{} }

func (s *Store) activeIsFull() bool {
	b := s.active.Load()
	return b.Bytes() >= s.writer.bufferBytes || b.RangeDeletions() >= rangeDeletionsMax ||
		b.Len() >= coldRowsMax && b.changes-b.Len() < b.changes/absorbedShare
}

// splitsLongRows reports whether the cluster version allows long rows to be stored in parts.
func (b *buffer) splitsLongRows() bool { return b.state.Keyspace.Settings.Version >= gate.RowsInParts }

// rotate makes the active buffer the full one and starts writing it. There must be no full buffer, and the caller holds
// mu exclusively. urgent means that a client waits for the write.
func (s *Store) rotate(urgent bool) {
	full := s.active.Load()
	s.full.Store(full)
	s.active.Store(newBuffer())
	if full.Bytes() >= backgroundIngestBytes {
		s.pacer.ticksLeft.Store(lazyTicks)
	}
	s.entered.Add(1)
	go func() {
		defer s.Leave()
		defer close(full.written)
		runtime.Gosched() // with a single processor, the writer and the readers come first
		// A store of an offline tool gets no ticks.
		s.budget.rebalance(full.state.Keyspace.Keys(), full.state.Keyspace.Bytes())
		if !s.writer.ingests(full, urgent) {
			collectBefore(uint64(full.Bytes()))
		}
		s.writer.mu.Lock()
		defer s.writer.mu.Unlock()
		if s.writer.write(full, urgent) == nil {
			s.full.Store(nil)
		}
	}()
}

// rotateIfFull rotates the active buffer if it has reached its size and no other buffer is being written.
func (s *Store) rotateIfFull() {
	if s.activeIsFull() && s.full.Load() == nil {
		s.tryRotate(false)
	}
}

// tryRotate rotates the active buffer unless it is empty. It returns false if another buffer is being written.
func (s *Store) tryRotate(urgent bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.full.Load() != nil {
		return false
	}
	if s.active.Load().dirty() {
		s.rotate(urgent)
	}
	return true
}

// awaitFull waits until the full buffer is written.
func (s *Store) awaitFull() error {
	if full := s.full.Load(); full != nil {
		<-full.written
	}
	return s.Err()
}

// WriteBuffers writes everything that is published to the engine, while the writer and the readers continue. The caller
// must not hold the read lock. urgent means that a client waits for the result.
func (s *Store) WriteBuffers(urgent bool) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Leave()
	for {
		if err := s.awaitFull(); err != nil {
			return err
		}
		if s.tryRotate(urgent) {
			return s.awaitFull()
		}
	}
}

// WriteOversized does WriteBuffers if one entry has made a buffer grow far beyond its size. Only the writer may call
// it.
func (s *Store) WriteOversized() error {
	for b := range s.Buffers {
		if b.Bytes() > s.writer.bufferBytes+s.writer.bufferBytes/2 {
			return s.WriteBuffers(false)
		}
	}
	return nil
}

// WriteSoon does WriteBuffers in the background, for a writer that is going to iterate. Writing a full buffer of small
// rows would stop that writer for most of a second.
func (s *Store) WriteSoon() {
	if s.writingSoon.CompareAndSwap(false, true) {
		go func() {
			defer s.writingSoon.Store(false)
			_ = s.WriteBuffers(false) // the store has closed or failed, which the writer learns anyway
		}()
	}
}

// WritingSoon reports whether the work of WriteSoon is under way.
func (s *Store) WritingSoon() bool { return s.writingSoon.Load() }

// writeActive writes both buffers. The caller holds the read lock, so that nothing is published meanwhile.
func (s *Store) writeActive() error {
	if err := s.awaitFull(); err != nil {
		return err
	}
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	active := s.active.Load()
	if !active.dirty() {
		return nil
	}
	if err := s.writer.write(active, true); err != nil {
		return err
	}
	s.active.Store(newBuffer()) // readers may still use the old buffer, whose rows stay valid
	return nil
}

// WhileWritten calls fn under the read lock, at a moment when the engine has all published rows. The caller has
// entered.
func (s *Store) WhileWritten(fn func()) error {
	if err := s.WriteBuffers(true); err != nil {
		return err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	err := s.writeActive() // what was published in between
	if err == nil {
		fn()
	}
	return err
}

// Writes returns how many buffers were written to the engine. While it stays the same, no row has left the buffers.
func (s *Store) Writes() uint64 { return s.writer.writes.Load() }

// Buffers iterates over the write buffers, newest first. The caller must be the writer or hold the read lock. A caller
// that also reads the engine must get the buffers first, because their rows may move to the engine at any time.
func (s *Store) Buffers(yield func(*changeset.Set) bool) {
	if yield(s.active.Load().Set) {
		if full := s.full.Load(); full != nil {
			yield(full.Set)
		}
	}
}

// BufferedBytes returns about how many bytes of rows the engine does not have yet.
func (s *Store) BufferedBytes() (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for b := range s.Buffers {
		bytes += b.Bytes()
	}
	return bytes
}

// Buffered returns the change that the buffers have for a key, or nil. Its row has Kind 0 if the key was deleted.
func (s *Store) Buffered(space uint32, hash uint64, key []byte) *changeset.Change {
	for b := range s.Buffers {
		if c := b.Find(space, hash, key); c != nil {
			return c
		}
	}
	return nil
}

// Identify returns the key with a hash and the info of its row, if both are in memory.
func (s *Store) Identify(space uint32, hash uint64) (key []byte, info layout.RowInfo, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	key, info = s.cache.Identify(space, hash)
	if info.Exists || s.cache.Complete() {
		return key, info, true
	}
	for b := range s.Buffers {
		if c := b.ByID(cache.ID(space, hash)); c != nil && c.Space == space {
			return bytes.Clone(c.Key), c.Info(), true
		}
	}
	if key != nil {
		info, found = s.infos.Find(space, key)
	}
	return key, info, found
}
