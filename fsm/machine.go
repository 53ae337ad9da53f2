package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/scheduling"
)

// ErrClosed is returned by all methods of a closed machine.
var ErrClosed = errors.New("state machine is closed")

// Options configure a machine. Exec is required. FS and Logger have Pebble's defaults.
type Options struct {
	FS              vfs.FS
	Dir             string
	CacheBytes      int64                   // for hot rows; 0: no cache
	RowInfoBytes    int64                   // for the sizes and hashes of rows that have left the cache; 0: not kept
	BlockCacheBytes int64                   // for Pebble's blocks; 0: 8 MB
	BufferBytes     int64                   // of the write buffer; 0: 32 MB
	MemTableBytes   uint64                  // of each of up to four memtables; 0: 64 MB
	OpenTables      int                     // how many tables may be open at a time; 0: 1,000
	NoCompactions   bool                    // for simulations, which have to be reproducible
	Version         uint32                  // cluster version of a new state; 0: 1
	UnitMB          uint32                  // Settings.UnitMB of a new state with a newer version
	CheckMeta       func(meta []byte) error // may refuse a state by its Meta, before its rows are read
	Exec            Exec
	Prefetcher      Prefetcher   // nil: nothing is read ahead
	Clock           func() int64 // monotonic, in nanoseconds; measures whether reading ahead pays
	Observer        Observer     // may be nil
	// Panicked is told of commands that have panicked. They were undone and answered with an error. It may be nil.
	Panicked func(cause any, stack []byte)
	// LongRow is called with the size of a long row before that is read into memory. It may be nil.
	LongRow func(bytes int)
	// Failed is called with the first error that makes the state unreliable, of Apply or of Pebble in the
	// background. The replica must stop. It must not block, and may be nil.
	Failed func(error)
	// Events gets the engine's flushes, and when writes have to wait for the engine. It may be nil.
	Events    *pebble.EventListener
	MustExist bool // the state exists: fail if its files are missing
	// Logger gets Pebble's messages. Fatalf is called when the engine cannot continue. It must not return.
	Logger pebble.Logger

	batchBytes int64 // for tests: see maxBatch
	letGoBytes int64
	sortBytes  int
}

// Machine is the state of one replica. Apply and Close are called by one goroutine, all other methods by any
// number of them.
type Machine struct {
	db         *pebble.DB
	exec       Exec
	prefetcher Prefetcher
	clock      func() int64
	observer   Observer
	panicked   func(cause any, stack []byte)
	onLongRow  func(bytes int) // see Options.LongRow
	onFailure  func(error)     // see Options.Failed
	cache      *cache
	infos      infoCache
	unwalkable atomic.Bool // WarmInfos has met damage
	writer     *Txn        // used by Apply
	sortBytes  int         // see CollectMembers
	pool       sync.Pool

	applying sync.Mutex // held by Apply; it is taken before mu

	// mu is held exclusively while changes are published. Readers share it to see the fields below, the
	// cache, the write buffers and the engine as one state.
	mu      sync.RWMutex
	closed  bool
	applied Position
	time    int64
	meta    []byte
	ks      keyspace
	// expiryBound[db] is not greater than the first expiry time in the database. It answers most questions
	// whether a key has expired without a lookup. Readers raise it, publishing lowers it.
	expiryBound [allDatabases]atomic.Int64
	// firstExpiries is what the walks of the writer have found. It also covers the write buffers.
	firstExpiries firstExpiries

	// Rows that are applied but not yet in the engine: see writeBuffer. writing is held while one of the
	// buffers is written.
	active, full atomic.Pointer[writeBuffer]
	bufferBytes  int64
	batchBytes   int64    // see maxBatch
	ingester     ingester // without tables
	writing      sync.Mutex
	writtenKS    keyspace      // as stored in the engine; guarded by writing
	backlog      backlog       // guarded by writing
	engineWrites atomic.Uint64 // number of batches written to the engine

	hashes hashRing // see Hash
	users  atomic.Pointer[Users]

	blocks          *pebble.Cache
	blockCacheBytes int64

	released chan struct{} // see Released; guarded by mu

	interrupted  atomic.Bool // see Interrupt
	interruption chan struct{}

	views    sync.Map       // the *view of each streamed reply
	entered  sync.WaitGroup // goroutines that use the engine without the lock; incremented under mu
	failed   chan struct{}  // closed when failErr is set
	failErr  error
	failOnce sync.Once
	expired  atomic.Uint64

	expiredFields atomic.Uint64
	evicted       atomic.Uint64
	lookups       [2]atomic.Uint64 // keys looked up by reads: missing, existing
	memory        memoryFigures
	clockStart    atomic.Int64  // the first time passed to SetClock
	ownSeeds      atomic.Uint64 // number of calls of ownSeed
}

// Open opens the state in a directory, or creates it.
func Open(o Options) (*Machine, error) {
	m := &Machine{exec: o.Exec, prefetcher: o.Prefetcher, clock: o.Clock, observer: o.Observer, panicked: o.Panicked, onLongRow: o.LongRow,
		onFailure: o.Failed, bufferBytes: cmp.Or(o.BufferBytes, defaultBufferBytes),
		batchBytes: o.batchBytes, cache: newCache(o.CacheBytes), infos: newInfoCache(o.RowInfoBytes), failed: make(chan struct{}),
		interruption: make(chan struct{}), backlog: newBacklog(o)}
	m.pool.New = func() any { return &Txn{m: m} }
	options := engineOptions(o)
	events := pebble.EventListener{
		FlushBegin:      func(pebble.FlushInfo) { scheduling.BeginLongWork() },
		FlushEnd:        m.flushEnded,
		CompactionEnd:   m.backlog.compactionEnded,
		BackgroundError: func(err error) { m.fail(fmt.Errorf("state engine: %w", err)) },
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			m.fail(fmt.Errorf("state engine: %s: %w", info.Path, info.Details))
		},
	}
	if o.Events != nil {
		events = pebble.TeeEventListener(events, *o.Events)
	}
	options.EventListener = &events
	// Pebble takes memtables out of the cache: the one being filled, and one that is flushed or kept for reuse.
	cache := pebble.NewCache(options.CacheSize + 2*int64(options.MemTableSize))
	defer cache.Unref()
	options.Cache = cache
	m.blocks, m.blockCacheBytes = cache, options.CacheSize
	var err error
	if m.db, err = openEngine(o.Dir, options, o.MustExist); err != nil {
		return nil, fmt.Errorf("open state in %s: %w", o.Dir, located(err))
	}
	options.EnsureDefaults()
	m.ingester = ingester{fs: options.FS, dir: o.Dir, options: options.MakeWriterOptions(0, m.db.TableFormat())}
	if err = errors.Join(m.ingester.removeTables(), m.load(&o)); err != nil {
		return nil, errors.Join(fmt.Errorf("open state in %s: %w", o.Dir, err), m.db.Close())
	}
	m.users.Store(NewUsers(0))
	m.active.Store(newWriteBuffer(1))
	if err = m.loadUsers(); err != nil {
		return nil, errors.Join(fmt.Errorf("open state in %s: %w", o.Dir, err), m.db.Close())
	}
	m.writer = &Txn{m: m, ks: &keyspace{}, changes: newChangeSet()}
	*m.writer.ks, m.writer.now = m.ks, m.time
	m.sortBytes = cmp.Or(o.sortBytes, sortBytes)
	m.writer.changes.letGo = cmp.Or(o.letGoBytes, letGoBytes)
	m.hashes.note(m.applied.Index, m.ks.hash(m.time))
	m.writtenKS = m.ks
	if m.ks.keys() == 0 {
		m.cache.coverage.Store(coversAll)
	} else {
		m.cache.coverage.Store(coversChanged)
	}
	m.updateMemory()
	return m, nil
}

// load reads what is kept in memory.
func (m *Machine) load(o *Options) error {
	fresh, err := isFresh(m.db)
	if err != nil {
		return err
	}
	if fresh {
		if err = m.db.Set(metaFormat, []byte{formatVersion}, pebble.NoSync); err != nil {
			return err
		}
		if o.Version > 1 {
			err = errors.Join(m.db.Set(metaCluster, binary.BigEndian.AppendUint32(nil, o.Version), pebble.NoSync),
				m.db.Set(metaUnitMB, binary.BigEndian.AppendUint32(nil, o.UnitMB), pebble.NoSync))
			if err != nil {
				return err
			}
		}
	}
	if err = checkFormat(m.db); err != nil {
		return err
	}
	if m.applied, m.time, err = readApplied(m.db); err != nil {
		return err
	}
	if m.meta, err = readMeta(m.db, metaCaller); err != nil {
		return err
	}
	if o.CheckMeta != nil && m.meta != nil {
		if err = o.CheckMeta(m.meta); err != nil {
			return err
		}
	}
	m.ks, err = readKeyspace(m.db)
	m.ks.metaSum = xxhash.Sum64(m.meta)
	return err
}

// Applied returns the position of the last entry whose effects are visible.
func (m *Machine) Applied() Position {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.applied
}

// Meta returns the last Entry.Meta. It must not be changed.
func (m *Machine) Meta() []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.meta
}

// Time returns the time of the log after the last applied entry, in milliseconds since 1970, and by how much
// that is ahead of the time of day.
func (m *Machine) Time() (now, ahead int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.time, m.ks.ahead
}

// enter lets the caller use the engine without the lock until it calls leave.
func (m *Machine) enter() error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return ErrClosed
	}
	m.entered.Add(1)
	return nil
}

func (m *Machine) leave() { m.entered.Done() }

// fail records the first error that makes the state unreliable, and returns it.
func (m *Machine) fail(err error) error {
	m.failOnce.Do(func() {
		m.failErr = err
		close(m.failed)
		if m.onFailure != nil {
			m.onFailure(err)
		}
	})
	return m.failErr
}

// Err returns the error for which the machine has failed, or nil.
func (m *Machine) Err() error {
	select {
	case <-m.failed:
		return m.failErr
	default:
		return nil
	}
}

// Close waits for running calls, makes the state durable and closes the engine.
func (m *Machine) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return ErrClosed
	}
	m.closed = true
	m.mu.Unlock()
	m.entered.Wait()
	m.closeViews()
	m.writer.changes.reset()
	err := m.writeActive()
	if err == nil {
		err = m.flush()
	}
	return errors.Join(err, m.db.Close())
}
