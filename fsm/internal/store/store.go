package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/sizes"
)

// ErrClosed is returned by the methods of a closed store.
var ErrClosed = errors.New("state machine is closed")

// Options configure a store. The fields are documented in fsm.Options.
type Options struct {
	FS              vfs.FS
	Dir             string
	CacheBytes      int64
	RowInfoBytes    int64
	BlockCacheBytes int64
	BufferBytes     int64
	MemTableBytes   uint64
	OpenTables      int
	NoCompactions   bool
	MustExist       bool
	Version, UnitMB uint32
	CheckMeta       func(meta []byte) error
	LongRow         func(bytes int)
	Clock           func() int64
	Failed          func(error)
	Events          *pebble.EventListener
	Logger          pebble.Logger
	Sizes           sizes.Overrides // for the sizes that have no field above
}

// State is everything that is published besides the rows.
type State struct {
	Applied  keyspace.Position // of the last published entry
	Time     int64             // of the log, in milliseconds since 1970
	Meta     []byte            // opaque data of the caller
	Keyspace keyspace.State
}

// advance replaces the state with the next one, in which a nil Meta means that Meta is unchanged.
func (st *State) advance(next *State) {
	meta := st.Meta
	*st = *next
	if next.Meta == nil {
		st.Meta = meta
	}
}

// Store is the published state of one replica.
type Store struct {
	db         *pebble.DB
	budget     *cacheBudget
	pacer      *compactionPacer
	cache      *cache.Cache
	infos      *cache.Infos
	writer     engineWriter
	garbage    garbageCollector
	disk       *diskQueue
	parking    parking
	failure    *failure
	closing    context.Context // ends when Close is called
	beginClose context.CancelFunc
	onLongRow  func(bytes int)
	sizes      sizes.Overrides

	flushedTableBytes int64 // only a few blocks on a small volume

	writerMu await.Mutex
	entered  sync.WaitGroup // goroutines that use the engine without mu; incremented under mu

	// mu lets a reader see state, the caches, the buffers and the engine as of one position of the log.
	mu           sync.RWMutex
	closed       bool
	state        *State // see parking
	journals     []*Journal
	active, full atomic.Pointer[buffer] // full is nil unless a buffer is being written

	growth      atomic.Int64 // see TakeGrowth
	writingSoon atomic.Bool
	noInfoScan  atomic.Bool // WarmInfos must not run: the engine has a damaged row or a long name
}

// Open opens the state in a directory, or creates it.
func Open(o Options) (_ *Store, err error) {
	s := &Store{
		cache:     cache.New(o.CacheBytes, o.RowInfoBytes),
		infos:     cache.NewInfos(o.RowInfoBytes),
		failure:   newFailure(o.Failed),
		pacer:     newCompactionPacer(),
		disk:      newDiskQueue(o.Clock),
		state:     new(State),
		onLongRow: o.LongRow,
		sizes:     o.Sizes,
	}
	s.cache.RowBytesMax = cmp.Or(o.Sizes.CachedRow, s.cache.RowBytesMax)
	throttle := newThrottle(o, s.failure, s.pacer.isStuck)
	options := engineOptions(o)
	s.pacer.baseLevelBytes = options.LBaseMaxBytes
	s.flushedTableBytes = options.TargetFileSizes[0]
	options.EventListener = s.engineEvents(throttle, o.Events)
	options.Experimental.CompactionScheduler = s.pacer
	options.Experimental.SpanPolicyFunc = s.pacer.spanPolicy
	s.budget = newCacheBudget(s.cache, options)
	options.Cache = s.budget.blocks
	defer options.Cache.Unref()
	if s.db, err = openEngine(o.Dir, options, o.MustExist); err != nil {
		return nil, fmt.Errorf("open state in %s: %w", o.Dir, err)
	}
	options.EnsureDefaults()
	tables := changeset.TableDir{FS: options.FS, Dir: o.Dir, Options: options.MakeWriterOptions(0, s.db.TableFormat())}
	tables.TableBytes = o.Sizes.IngestedTable
	if err = errors.Join(tables.RemoveLeftovers(), s.state.load(s.db, &o)); err != nil {
		return nil, errors.Join(fmt.Errorf("open state in %s: %w", o.Dir, engine.Classify(err)), s.db.Close())
	}
	s.writer = engineWriter{
		db:          s.db,
		tables:      tables,
		throttle:    throttle,
		tight:       &s.pacer.tight,
		failure:     s.failure,
		stored:      s.state.Keyspace,
		bufferBytes: cmp.Or(o.BufferBytes, defaultBufferBytes),
		ingestBytes: o.Sizes.Ingest,
	}
	s.noInfoScan.Store(hasLongName(s.db))
	s.garbage.sizeMax = compactedMax
	s.garbage.disabled = o.NoCompactions
	s.closing, s.beginClose = context.WithCancel(context.Background())
	s.active.Store(newBuffer())
	s.cache.Start(s.state.Keyspace.Keys() == 0)
	s.budget.rebalance(s.state.Keyspace.Keys(), s.state.Keyspace.Bytes())
	return s, nil
}

func (s *Store) engineEvents(t *throttle, more *pebble.EventListener) *pebble.EventListener {
	events := pebble.EventListener{
		TableIngested: func(pebble.TableIngestInfo) { await.Notify(s.pacer.wake) }, // Pebble does so only for a flush
		FlushEnd:      s.flushEnded,
		CompactionEnd: func(info pebble.CompactionInfo) {
			s.pacer.compactionEnded(info)
			t.compactionEnded(info)
		},
		BackgroundError: func(err error) {
			if !errors.Is(err, engine.ErrNoRoom) {
				s.Fail(fmt.Errorf("state engine: %w", engine.Classify(err)))
			}
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			s.Fail(fmt.Errorf("state engine: %w", engine.Corruption(info)))
		},
	}
	if more != nil {
		events = pebble.TeeEventListener(events, *more)
	}
	return &events
}

// load reads the state from the engine, which it initializes if it is empty.
func (st *State) load(db *pebble.DB, o *Options) (err error) {
	if err = keyspace.Initialize(db, o.Version, o.UnitMB); err != nil {
		return err
	}
	if st.Applied, st.Time, st.Meta, err = keyspace.ReadApplied(db); err != nil {
		return err
	}
	if o.CheckMeta != nil && st.Meta != nil {
		if err = o.CheckMeta(st.Meta); err != nil {
			return err
		}
	}
	st.Keyspace, err = keyspace.Read(db)
	st.Keyspace.MetaSum = xxhash.Sum64(st.Meta)
	return err
}

// DB returns the engine. It lacks the rows that are still in the write buffers.
func (s *Store) DB() *pebble.DB { return s.db }

// Cache returns the row cache.
func (s *Store) Cache() *cache.Cache { return s.cache }

// Infos returns the cache of row infos. The caller must be the writer or hold the read lock.
func (s *Store) Infos() *cache.Infos { return s.infos }

// State returns the published state. The caller must be the writer or hold the read lock.
func (s *Store) State() *State { return s.state }

// RLock keeps the writer from publishing until RUnlock is called, and returns the published state.
func (s *Store) RLock() *State {
	s.mu.RLock()
	return s.state
}

// RUnlock undoes RLock.
func (s *Store) RUnlock() { s.mu.RUnlock() }

// LockWriter makes the caller the writer until it calls UnlockWriter.
func (s *Store) LockWriter() { s.writerMu.Lock() }

// UnlockWriter undoes LockWriter.
func (s *Store) UnlockWriter() { s.writerMu.Unlock() }

// Enter lets the caller use the engine without the read lock until it calls Leave.
func (s *Store) Enter() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return ErrClosed
	}
	s.entered.Add(1)
	return nil
}

// Leave undoes Enter.
func (s *Store) Leave() { s.entered.Done() }

// Fail records an error that makes the state unreliable, and returns the first such error.
func (s *Store) Fail(err error) error { return s.failure.set(err) }

// Err returns the first error passed to Fail, or nil.
func (s *Store) Err() error { return s.failure.get() }

// Tick adapts the caches and the pace of compactions, given the disk space that the store may still use. After the
// first call, it must be called about five times a second.
func (s *Store) Tick(freeBytes int64) {
	if s.Enter() != nil {
		return
	}
	defer s.Leave()
	ks := &s.RLock().Keyspace
	keys := ks.Keys()
	bytes := ks.Bytes()
	s.RUnlock()
	s.budget.rebalance(keys, bytes)
	s.pacer.tick(s.db, bytes, freeBytes)
}

// Close waits for the goroutines that have entered, and calls release, which must close all remaining snapshots and
// batches. Then it makes the state durable and closes the engine.
func (s *Store) Close(release func()) error {
	s.mu.Lock()
	wasClosed := s.closed
	s.closed = true
	s.mu.Unlock()
	if wasClosed {
		return ErrClosed
	}
	s.pacer.Unregister()
	s.writer.wake()
	s.beginClose()
	s.entered.Wait()
	release()
	err := s.writeActive()
	if err == nil {
		err = s.flushMemTables()
	}
	return errors.Join(err, s.db.Close())
}

// Publish atomically makes changes and next visible. A nil next.Meta leaves Meta unchanged. It calls locked with
// readers excluded, before updating the state and resetting changes. The rows are written to Pebble later.
func (s *Store) Publish(changes *changeset.Set, next *State, locked func()) error {
	if s.activeIsFull() {
		if err := s.awaitFull(); err != nil {
			return err
		}
		s.rotateIfFull()
	}
	s.publish(changes, next, locked)
	s.rotateIfFull()
	return nil
}

func (s *Store) publish(changes *changeset.Set, next *State, locked func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cache.BecomeComplete() {
		s.infos.Clear() // not maintained while the cache has all rows
	}
	locked()
	flushed := next.Keyspace.Keys() == 0 && changes.RangeDeletions() > 0
	active := s.active.Load()
	for _, j := range s.journals {
		j.note(changes)
	}
	if s.parking.readers.Load() > 0 {
		s.parking.stamp(changes, next.Applied.Index)
		s.state = new(*s.state)
	}
	before := active.DiskBytes()
	cached := s.cache.Batch()
	changes.ReleaseDropped(active.Set, cached.RemovePage)
	changes.Drain(active.Set, func(c *changeset.Change) {
		active.changes++
		cached.Publish(&c.Name, c.Row, c.Sum, s.infos)
	})
	cached.PublishInherited()
	cached.Close()
	s.growth.Add(active.DiskBytes() - before)
	active.state.advance(next)
	if flushed {
		active.dropped = active.DiskBytes()
		s.cache.Clear() // FLUSHALL frees the memory at once; rows of other dropped spaces are evicted over time
		s.infos.Clear()
	}
	s.state.advance(next)
}

// failure records the first error that makes the state unreliable.
type failure struct {
	once   sync.Once
	err    error
	done   chan struct{} // closed when err is set
	notify func(error)   // may be nil
}

func newFailure(notify func(error)) *failure {
	return &failure{done: make(chan struct{}), notify: notify}
}

func (f *failure) set(err error) error {
	f.once.Do(func() {
		f.err = err
		close(f.done)
		if f.notify != nil {
			f.notify(err)
		}
	})
	return f.err
}

func (f *failure) get() error {
	select {
	case <-f.done:
		return f.err
	default:
		return nil
	}
}

// await waits for an event. It returns an error if the store fails first.
func (f *failure) await(event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-f.done:
		return f.err
	}
}
