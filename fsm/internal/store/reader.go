package store

import (
	"cmp"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// A Snapshot is an immutable state. It is reference counted, because a read shares it with its streamed replies.
type Snapshot struct {
	Engine *pebble.Snapshot
	State
	refs atomic.Int32
}

// NewSnapshot returns the published state with the rows that the engine has now. The caller must be the writer or hold
// the read lock.
func (s *Store) NewSnapshot() *Snapshot {
	snap := &Snapshot{Engine: s.db.NewSnapshot(), State: *s.state}
	snap.refs.Store(1)
	return snap
}

// Freeze returns a snapshot of all published rows, without stopping the writer or readers for long. The caller must
// have called Enter.
func (s *Store) Freeze() (snap *Snapshot, err error) {
	err = s.WhileWritten(func() { snap = s.NewSnapshot() })
	return snap, err
}

// Release drops one reference. The last one closes the snapshot.
func (s *Snapshot) Release() {
	if s.refs.Add(-1) == 0 {
		s.Engine.Close() // can only fail if it is closed already
	}
}

// ReadOptions change how a Reader looks up rows. They may be changed between lookups.
type ReadOptions struct {
	NoTouch     bool // a lookup does not count as a use of the key
	Lazy        bool // a string of layout.LongRow or more that is too large for the cache stays in the engine
	NoValue     bool // do not load a string whose head includes the row header
	NonBlocking bool // ask for a retry instead of waiting for the engine
	Attached    bool // ask for a retry instead of detaching or iterating
	LastTry     bool // write the buffers, however large they are, instead of asking for a retry
	Prefetching bool // keep loaded rows in the cache until they are used
	Document    bool // a search index has the key, so it has not come from another shard
	Urgent      bool // the writer needs the rows, so they do not queue behind those of clients
}

// MayDetach reports whether a Reader may detach or iterate instead of asking for a retry.
func (o *ReadOptions) MayDetach() bool { return !o.NonBlocking && !o.Attached }

// ReadStats count what a Reader has read from the engine.
type ReadStats struct {
	LoadedBytes int64 // of the stored rows and pages
	EntryBytes  int64 // of these in memory: see cache.EntryBytes
	Steps       int64 // rows that iterations have passed, including deleted ones
	DiskWait    int64 // nanoseconds spent in reads that were slow enough to have used the disk
	MissWait    int64 // the same for the occasional slow miss, which DiskWait omits: see diskQueue.noteMiss
	Blocked     int64 // nanoseconds for which the disk has held up the Reader, including queueing and prefetching
}

// A Reader is one goroutine's view of a store. It is one of three kinds:
//
//   - The writer's Reader sees the latest published state.
//   - An attached Reader holds the read lock from Begin to End, except while it waits for the engine: see parking.
//   - A detached Reader sees a snapshot. It does not take the read lock.
//
// Lookups return no errors. The Reader records the first error, and reads nothing from the engine afterwards.
type Reader struct {
	ReadOptions
	Stats ReadStats
	// BeforeLongRow, if not nil, is called with a long row's size before the row is loaded. It may detach the Reader or
	// panic.
	BeforeLongRow func(bytes int64)
	// AfterDiskRead, if not nil, is called without the read lock when a lookup has had to wait for the disk.
	AfterDiskRead func()

	store    *Store
	cache    *cache.Cache
	infos    *cache.Infos
	disk     *diskQueue
	isWriter bool
	err      error
	retry    bool

	state      *State // of an attached Reader
	registered bool   // see parking
	absent     map[absentRow]uint64
	foundCold  bool

	scan *changeset.Iterator // see KeepIterator

	snapshot *Snapshot
	pending  changeset.Pending // unpublished rows that are visible on top of the snapshot
	recent   recentRows

	iter       *engine.Iterator // reused by the writer and by a detached Reader
	iterWrites uint64           // Store.Writes when iter was created
	scratch    []byte           // for engine keys
	copies     []datatype.Row   // see copyRow
	values     *cache.Arena     // for short values of the cache
}

// NewReader returns a Reader that is attached by Begin.
func (s *Store) NewReader() Reader {
	return Reader{
		store:  s,
		cache:  s.cache,
		infos:  s.infos,
		disk:   s.disk,
		values: new(cache.Arena),
	}
}

// NewWriterReader returns the Reader of the writer.
func (s *Store) NewWriterReader() Reader {
	r := s.NewReader()
	r.isWriter = true
	r.values.BlockBytes = 512 // a value that is stored again keeps its whole block in the write buffer
	return r
}

// NewSnapshotReader returns a detached Reader. It takes over one reference to the snapshot, which Close releases.
func (s *Store) NewSnapshotReader(snap *Snapshot) Reader {
	r := s.NewReader()
	r.snapshot = snap
	return r
}

// Fork returns a detached Reader that sees what r sees now. EnsureWritten must have succeeded before, or else the fork
// may only read the parts of a row that Validate has accepted.
func (r *Reader) Fork() Reader {
	if r.snapshot == nil {
		return r.store.NewSnapshotReader(r.store.NewSnapshot())
	}
	r.snapshot.refs.Add(1)
	fork := r.store.NewSnapshotReader(r.snapshot)
	fork.pending = r.pending
	return fork
}

// SetPending makes unpublished rows visible to a detached Reader.
func (r *Reader) SetPending(p changeset.Pending) { r.pending = p }

// Begin takes the read lock and returns the published state. End must follow, even after an error.
func (r *Reader) Begin() (*State, error) {
	r.state = r.store.RLock()
	if r.store.closed {
		return r.state, ErrClosed
	}
	return r.state, nil
}

// BeginDetached is Begin for a Reader that is detached from the start. End must only follow if it succeeds.
func (r *Reader) BeginDetached() (_ *State, err error) {
	if err := r.store.Enter(); err != nil {
		return nil, err
	}
	if r.snapshot, err = r.store.Freeze(); err != nil {
		r.store.Leave()
		return nil, err
	}
	return &r.snapshot.State, nil
}

// Detach releases the read lock in the middle of a read, which continues on a snapshot of the same state. It returns
// that state, or nil if the Reader is not attached, has failed, or asks for a retry.
func (r *Reader) Detach() *State {
	if !r.isAttached() || !r.EnsureWritten() {
		return nil
	}
	r.snapshot = r.store.NewSnapshot()
	r.store.entered.Add(1)
	r.unregister()
	r.store.RUnlock()
	return &r.snapshot.State
}

// Detached reports whether the Reader sees a snapshot.
func (r *Reader) Detached() bool { return r.snapshot != nil }

// State returns the state that the Reader sees.
func (r *Reader) State() *State {
	switch {
	case r.snapshot != nil:
		return &r.snapshot.State
	case r.isWriter:
		return r.store.state
	}
	return r.state
}

// scratchKeepMax is the largest key buffer that is kept for the next read.
const scratchKeepMax = 64 << 10

// End ends a read and prepares the Reader for the next Begin.
func (r *Reader) End() {
	if r.snapshot == nil {
		r.unregister()
		r.store.RUnlock()
	} else {
		r.Close()
		r.snapshot = nil
		r.store.Leave()
	}
	r.state = nil
	r.Stats = ReadStats{}
	r.reset()
}

// reset forgets the rows, the options and the outcome of a read.
func (r *Reader) reset() {
	r.ReleaseAll()
	r.ReadOptions = ReadOptions{}
	r.err = nil
	r.retry = false
	r.foundCold = false
	if cap(r.scratch) > scratchKeepMax {
		r.scratch = nil
	}
}

// Close releases the snapshot of a detached Reader.
func (r *Reader) Close() {
	r.Idle()
	r.snapshot.Release()
}

// Idle releases resources cached for later lookups. Pebble cannot delete obsolete tables while an iterator is open.
func (r *Reader) Idle() {
	r.KeepIterator(nil)
	r.closeIterator()
	r.recent = recentRows{}
}

func (r *Reader) closeIterator() {
	if r.iter != nil {
		r.iter.Close() // can only fail with the error of a seek, which was reported
		r.iter = nil
	}
}

// Iterate returns an iterator over the engine keys from lower to upper. A detached Reader ignores the changes.
func (r *Reader) Iterate(changes *changeset.Set, lower, upper []byte) (*changeset.Iterator, error) {
	if it := r.scan; it != nil && it.Restart(lower, upper) {
		r.scan = nil
		return it, nil
	}
	if r.Detached() {
		changes = nil
	}
	return changeset.NewIterator(changes, r.Engine(), lower, upper)
}

// KeepIterator saves an error-free iterator for reuse by a detached Reader's next Iterate, because opening the sstables
// costs more than a short scan.
func (r *Reader) KeepIterator(it *changeset.Iterator) {
	if r.scan != nil {
		r.Fail(r.scan.Close())
	}
	r.scan = it
}

// Fail records an error, unless there is one already. It ignores nil.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// MustRetry reports whether the results are incomplete, because the Reader has avoided waiting for the engine.
func (r *Reader) MustRetry() bool { return r.retry }

// EnsureWritten prepares for iteration by writing all rows visible to the Reader to Pebble, and reports whether it
// succeeded. An attached Reader that would have to write too much requests a retry instead.
func (r *Reader) EnsureWritten() bool {
	s := r.store
	writeMax := cmp.Or(s.sizes.ReaderWrite, readerWriteMax)
	switch {
	case r.err != nil || r.retry:
		return false
	case r.snapshot != nil:
		return true
	case r.isOvertaken():
		r.Fail(ErrConflict)
		return false
	case r.isWriter:
		s.mu.RLock()
		defer s.mu.RUnlock()
	case !r.MayDetach(), !r.LastTry && (s.full.Load() != nil || s.active.Load().Bytes() > writeMax):
		r.retry = true
		return false
	}
	r.Fail(s.writeActive())
	return r.err == nil
}

// Engine returns the engine or its snapshot. Commands never read Pebble directly: see engine.Reader. An attached Reader
// must not use the result while it holds the read lock.
func (r *Reader) Engine() engine.Reader {
	if r.snapshot != nil {
		return engine.NewReader(r.snapshot.Engine)
	}
	return engine.NewReader(r.store.db)
}
