// Package replica adapts an fsm.Machine and its data directory to raftnode.StateMachine.
//
// Installing a snapshot replaces both the machine and its directory; Replica hides that switch from readers. Watchdog
// reports log entries whose execution never finishes.
package replica

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// Replica is the state machine of the Raft group. Its methods are safe for concurrent use, except that Apply and
// Restore must be called by one goroutine.
type Replica struct {
	// CheckFlush may refuse a Flush or Checkpoint that has to write so many bytes. NoteRows is told how much each
	// Apply has added to them, and NoteDiskWait how long disk reads have held up a request or Apply. Bulk paces
	// snapshots and cache warming, and Meter times costly calls; both may be nil. All must be set before Load.
	CheckFlush   func(bytes int64) error
	NoteRows     func(bytes int64)
	NoteDiskWait func(time.Duration)
	Bulk         *bulk.Budget
	Meter        load.Meter

	dir            *datadir.Dir
	opts           fsm.Options // for every machine, except for its directory
	newestCommands uint32      // the newest version of the program's commands that this build knows
	joinedMembers  []byte      // the membership when the node joined; empty on an initial member
	timeApply      func(took time.Duration)
	log            Log // nil until SetLog

	// Restore takes swap and statsMu in this order. swap excludes flushes and checkpoints. Readers of data hold no
	// lock, since they may wait for the disk. They wait for switched while the machine is replaced, which can take
	// seconds, and run again if theirs was closed. Reports must not wait that long, and may get their answer from a
	// closed machine.
	swap     await.Mutex
	switched atomic.Pointer[chan struct{}] // nil unless the machine is being replaced
	restored atomic.Bool                   // see Restored
	machine  atomic.Pointer[fsm.Machine]
	name     string // of the machine's directory

	statsMu   sync.RWMutex
	replacing bool         // the machine is closed, and its final statistics are in r.before
	before    machineStats // of the machines that were replaced

	buffer      entryBuffer
	unflushed   atomic.Int64  // nanoseconds that it would take to replay the entries since the last Flush
	applying    atomic.Uint64 // the index of the first entry of the running Apply, or 0
	markedStuck atomic.Bool   // see MarkStuck

	overLimit chan struct{}
	cold      chan struct{}
}

// Log is the part of the Raft log that follows the appendfsync setting of the cluster.
type Log interface {
	NoteLate()
	SyncLate(late bool) error
}

// machineStats holds a machine's statistics. The counters include those of replaced machines, so that they never
// decrease.
type machineStats struct {
	stats   fsm.Stats
	engine  EngineFigures
	durable fsm.Position
}

var _ raftnode.StateMachine = (*Replica)(nil)

// New returns a replica without a machine: see Load. opts must have an Observer. timeApply is called with the duration
// of each Apply.
func New(dir *datadir.Dir, opts fsm.Options, newestCommands uint32, timeApply func(took time.Duration)) *Replica {
	return &Replica{
		CheckFlush:     func(int64) error { return nil },
		NoteRows:       func(int64) {},
		NoteDiskWait:   func(time.Duration) {},
		dir:            dir,
		opts:           opts,
		newestCommands: newestCommands,
		joinedMembers:  dir.Identity().Members,
		timeApply:      timeApply,
		overLimit:      make(chan struct{}, 1),
		cold:           make(chan struct{}, 1),
	}
}

// Wrap returns a replica for replaying a log into a machine while no node runs. The caller closes the machine.
func Wrap(dir *datadir.Dir, m *fsm.Machine) *Replica {
	r := New(dir, fsm.Options{}, 0, func(time.Duration) {})
	r.machine.Store(m)
	return r
}

// Load opens the current state, or creates the first one with the members in meta.
func (r *Replica) Load(meta []byte) error {
	dir := r.dir
	name, err := dir.CurrentState()
	if err != nil {
		return err
	}
	if err := dir.PruneStates(name); err != nil {
		return err
	}
	first := name == ""
	if first {
		name = datadir.FirstState
	}
	if first && len(r.joinedMembers) == 0 {
		if r.opts.Version, err = raftnode.StateVersion(meta); err != nil {
			return err
		}
	}
	m, err := r.open(name, !first)
	if err != nil {
		return err
	}
	r.machine.Store(m)
	r.name = name
	if first {
		return r.initialize(meta)
	}
	if r.machine.Load().Applied() == (fsm.Position{}) && len(r.joinedMembers) == 0 {
		return damage.Errorf("the state in %s is empty: the data directory is damaged", dir.Path(name))
	}
	return nil
}

// open opens the state in a directory. If expect is set, the state must exist.
func (r *Replica) open(name string, expect bool) (*fsm.Machine, error) {
	opts := r.opts
	if expect {
		if err := datadir.CheckManifest(r.dir.FS(), r.dir.Path(name)); err != nil {
			return nil, err
		}
	}
	opts.FS = r.dir.FS()
	opts.Dir = r.dir.Path(name)
	opts.MustExist = expect
	m, err := fsm.Open(opts)
	if err != nil {
		return nil, err
	}
	if used := m.Settings().Commands; used > int64(r.newestCommands) {
		return nil, errors.Join(command.CommandsTooNew(used, r.newestCommands), m.Close())
	}
	m.OnDiskWait(func(nanos int64) { r.NoteDiskWait(time.Duration(nanos)) })
	m.SetMeter(r.Meter)
	await.Notify(r.cold)
	return m, nil
}

// initialize persists a new state's initial position and makes that state current. A joining node's state has no
// position until it receives a snapshot.
func (r *Replica) initialize(meta []byte) error {
	if len(r.joinedMembers) == 0 {
		first := fsm.Entry{Position: fsm.Position(raftlog.InitialPosition), Meta: meta}
		if err := r.machine.Load().Apply([]fsm.Entry{first}); err != nil {
			return err
		}
	}
	if err := r.machine.Load().Flush(); err != nil {
		return err
	}
	return r.dir.SetCurrentState(r.name)
}

// SetLog makes the log follow the appendfsync setting from now on. It must be called before the Raft group starts.
func (r *Replica) SetLog(log Log) error {
	r.log = log
	return r.followFsync()
}

func (r *Replica) followFsync() error {
	if r.log == nil {
		return nil
	}
	fsync := r.Settings().Fsync
	if fsync != fsm.FsyncDefault {
		r.log.NoteLate()
	}
	return r.log.SyncLate(fsync == fsm.FsyncEverySec)
}

// Name returns the name of the current state in the data directory. It must not be called while Restore may run.
func (r *Replica) Name() string { return r.name }

// OverLimit returns a channel that receives a value when applied entries leave something to evict.
func (r *Replica) OverLimit() <-chan struct{} { return r.overLimit }

// Cold returns a channel that receives a value when a machine with an empty cache was opened.
func (r *Replica) Cold() <-chan struct{} { return r.cold }

// State implements raftnode.StateMachine.
func (r *Replica) State() (raftnode.Position, []byte) {
	m := r.machine.Load()
	if m.Applied() == (fsm.Position{}) { // a new member that has yet to receive a snapshot
		return raftnode.Position{}, r.joinedMembers
	}
	return raftnode.Position(m.Applied()), m.Meta()
}

// Time implements raftnode.StateMachine.
func (r *Replica) Time() (now, ahead int64) { return r.machine.Load().Time() }

// Hash implements raftnode.StateMachine.
func (r *Replica) Hash(index uint64) (uint64, bool) { return r.machine.Load().Hash(index) }

// Memory returns the size of the data set and its limit.
func (r *Replica) Memory() fsm.Memory { return r.machine.Load().Memory() }

// PeakDataBytes is fsm.Machine.PeakDataBytes.
func (r *Replica) PeakDataBytes() int64 { return r.machine.Load().PeakDataBytes() }

// Work returns the disk space that flushes and compactions use or will need.
func (r *Replica) Work() engine.Work { return r.machine.Load().Work() }

// Settings returns the cluster settings.
func (r *Replica) Settings() fsm.Settings { return r.machine.Load().Settings() }

// Version returns the cluster version in the state.
func (r *Replica) Version() uint32 { return r.machine.Load().Version() }

// SetClock sets the time that the machine records when a key is accessed.
func (r *Replica) SetClock(now int64) { r.machine.Load().SetClock(now) }

// Users returns the users of the cluster. There are none before Load.
func (r *Replica) Users() *fsm.Users {
	if m := r.machine.Load(); m != nil {
		return m.Users()
	}
	return fsm.NewUsers(0)
}

// Machine returns the current machine, for long operations that must not delay a Restore. It waits while the machine is
// being replaced. A later Restore interrupts the operation, which then returns fsm.ErrClosed.
func (r *Replica) Machine() *fsm.Machine {
	if switched := r.switched.Load(); switched != nil {
		<-*switched
	}
	return r.machine.Load()
}

// isCurrent reports whether m has not been replaced, and is not about to be. It does not block.
func (r *Replica) isCurrent(m *fsm.Machine) bool {
	return r.switched.Load() == nil && r.machine.Load() == m
}

// onCurrent calls read with the current machine, and again whenever that was replaced meanwhile.
func (r *Replica) onCurrent(read func(m *fsm.Machine)) {
	for {
		m := r.Machine()
		read(m)
		if r.isCurrent(m) {
			return
		}
	}
}

// Restored reports whether the state comes from a snapshot that this process has received and verified.
func (r *Replica) Restored() bool { return r.restored.Load() }

// EvictionCandidates is fsm.Machine.EvictionCandidates.
func (r *Replica) EvictionCandidates(
	cursor *fsm.EvictionCursor, random uint64, wanted int64, limit int,
) ([]fsm.EvictionCandidate, error) {
	return r.Machine().EvictionCandidates(cursor, random, wanted, limit)
}

// Check is fsm.Machine.Check.
func (r *Replica) Check(pause func() error) (fsm.Position, error) { return r.Machine().Check(pause) }

// Draft is fsm.Machine.Draft.
func (r *Replica) Draft(req *fsm.Request, emit fsm.EmitPiece) (*fsm.Draft, error) {
	return r.Machine().Draft(req, emit)
}

// SnapshotSlots is fsm.Machine.SnapshotSlots.
func (r *Replica) SnapshotSlots() (*fsm.SlotSnapshot, error) { return r.Machine().SnapshotSlots() }

// Ownership is fsm.Machine.Ownership. It does not wait while the machine is replaced, and returns nil before Load.
func (r *Replica) Ownership() *fsm.Ownership {
	if m := r.machine.Load(); m != nil {
		return m.Ownership()
	}
	return nil
}

// OwnershipChanged is fsm.Machine.OwnershipChanged.
func (r *Replica) OwnershipChanged() <-chan struct{} { return r.Machine().OwnershipChanged() }

// Hidden is fsm.Machine.Hidden.
func (r *Replica) Hidden() fsm.Size { return r.Machine().Hidden() }

// Released is fsm.Machine.Released.
func (r *Replica) Released() <-chan struct{} { return r.Machine().Released() }

// Read executes reads on the applied state: see fsm.Machine.Read.
func (r *Replica) Read(req *fsm.Request, now int64) (agree bool, err error) {
	r.onCurrent(func(m *fsm.Machine) { agree, err = m.Read(req, now) })
	return agree, err
}

// TryRead is a non-blocking Read: see fsm.Machine.TryRead.
func (r *Replica) TryRead(req *fsm.Request, now int64) (done bool, err error) {
	m := r.machine.Load()
	done, err = m.TryRead(req, now)
	if !r.isCurrent(m) {
		req.Discard()
		return false, nil
	}
	return done, err
}

// FirstCostly returns the first call that should not run in the log: see fsm.Machine.FirstCostly.
func (r *Replica) FirstCostly(req *fsm.Request, calls []fsm.Call, mayBlock bool) (first int) {
	if mayBlock {
		r.onCurrent(func(m *fsm.Machine) { first = m.FirstCostly(req, calls, true) })
		return first
	}
	m := r.machine.Load()
	first = m.FirstCostly(req, calls, false)
	if !r.isCurrent(m) {
		return 0
	}
	return first
}

// IsCold reports whether LoadRows has anything to do. It does not block.
func (r *Replica) IsCold(calls []fsm.Call) bool { return r.machine.Load().IsCold(calls) }

// LoadRows loads the rows of calls that are about to be proposed, and returns how many calls are ready.
func (r *Replica) LoadRows(req *fsm.Request, calls []fsm.Call) int {
	return r.machine.Load().Load(req, calls)
}

// ExpireDue reports whether any keys have expired by the given time.
func (r *Replica) ExpireDue(now int64) (due bool) {
	r.onCurrent(func(m *fsm.Machine) { due = m.ExpireDue(now) })
	return due
}

// PageBytes returns how large the pages of some keys are: see fsm.Machine.PageBytes.
func (r *Replica) PageBytes(db int, keys iter.Seq[[]byte]) (size int64) {
	r.onCurrent(func(m *fsm.Machine) { size = m.PageBytes(db, keys) })
	return size
}

// Estimate returns what a function computes from the state: see fsm.Machine.Estimate.
func (r *Replica) Estimate(db int, estimate func(tx *fsm.Txn) int64) (size int64) {
	r.onCurrent(func(m *fsm.Machine) { size = m.Estimate(db, estimate) })
	return size
}

// Durable returns the position up to which the state is on disk. It returns zero if the position cannot be read; the
// next flush then fails and reports the error.
func (r *Replica) Durable() fsm.Position {
	r.statsMu.RLock()
	defer r.statsMu.RUnlock()
	if r.replacing {
		return r.before.durable
	}
	pos, err := r.machine.Load().Durable()
	if err != nil {
		return fsm.Position{}
	}
	return pos
}

// Stats returns the counters of the state.
func (r *Replica) Stats() fsm.Stats {
	r.statsMu.RLock()
	defer r.statsMu.RUnlock()
	if r.replacing {
		return r.before.stats
	}
	st := r.machine.Load().Stats()
	st.Add(&r.before.stats)
	return st
}

// Engine returns the counters of the state's Pebble database.
func (r *Replica) Engine() EngineFigures {
	r.statsMu.RLock()
	defer r.statsMu.RUnlock()
	if r.replacing {
		return r.before.engine
	}
	f := MetricsOf(r.machine.Load().EngineMetrics())
	f.add(&r.before.engine)
	return f
}

// DiskBytes returns the size of the state on disk.
func (r *Replica) DiskBytes() int64 { return int64(r.Engine().DiskBytes) }

// Flush makes everything durable that was applied before the call.
func (r *Replica) Flush() error {
	r.swap.Lock()
	defer r.swap.Unlock()
	if err := r.CheckFlush(r.Work().Unflushed); err != nil {
		return err
	}
	r.unflushed.Store(0)
	return r.machine.Load().Flush()
}

// flushAfter bounds the time that a killed node needs to apply its log again. The size of the entries says little about
// that time, because a short call can take seconds.
const flushAfter = 5 * time.Second

// replayOverlap is the number of disk reads that a replay is assumed to overlap. It has to repeat the reads of cold
// writes, including those made before they were proposed, and a cloud volume soon limits their rate.
const replayOverlap = 2

// FlushIfDue flushes the state if replaying the entries since the last flush would take flushAfter.
func (r *Replica) FlushIfDue() error {
	if time.Duration(r.unflushed.Load()) < flushAfter {
		return nil
	}
	return r.Flush()
}

// Compact rewrites the whole state, which drops deleted rows.
func (r *Replica) Compact(ctx context.Context) error { return r.Machine().Compact(ctx) }

// Checkpoint implements raftnode.StateMachine.
func (r *Replica) Checkpoint(dir string) (raftnode.Position, error) {
	r.swap.Lock()
	defer r.swap.Unlock()
	if err := r.CheckFlush(r.Work().Unflushed); err != nil {
		return raftnode.Position(r.Durable()), err
	}
	if err := r.machine.Load().Checkpoint(dir); err != nil {
		return raftnode.Position(r.Durable()), fmt.Errorf("checkpoint: %w", err)
	}
	pos, _, err := fsm.Inspect(r.dir.FS(), dir)
	return raftnode.Position(pos), err
}

// Inspect implements raftnode.StateMachine.
func (r *Replica) Inspect(dir string) (raftnode.Position, []byte, error) {
	pos, meta, err := fsm.Inspect(r.dir.FS(), dir)
	return raftnode.Position(pos), meta, err
}

// Restore implements raftnode.StateMachine. The commit point is the replacement of the STATE file. After a crash before
// that point the old state is current, and the next start removes the new one.
func (r *Replica) Restore(dir string) error {
	r.swap.Lock()
	defer r.swap.Unlock()
	name, err := datadir.NextState(r.name)
	if err != nil {
		return err
	}
	if err := failpoint.RestoreBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.RestoreRenamed.After(r.dir.FS().Rename(dir, r.dir.Path(name))); err != nil {
		return err
	}
	if err := r.dir.Sync(); err != nil {
		return err
	}
	if err := failpoint.RestoreSwitched.After(r.dir.SetCurrentState(name)); err != nil {
		return err
	}
	old := r.name
	if err := r.switchTo(name); err != nil {
		return err
	}
	if err := r.followFsync(); err != nil {
		return err
	}
	return r.dir.FS().RemoveAll(r.dir.Path(old))
}

// switchTo replaces the machine with the state in another directory, while readers wait.
func (r *Replica) switchTo(name string) error {
	switched := make(chan struct{})
	r.switched.Store(&switched)
	defer close(switched)
	defer r.switched.Store(nil)
	r.restored.Store(true)
	r.machine.Load().Interrupt()
	last := machineStats{r.Stats(), r.Engine(), r.Durable()}
	r.statsMu.Lock()
	r.before = last
	r.replacing = true
	r.statsMu.Unlock()
	if err := r.machine.Load().Close(); err != nil {
		return err
	}
	m, err := r.open(name, true)
	if err = failpoint.RestoreOpened.After(err); err != nil {
		return err // readers still find the old machine, which returns that it is closed
	}
	r.statsMu.Lock()
	r.machine.Store(m)
	r.name = name
	r.replacing = false
	r.statsMu.Unlock()
	r.opts.Observer.Skipped()
	return nil
}

// Close closes the machine, if there is one.
func (r *Replica) Close() error {
	r.swap.Lock()
	defer r.swap.Unlock()
	if r.machine.Load() == nil {
		return nil
	}
	r.machine.Load().Interrupt()
	return r.machine.Load().Close()
}
