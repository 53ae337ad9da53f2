package fsm

import (
	"errors"
	"runtime"
	"runtime/metrics"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/failpoint"
	"redoubt/internal/scheduling"
)

const (
	// defaultBufferBytes is the size at which the buffer is written to the engine.
	defaultBufferBytes = 32 << 20
	// readerWriteMax is how much of the buffer a read may write while it blocks Apply. Larger buffers are
	// written in the background first.
	readerWriteMax = 256 << 10
)

// writeBuffer holds published rows that the engine does not have yet. It is part of the state: a lookup asks
// the cache, the active buffer, the full buffer and the engine, in this order. A crash loses nothing,
// because the Raft log has everything.
//
// When a key changes again, its entry gets the new row, so that a hot key reaches the engine once. The
// entries of a full buffer do not change any more: their keys get new entries. Buffers are written in the
// background, as tables of their own (see ingest.go), so that Pebble does not insert each row into a memtable.
//
// The active buffer grows under the machine's lock while changes are published. When it is full, a new one
// takes its place and a goroutine writes the old one. An iteration needs an engine that has everything, so
// it writes the buffer first: see Txn.ensureWritten.
type writeBuffer struct {
	*changeSet
	number uint32 // from 1 on; see entry
	// Written in the same batch, as of the last change in the buffer.
	at   Position
	time int64
	ks   keyspace
	meta []byte // nil: unchanged

	written chan struct{} // of a full buffer: closed when the engine has it or the machine has failed
}

func newWriteBuffer(number uint32) *writeBuffer {
	return &writeBuffer{changeSet: newChangeSet(), number: number, written: make(chan struct{})}
}

// dirty reports whether the buffer has anything that the engine lacks.
func (b *writeBuffer) dirty() bool { return b.at != Position{} }

// claim returns the entry that will get the new row of a change, and adds it to the buffer. If a key is
// deleted and created again, the buffer has several changes of it, in their order.
func (b *writeBuffer) claim(c *change, full *writeBuffer) *entry {
	e := c.entry
	if full != nil && e.buffer == full.number {
		e = newEntry(e.space, e.hash, e.key)
	}
	if e.buffer != b.number {
		b.add(e, c.stored).dirty = true
		e.buffer = b.number
	}
	b.bytes += int64(len(c.row.Value) - len(e.row.Value))
	if c.row.ExpireAt != e.row.ExpireAt {
		b.noteExpiry(e, c.row)
	}
	return e
}

// write commits a buffer to the engine. The caller holds writing, and says whether anybody waits for the end.
func (m *Machine) write(buf *writeBuffer, awaited bool) error {
	if err := m.awaitEngine(buf.bytes); err != nil {
		return err
	}
	err := failpoint.StateWriteBefore.Err()
	if err == nil && buf.bytes < m.maxBatch(buf, awaited) {
		err = m.commit(buf)
	} else if err == nil {
		err = m.ingest(buf)
	}
	if err = failpoint.StateWriteAfter.After(err); err == nil {
		err = m.noteWritten(buf.bytes)
	}
	if err != nil {
		return m.fail(err)
	}
	m.writtenKS = buf.ks
	m.engineWrites.Add(1)
	return nil
}

// storesParts says whether the buffer stores long rows in parts.
func (b *writeBuffer) storesParts() bool { return b.ks.settings.Version >= versionOfParts }

// commit writes a buffer as one batch.
func (m *Machine) commit(buf *writeBuffer) error {
	b := m.db.NewBatchWithSize(int(buf.bytes + buf.bytes/1024)) // a row takes a little less than entry.cost there
	defer b.Close()
	if err := errors.Join(buf.writeTo(b, buf.storesParts()), buf.writeMeta(b, &m.writtenKS)); err != nil {
		return err
	}
	return b.Commit(pebble.NoSync)
}

// writeMeta adds the rows of the meta table to a batch, as far as they differ from those of old.
func (b *writeBuffer) writeMeta(to *pebble.Batch, old *keyspace) error {
	err := errors.Join(b.ks.writeTo(to, old), to.Set(metaApplied, encodeApplied(b.at, b.time), nil))
	if b.meta != nil {
		err = errors.Join(err, to.Set(metaCaller, b.meta, nil))
	}
	return err
}

const (
	// heapCheckBytes is the smallest allocation for which makeHeapRoom looks at the heap.
	heapCheckBytes = 8 << 20
	// heapSpareBytes is left to other goroutines until the next collection.
	heapSpareBytes = 32 << 20
)

// makeHeapRoom collects garbage before a large allocation that would bring the heap near the collector's
// goal. Otherwise the allocation starts a collection that is late from the beginning, and Go makes all
// goroutines that allocate help with it. Clients waited up to half a second.
func makeHeapRoom(bytes uint64) {
	if bytes < heapCheckBytes {
		return
	}
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	metrics.Read(heap)
	if heap[0].Value.Uint64()+bytes+heapSpareBytes > heap[1].Value.Uint64() {
		runtime.GC()
	}
}

// rotate makes the active buffer the full one and starts writing it. No other buffer is being written, and
// the caller holds mu exclusively. It says whether anybody waits for the end.
func (m *Machine) rotate(awaited bool) {
	full := m.active.Load()
	m.full.Store(full)
	m.active.Store(newWriteBuffer(full.number + 1))
	m.entered.Add(1)
	go func() {
		defer m.leave()
		defer close(full.written)
		if full.bytes >= m.bufferBytes { // otherwise there is time to take turns with the clients, unless one waits
			scheduling.BeginLongWork()
			defer scheduling.EndLongWork()
		}
		runtime.Gosched() // with a single processor, Apply and readers come first
		if full.bytes < m.maxBatch(full, awaited) {
			makeHeapRoom(uint64(full.bytes))
		}
		m.writing.Lock()
		defer m.writing.Unlock()
		if m.write(full, awaited) == nil {
			m.full.Store(nil)
		}
	}()
}

// awaitFull waits until no buffer is being written. If a client waits as well, the writing gets a processor of its own.
func (m *Machine) awaitFull(awaited bool) error {
	if full := m.full.Load(); full != nil {
		if awaited {
			scheduling.BeginLongWork()
			defer scheduling.EndLongWork()
		}
		<-full.written
	}
	return m.Err()
}

// makeRoom waits for a buffer that is being written if the active one has reached its size, and rotates that. Apply calls it without the lock.
func (m *Machine) makeRoom() error {
	if m.active.Load().bytes < m.bufferBytes {
		return nil
	}
	if err := m.awaitFull(true); err != nil {
		return err
	}
	m.rotateFull()
	return nil
}

// rotateFull rotates the active buffer if it has reached its size and no other one is being written.
func (m *Machine) rotateFull() {
	if m.active.Load().bytes < m.bufferBytes || m.full.Load() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.full.Load() == nil && m.active.Load().dirty() {
		m.rotate(false)
	}
}

// BufferedBytes returns about how many bytes of rows the engine does not have yet.
func (m *Machine) BufferedBytes() int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	bytes := m.active.Load().bytes
	if full := m.full.Load(); full != nil {
		bytes += full.bytes
	}
	return bytes
}

// writeBuffers writes everything that is applied at the call to the engine, while Apply and Read continue.
// The caller has entered the machine and does not hold the lock.
func (m *Machine) writeBuffers() error { return m.writeBuffersFor(true) }

// writeBuffersFor is writeBuffers for a caller that says whether a client waits for it.
func (m *Machine) writeBuffersFor(awaited bool) error {
	for {
		if err := m.awaitFull(awaited); err != nil {
			return err
		}
		m.mu.Lock()
		free := m.full.Load() == nil // otherwise another goroutine has rotated the buffer since
		if free && m.active.Load().dirty() {
			m.rotate(awaited)
		}
		m.mu.Unlock()
		if free {
			return m.awaitFull(awaited)
		}
	}
}

// writeActive writes the active buffer. The caller holds the lock, at least shared, so that nothing is
// published and no buffer gets full meanwhile.
func (m *Machine) writeActive() error {
	if err := m.awaitFull(true); err != nil {
		return err
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	buf := m.active.Load()
	if !buf.dirty() {
		return nil
	}
	if err := m.write(buf, true); err != nil {
		return err
	}
	m.active.Store(newWriteBuffer(buf.number + 1)) // readers may still use the old buffer, whose rows stay valid
	return nil
}

// frozenState is a state that does not change any more.
type frozenState struct {
	*pebble.Snapshot
	ks   keyspace
	at   Position
	time int64
}

// freeze returns the present state, while Apply and Read continue. The caller has entered the machine.
func (m *Machine) freeze() (*frozenState, error) {
	if err := m.writeBuffers(); err != nil {
		return nil, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if err := m.writeActive(); err != nil { // what was published since
		return nil, err
	}
	return &frozenState{m.db.NewSnapshot(), m.ks, m.applied, m.time}, nil
}

// muchBuffered reports whether a reader should leave writing the buffers to the background.
func (m *Machine) muchBuffered() bool {
	return m.full.Load() != nil || m.active.Load().bytes > readerWriteMax
}

// buffered returns the entry that the buffers have for a key, or nil. Its row has Kind 0 if the key was
// deleted.
func (m *Machine) buffered(space uint32, hash uint64, key []byte) *entry {
	if c := m.active.Load().find(space, hash, key); c != nil {
		return c.entry
	}
	if full := m.full.Load(); full != nil {
		if c := full.find(space, hash, key); c != nil {
			return c.entry
		}
	}
	return nil
}

// bufferedExpiry returns a time that is not later than any expiry time in the buffers.
func (m *Machine) bufferedExpiry() int64 {
	first := m.active.Load().minExpire
	if full := m.full.Load(); full != nil {
		first = min(first, full.minExpire)
	}
	return first
}

// ensureWritten brings everything that the transaction may see into the engine before an iteration, and
// reports whether that was done. A read that would have to write too much returns false and will run again.
func (tx *Txn) ensureWritten() bool {
	m := tx.m
	switch {
	case tx.err != nil || tx.retry:
		return false
	case tx.snapshot != nil:
		return true
	case tx.changes != nil:
		m.mu.RLock()
		defer m.mu.RUnlock()
	case tx.nonBlocking, !tx.lastTry && m.muchBuffered():
		tx.retry = true
		return false
	}
	if err := m.writeActive(); err != nil {
		tx.Fail(err)
	}
	return tx.err == nil
}
