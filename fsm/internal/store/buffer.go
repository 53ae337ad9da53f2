package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
)

const (
	// defaultBufferBytes is the size at which the active buffer is written to the engine.
	defaultBufferBytes = 32 << 20
	// A buffer also counts as full at coldRowsMax rows, unless at least 1/absorbedShare of its changes were overwrites.
	// Small rows take twice as much memory here as in the cache, which is only worthwhile if it saves writes.
	coldRowsMax, absorbedShare = 190_000, 16
	// A buffer is also full at rangeDeletionsMax range deletions, because Pebble stores them in one block per sstable.
	rangeDeletionsMax = 1 << 14
	// readerWriteMax is the largest buffer that a reader writes while it holds the read lock, and so blocks the writer.
	readerWriteMax = 256 << 10
)

// A buffer holds published rows that have not been written to Pebble yet.
//
// Pebble's memtable keeps every version of a key, so writing each change through would cost a skiplist insertion per
// update and fill the memtable with obsolete versions of hot keys. A write buffer is a hash table in which a new row
// replaces the old one. A hot key reaches Pebble once per buffer, and that write normally happens off the apply path.
//
// There are at most two buffers. The active buffer receives changes; the full buffer is immutable and is being written.
// The invariants are:
//
//   - The published state is the active buffer, layered over the full buffer, layered over Pebble. A buffer is only
//     dropped after Pebble has its rows, so a lookup that searches in this order misses nothing.
//   - A buffer holds the changes of whole log entries. Buffers are written in order, each atomically and together with
//     its applied position. Pebble therefore always holds the exact state as of some log entry.
//   - Neither the buffers nor the memtables are durable, since Pebble's WAL is disabled. After a crash, the Raft log is
//     replayed from the position that Pebble has on disk.
//
// A change takes these steps:
//
//  1. Store.Publish moves it into the active buffer and the row cache, which makes it visible to readers.
//  2. When the active buffer fills up, rotate makes it the full buffer and starts a goroutine to write it.
//  3. engineWriter.write waits for the throttle, and then commits the buffer as one batch or, if it is large, ingests
//     it as sstables.
//  4. The goroutine clears Store.full and closes the buffer's written channel.
//
// If the active buffer fills up again before step 4, Publish blocks. This bounds memory use, and is how a slow disk
// applies backpressure to the applier.
//
// Pebble's iterators and snapshots do not see buffered rows, so scans, streamed replies and checkpoints have to drain
// the buffers first. A reader writes a small buffer itself while it holds the read lock (Reader.EnsureWritten). A large
// one would block the applier for too long, so the read is abandoned and retried after WriteBuffers. The
// writer, and a reader on its last attempt, write the buffer regardless.
//
// A failed write fails the store permanently. The buffer stays in place, so readers still see a consistent state, and
// everyone who waits for it gets the error.
//
// Modifying or rotating the active buffer requires Store.mu exclusively, and engineWriter.mu serializes writes to
// Pebble. The background goroutine must not take Store.mu, because readers wait for it while holding that lock.
// Store.active and Store.full are atomic so that a written buffer can be dropped without excluding readers. As an
// exception, writeActive writes and replaces the active buffer under the read lock and engineWriter.mu.
type buffer struct {
	*changeset.Set
	changes int           // number of changes published, including overwrites
	dropped int64         // bytes of rows that a FLUSHALL has deleted, and that will not reach the disk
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
	s.pacer.trickleLeft.Store(trickleTicks)
	if full.Bytes() >= backgroundIngestBytes {
		s.pacer.ticksLeft.Store(lazyTicks)
	}
	s.entered.Add(1)
	go func() {
		defer s.Leave()
		defer close(full.written)
		runtime.Gosched() // with a single CPU, the writer and the readers come first
		// Rebalance here too, because offline tools never call Tick.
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

// WriteBuffers writes all published rows to Pebble, concurrently with the writer and the readers. The caller must not
// hold the read lock. urgent indicates that a client is waiting.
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

// WriteSoon runs WriteBuffers in the background, in preparation for a scan by the writer. Writing a full buffer of
// small rows inline would stall it for most of a second.
func (s *Store) WriteSoon() {
	if s.writingSoon.CompareAndSwap(false, true) {
		go func() {
			defer s.writingSoon.Store(false)
			_ = s.WriteBuffers(false) // the store has closed or failed, which the writer learns anyway
		}()
	}
}

// WritingSoon reports whether a write started by WriteSoon is in progress.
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

// WhileWritten calls fn with the read lock held and all published rows in Pebble. The caller must have called Enter.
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

// BufferedBytes returns roughly how many bytes of rows the engine does not have yet.
func (s *Store) BufferedBytes() (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for b := range s.Buffers {
		bytes += b.Bytes()
	}
	return bytes
}

// bufferedDiskBytes returns roughly how much disk space those rows will take.
func (s *Store) bufferedDiskBytes() (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for b := range s.Buffers {
		bytes += b.DiskBytes()
	}
	return max(bytes-s.active.Load().dropped, 0)
}

// TakeGrowth returns by how much Publish has raised that estimate since the last call.
func (s *Store) TakeGrowth() int64 { return max(s.growth.Swap(0), 0) }

// Buffered returns the change that the buffers have for a key, or nil. Its row has Kind 0 if the key was deleted.
func (s *Store) Buffered(space uint32, hash uint64, key []byte) *changeset.Change {
	for b := range s.Buffers {
		if c := b.Find(space, hash, key); c != nil {
			return c
		}
	}
	return nil
}

// Identify returns the key with the given hash and its row info, if both are in memory.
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

// A small buffer is committed as one batch, and a large one is ingested as sstables. Both are atomic. A batch is a
// second in-memory copy of the buffer and is limited to 4 GB, whereas entries from the first release are unbounded.
// Ingestion, however, has to sync the sstables first, so when a client is waiting it is only used for greatly oversized
// buffers. The same holds while disk space is tight: an ingested table may land right above the last level, where its
// compaction would rewrite a whole column at once.
const (
	// backgroundIngestBytes is the size from which a buffer is ingested if no client waits for it.
	backgroundIngestBytes = 4 << 20
	// ingestBytesMin and ingestBytesMax bound that size for urgent writes. Until long rows are stored in parts, the
	// maximum applies to all writes: a long row would be one block of a table, which every lookup near it has to read.
	ingestBytesMin, ingestBytesMax = 48 << 20, 2 << 30
)

// engineWriter writes buffers to the engine, one at a time.
type engineWriter struct {
	db          *pebble.DB
	tables      changeset.TableDir
	failure     *failure
	bufferBytes int64
	ingestBytes int64 // see sizes.Overrides.Ingest
	writes      atomic.Uint64
	tight       *atomic.Bool // see compactionPacer
	inMemTables atomic.Int64 // roughly the bytes committed since the last flush

	mu       sync.Mutex
	throttle *throttle
	stored   keyspace.State // as last written to the engine
}

// wake makes a stalled write check again whether it is worth waiting.
func (w *engineWriter) wake() { await.Notify(w.throttle.compacted) }

// ingests reports whether a buffer is written as tables.
func (w *engineWriter) ingests(b *buffer, urgent bool) bool {
	threshold := min(max(w.bufferBytes+w.bufferBytes/2, ingestBytesMin), ingestBytesMax)
	if !b.splitsLongRows() {
		threshold = ingestBytesMax
	} else if !urgent && !w.tight.Load() {
		threshold = backgroundIngestBytes
	}
	return b.Bytes() >= cmp.Or(w.ingestBytes, threshold)
}

// write commits a buffer to the engine. The caller holds mu.
func (w *engineWriter) write(b *buffer, urgent bool) error {
	if err := w.throttle.admit(w.db, b.Bytes()); err != nil {
		return err
	}
	if err := w.commit(b, urgent); err != nil {
		return w.failure.set(err)
	}
	w.stored = b.state.Keyspace
	w.writes.Add(1)
	return nil
}

// commit turns Pebble's panics into errors, because it may run below a command, whose panics are recovered.
func (w *engineWriter) commit(b *buffer, urgent bool) (err error) {
	defer engine.Catch(&err)
	err = failpoint.StateWriteBefore.Err()
	if err == nil && w.ingests(b, urgent) {
		err = w.ingest(b)
	} else if err == nil {
		err = w.commitBatch(b)
	}
	if err = failpoint.StateWriteAfter.After(err); err != nil {
		return err
	}
	return w.throttle.written(w.db, b.Bytes())
}

func (w *engineWriter) target(b *buffer) changeset.Target {
	return changeset.Target{Engine: engine.NewReader(w.db), Version: b.state.Keyspace.Settings.Version}
}

func (w *engineWriter) commitBatch(b *buffer) error {
	batch := w.db.NewBatchWithSize(int(b.Bytes() + b.Bytes()/1024)) // a row is a little smaller there than in memory
	defer batch.Close()
	if err := errors.Join(b.WriteBatch(batch, w.target(b)), w.writeMeta(batch, &b.state)); err != nil {
		return err
	}
	w.inMemTables.Add(int64(batch.Len()))
	return batch.Commit(pebble.NoSync)
}

func (w *engineWriter) ingest(b *buffer) error {
	meta := w.db.NewBatch()
	defer meta.Close()
	if err := w.writeMeta(meta, &b.state); err != nil {
		return err
	}
	paths, err := b.WriteTables(w.tables, meta, w.target(b))
	if err != nil {
		return err
	}
	if err := w.db.Ingest(context.Background(), paths); err != nil {
		return fmt.Errorf("ingest tables: %w", err)
	}
	return nil
}

// writeMeta adds the changed rows of the meta table to a batch.
func (w *engineWriter) writeMeta(to *pebble.Batch, st *State) error {
	return errors.Join(st.Keyspace.WriteChanges(to, &w.stored), keyspace.WriteApplied(to, st.Applied, st.Time, st.Meta))
}

const (
	// heapCheckBytes is the smallest allocation for which collectBefore checks the heap.
	heapCheckBytes = 8 << 20
	// heapSpareBytes is left to other goroutines until the next collection.
	heapSpareBytes = 32 << 20
)

// collectBefore collects garbage before a large allocation that would bring the heap near the collector's goal.
// Otherwise the allocation starts a collection that is behind from the beginning, and the runtime makes every goroutine
// that allocates assist it, which stalls clients for up to half a second.
func collectBefore(bytes uint64) {
	if bytes < heapCheckBytes {
		return
	}
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	metrics.Read(heap)
	if heap[0].Value.Uint64()+bytes+heapSpareBytes > heap[1].Value.Uint64() {
		runtime.GC()
	}
}

// throttle stalls writes while the engine has too much to flush or to compact. Pebble's own write stalls are disabled:
// they wait with a lock that Close needs, and never end when flushes keep failing.
type throttle struct {
	flushBytes int64           // how much is flushed at a time; a larger batch is flushed alone
	unflushed  int64           // bytes written since the last flush was started
	flushing   <-chan struct{} // closed when that flush has ended; nil if none is running
	sublevels  int32           // the limit for level 0
	compacted  chan struct{}   // signaled when level 0 may have shrunk
	isStuck    func() bool     // see compactionPacer
	events     pebble.EventListener
	failure    *failure
}

// throttledEngine is the subset of pebble.DB that a throttle uses.
type throttledEngine interface {
	AsyncFlush() (<-chan struct{}, error)
	Metrics() *pebble.Metrics
}

func newThrottle(o Options, f *failure, isStuck func() bool) *throttle {
	t := &throttle{
		flushBytes: MemTables * int64(cmp.Or(o.MemTableBytes, defaultMemTableBytes)),
		sublevels:  l0StopSublevels,
		compacted:  make(chan struct{}, 1),
		failure:    f,
		isStuck:    isStuck,
	}
	if o.NoCompactions {
		t.sublevels = math.MaxInt32
	}
	if o.Events != nil {
		t.events = *o.Events
	}
	t.events.EnsureDefaults(nil)
	return t
}

func (t *throttle) compactionEnded(pebble.CompactionInfo) { await.Notify(t.compacted) }

// admit waits until the engine can take more bytes, or the store has failed.
func (t *throttle) admit(db throttledEngine, bytes int64) error {
	if t.unflushed+bytes <= t.flushBytes {
		return t.failure.get()
	}
	if t.flushing != nil {
		if err := t.stall(t.flushing, "the previous flush is still running"); err != nil {
			return err
		}
		t.flushing = nil
	}
	// A stall without disk space would also hold up the deletions that can free some.
	for !t.isStuck() && db.Metrics().Levels[0].Sublevels >= t.sublevels {
		if err := t.stall(t.compacted, "level 0 has too many tables"); err != nil {
			return err
		}
	}
	return t.failure.get()
}

// stall waits for an event, and reports a write stall unless the event has happened already.
func (t *throttle) stall(event <-chan struct{}, reason string) error {
	select {
	case <-event:
		return nil
	default:
	}
	t.events.WriteStallBegin(pebble.WriteStallBeginInfo{Reason: reason})
	defer t.events.WriteStallEnd()
	return t.failure.await(event)
}

// written counts a write, and starts a flush if the memtables have enough for one.
func (t *throttle) written(db throttledEngine, bytes int64) (err error) {
	t.unflushed += bytes
	if t.unflushed >= t.flushBytes && t.flushing == nil {
		t.unflushed = 0
		t.flushing, err = db.AsyncFlush()
	}
	return err
}
