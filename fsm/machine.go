package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/indexing"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/randomkey"
	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/load"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/sizes"
)

// Options configure a machine. Exec is required. FS and Logger have Pebble's defaults.
type Options struct {
	FS         vfs.FS
	Dir        string
	CacheBytes int64 // for cached rows and Pebble's blocks together; 0: no rows are cached
	// RowInfoBytes is the budget for the sizes and hashes of uncached rows. Their usage history gets the same amount.
	RowInfoBytes    int64
	BlockCacheBytes int64                   // for blocks alone; 0: 8 MB
	BufferBytes     int64                   // of the write buffer; 0: 32 MB
	MemTableBytes   uint64                  // of each of up to four memtables; 0: 64 MB
	OpenTables      int                     // how many tables may be open at a time; 0: 1,000
	NoCompactions   bool                    // for simulations, which have to be reproducible
	Version         uint32                  // cluster version of a new state; 0: 1
	UnitMB          uint32                  // Settings.UnitMB of a new state with a newer version
	CheckMeta       func(meta []byte) error // may reject a state by its Meta, before its rows are read
	Exec            Exec
	Prefetcher      Prefetcher   // nil: nothing is read ahead
	Clock           func() int64 // monotonic, in nanoseconds; tells disk reads from cached ones
	Observer        Observer     // may be nil
	// ReadTimestamp returns log time for a read, in microseconds: see Timestamp. The time is odd, later than
	// after, and was never returned before. early means that it is still in the future. If ReadTimestamp is nil, reads
	// may get equal times.
	ReadTimestamp func(after int64) (micros int64, early bool)
	// Panicked is called when a command has panicked. The command is undone and answered with an error. It may be nil.
	Panicked func(cause any, stack []byte)
	// LongRow is called with the size of a long row before that is read into memory. It may be nil.
	LongRow func(bytes int)
	// MemoryShort reports whether the process is under memory pressure, in which case long reads run one at a time. It
	// may be nil.
	MemoryShort func() bool
	// MemoryExhausted reports whether the heap cannot grow by more bytes, in which case a large read fails. It may be
	// nil.
	MemoryExhausted func(more int64) bool
	// Failed is called with the first error that makes the state unreliable, whether from Apply or from Pebble's
	// background work. The replica must then stop. Failed must not block, and may be nil.
	Failed func(error)
	// Events gets the engine's flushes and write stalls. It may be nil.
	Events    *pebble.EventListener
	MustExist bool // the state exists: fail if its files are missing
	// Logger gets Pebble's messages. Fatalf is called when the engine cannot continue. It must not return.
	Logger pebble.Logger
	// Halvings is how often the limits of units and entries are halved, so that tests reach them with little data. The
	// results of commands depend on it.
	Halvings uint8
	// Sizes is zero except in tests.
	Sizes sizes.Overrides
}

// Machine is the state of one replica. Apply and Close are called by one goroutine, all other methods by any
// number of them.
type Machine struct {
	store   *store.Store
	env     *environment
	applier *applier
	readers *readerPool
	hashes  hashRing
	ttls    ttlEstimate
	memory  memoryGauge
	lock    lockSignal

	ownership  ownershipGauge
	ahead      *batchPrefetch
	prefetcher *prefetcher
}

// environment is what the transactions of one machine share.
type environment struct {
	exec        Exec
	panicked    func(cause any, stack []byte)
	timestamp   func(after int64) (micros int64, early bool)
	halvings    uint8
	sizes       sizes.Overrides
	expiry      expiry.Bounds
	censuses    randomkey.Censuses
	users       atomic.Pointer[Users]
	catalogs    indexing.Catalogs
	counters    counters
	clock       func() int64 // may be nil
	onDiskWait  func(nanos int64)
	meter       load.Meter // may be nil
	views       viewSet
	seeds       atomic.Uint64 // see localSeed
	largeReads  largeReadSeats
	memoryShort func() bool           // may be nil
	exhausted   func(more int64) bool // Options.MemoryExhausted
	// interrupted is done once Machine.Interrupt was called.
	interrupted context.Context
	interrupt   context.CancelFunc
}

// scaled returns a limit, or an amount of memory that is proportional to a limit, after Options.Halvings.
func (env *environment) scaled(limit int64) int64 { return limit >> env.halvings }

// localSeed returns a random seed for a call that only this node executes.
func (env *environment) localSeed(time int64) uint64 {
	return layout.Mix(uint64(time) + layout.Mix(env.seeds.Add(1)))
}

// reportPanic reports the panic of a command and returns the reply to it. Panics of the engine never get here: see
// engine.Reader.
func (env *environment) reportPanic(cause any) resp.Reply {
	if env.panicked != nil {
		env.panicked(cause, debug.Stack())
	}
	return errUnitPanic
}

// Open opens the state in a directory, or creates it.
func Open(o Options) (*Machine, error) {
	s, err := store.Open(store.Options{
		FS:              o.FS,
		Dir:             o.Dir,
		CacheBytes:      cmp.Or(o.Sizes.RowCache, o.CacheBytes),
		RowInfoBytes:    cmp.Or(o.Sizes.RowInfos, o.RowInfoBytes),
		BlockCacheBytes: cmp.Or(o.Sizes.BlockCache, o.BlockCacheBytes),
		BufferBytes:     cmp.Or(o.Sizes.WriteBuffer, o.BufferBytes),
		MemTableBytes:   cmp.Or(o.Sizes.StateMemTable, o.MemTableBytes),
		OpenTables:      o.OpenTables,
		NoCompactions:   o.NoCompactions,
		MustExist:       o.MustExist,
		Version:         o.Version,
		UnitMB:          o.UnitMB,
		CheckMeta:       o.CheckMeta,
		LongRow:         o.LongRow,
		Clock:           o.Clock,
		Failed:          o.Failed,
		Events:          o.Events,
		Logger:          o.Logger,
		Sizes:           o.Sizes,
	})
	if err != nil {
		return nil, err
	}
	env := &environment{exec: o.Exec, panicked: o.Panicked, sizes: o.Sizes, largeReads: newLargeReadSeats()}
	env.halvings = cmp.Or(o.Sizes.Halvings, o.Halvings)
	env.timestamp = o.ReadTimestamp
	env.memoryShort = o.MemoryShort
	env.exhausted = o.MemoryExhausted
	env.clock = o.Clock
	env.onDiskWait = func(int64) {}
	env.interrupted, env.interrupt = context.WithCancel(context.Background())
	p := &prefetcher{
		env:     env,
		predict: o.Prefetcher,
		budget:  s.Cache().Capacity() / prefetchCacheShare,
	}
	p.readers = newReaderPool(env, s, p)
	m := &Machine{
		store:   s,
		env:     env,
		readers: p.readers,
		ahead:   &batchPrefetch{prefetcher: p},
	}
	if err := m.loadUsers(); err != nil {
		return nil, errors.Join(fmt.Errorf("open state in %s: %w", o.Dir, err), s.Close(func() {}))
	}
	m.applier = newApplier(env, s, &o, p, m.ahead.resume)
	m.prefetcher = p
	state := s.State()
	m.hashes.record(state.Applied.Index, state.Keyspace.Hash(state.Time))
	m.memory.update(&state.Keyspace, &env.counters)
	s.Cache().SetPolicies(&state.Keyspace)
	m.ownership.update(state.Keyspace.Ownership())
	return m, nil
}

// loadUsers reads the ACL users of a state that was just opened.
func (m *Machine) loadUsers() error {
	return m.readers.with(store.ReadOptions{}, func(tx *Txn) error {
		tx.db = keyspace.SystemDB
		users := catalog.LoadUsers(tx, tx.Rows())
		m.store.State().Keyspace.Users = users.Version
		m.env.users.Store(users)
		return tx.rows.Err()
	})
}

// Applied returns the position of the last entry whose effects are visible.
func (m *Machine) Applied() Position {
	state := m.store.RLock()
	defer m.store.RUnlock()
	return state.Applied
}

// Meta returns the last Entry.Meta. It must not be changed.
func (m *Machine) Meta() []byte {
	state := m.store.RLock()
	defer m.store.RUnlock()
	return state.Meta
}

// Time returns log time after the last applied entry, in milliseconds since 1970, and by how much that is ahead of the
// time of day.
func (m *Machine) Time() (now, ahead int64) {
	state := m.store.RLock()
	defer m.store.RUnlock()
	return state.Time, state.Keyspace.Ahead
}

// Err returns the error for which the machine has failed, or nil.
func (m *Machine) Err() error { return m.store.Err() }

// SetClock sets the clock by which uses of keys are recorded for eviction, in milliseconds.
func (m *Machine) SetClock(now int64) { m.store.Cache().SetClock(now) }

// Interrupt ends all long reads and drafts, because the machine is about to be closed.
func (m *Machine) Interrupt() { m.env.interrupt() }

// Close waits for running calls, makes the state durable and closes the engine.
func (m *Machine) Close() error {
	return m.store.Close(func() {
		m.env.views.closeAll()
		m.ownership.close()
		m.applier.discard()
	})
}

// Flush makes everything durable that is applied at the time of the call.
func (m *Machine) Flush() error { return m.store.Flush() }

// Durable returns a position whose effects, and all before them, survive a crash.
func (m *Machine) Durable() (Position, error) { return m.store.Durable() }

// BufferedBytes returns roughly how many bytes of rows the engine does not have yet.
func (m *Machine) BufferedBytes() int64 { return m.store.BufferedBytes() }

// Compact moves all rows to the last level and removes deleted rows. It reads and writes the whole state, while calls
// continue.
func (m *Machine) Compact(ctx context.Context) error { return m.store.Compact(ctx) }

// Checkpoint copies the state to dir, which must not exist, with hard links if the file system has them. Apply and Read
// continue. The copy is the state of one position, which is not earlier than the position at the time of the call.
// Inspect returns that position.
func (m *Machine) Checkpoint(dir string) error { return m.store.Checkpoint(dir) }

// Check reads all rows and compares them with the sums of their databases, while Apply and Read continue. It returns
// the position that it has checked. A difference is a *CorruptError. Check calls pause regularly, and ends with the
// error of pause if there is one.
func (m *Machine) Check(pause func() error) (Position, error) { return m.store.Check(pause) }

// Digest returns a hash of the logical state: time, databases, keys, values, expiry times and versions. Nodes that have
// applied the same entries have the same digest, whatever their files look like. It reads everything, while Apply and
// Read continue.
func (m *Machine) Digest() (uint64, error) { return m.store.Digest() }

// WarmCache fills the cache of a machine that was just opened. It returns when the cache has all rows or is full, or
// when the machine is closed. pace is told the bytes of each step.
func (m *Machine) WarmCache(pace func(bytes int64)) { m.store.WarmCache(pace) }

// WarmInfos loads the sizes and hashes of all rows if the rows themselves do not fit into the cache. It returns
// immediately if there is nothing to do, so it can be called periodically. Only one goroutine may call it.
func (m *Machine) WarmInfos(pace func(bytes int64)) { m.store.WarmInfos(pace) }

// TakeReads returns the sampled reads since its last call, and turns sampling on or off.
func (m *Machine) TakeReads(sampling bool) (samples []byte) {
	return m.store.Cache().TakeReads(sampling)
}

// CountReads records another node's sampled reads as accesses.
func (m *Machine) CountReads(samples []byte) { m.store.Cache().CountReads(samples) }

// Tick implements store.Store.Tick.
func (m *Machine) Tick(freeBytes int64) { m.store.Tick(freeBytes) }

// Work returns the disk space that flushes and compactions use or will need.
func (m *Machine) Work() engine.Work { return m.store.Work() }

// TakeGrowth implements store.Store.TakeGrowth.
func (m *Machine) TakeGrowth() int64 { return m.store.TakeGrowth() }

// Inspect returns the position and Meta of the state in a directory that no machine has open.
func Inspect(fs vfs.FS, dir string) (pos Position, meta []byte, err error) {
	return store.Inspect(fs, dir)
}

// Verify reads every table of the state in a directory that no machine has open. Its error names the first damaged or
// missing file. If all files are intact but the rows do not add up, the error is a *CorruptError: see Machine.Check.
func Verify(fs vfs.FS, dir string) error { return store.Verify(fs, dir) }

// VerifyTable checks the blocks of a file of the state if it is a table.
func VerifyTable(fs vfs.FS, path string) error { return store.VerifyTable(fs, path) }

// OnDiskWait sets a function that is told whenever the disk has held up a request. It must be called before the
// machine is used.
func (m *Machine) OnDiskWait(note func(nanos int64)) { m.env.onDiskWait = note }

// Published returns the last entry that readers see, and the highest key version after it.
func (m *Machine) Published() (index, version uint64) {
	state := m.store.RLock()
	defer m.store.RUnlock()
	return state.Applied.Index, state.Keyspace.Version
}

// SetMeter sets the meter for costly calls. It must be called before the machine is used.
func (m *Machine) SetMeter(meter load.Meter) { m.env.setMeter(meter) }

// LastDiskWait returns how long the disk has held up the last Apply. Only the goroutine that calls Apply may call it.
func (m *Machine) LastDiskWait() (nanos int64) { return m.applier.blocked }

// VerifyRows is Verify for another state, whose tables have passed VerifyTable.
func (m *Machine) VerifyRows(fs vfs.FS, dir string) error { return store.VerifyRows(fs, dir) }

// Settings returns the cluster settings.
func (m *Machine) Settings() Settings { return *m.memory.settings.Load() }

// Settings returns the cluster settings.
func (tx *Txn) Settings() Settings { return tx.ks.Settings }

// Packing returns the Packing of the settings. It must not be changed.
func (tx *Txn) Packing() *Packing { return &tx.ks.Settings.Packing }

// SetSettings changes the cluster settings.
func (tx *Txn) SetSettings(s Settings) {
	if tx.mayChange() && !s.Valid() {
		tx.Fail(fmt.Errorf("settings %+v are out of bounds", s))
	}
	if tx.failed() {
		return
	}
	if s.Approximates && !tx.ks.Settings.Approximates {
		tx.scheduleIndexSteps()
	}
	tx.ks.Settings = s
}
