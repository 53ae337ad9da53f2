package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/failpoint"
	"redoubt/internal/memory"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// errNotExist is the error of file systems for a missing file.
var errNotExist = os.ErrNotExist

// replica is the state machine of the raft group: an fsm.Machine on a directory. A snapshot from the leader
// replaces both.
type replica struct {
	dir    *dataDir
	opts   fsm.Options // of every machine, without its directory
	newest uint32      // version of the program's commands

	// Restore holds these locks, in this order. swap is held to make a checkpoint, too. Readers of data hold mu, and
	// wait while the machine is replaced, which takes seconds if it is large. What a node says of itself must not
	// wait for that: it needs facts only, which guards the fields below, and may come from a machine that is closed.
	swap      sync.Mutex
	mu        sync.RWMutex
	facts     sync.RWMutex
	machine   *fsm.Machine
	name      string // of its directory
	replacing bool   // machine is closed, and before has its last figures
	before    figures

	log         *raftlog.Log // nil while none is open
	timings     *timings
	observer    atomic.Pointer[fsm.Observer] // nil: none
	subscribers *subscribers
	broadcast   func(message []byte) // to the other nodes

	unflushed atomic.Int64  // how long entries were applied since the last Flush, in ns: see flush
	executing atomic.Uint64 // the first of the entries that Apply executes; 0: none

	over   chan struct{} // gets a value when the data set exceeds its limit
	cold   chan struct{} // gets a value when there is a machine with an empty cache
	failed chan error    // the first error of a machine

	// Buffers of Apply.
	entries []fsm.Entry
	batches []fsm.Batch
}

// figures are those of a machine. Its counters include those of earlier machines, since counters must only grow.
type figures struct {
	stats   fsm.Stats
	engine  EngineFigures
	durable fsm.Position
}

var _ raftnode.StateMachine = (*replica)(nil)

// newReplica returns a replica without a machine. newest is the version of the program's commands. to receives the
// messages of applied entries.
func newReplica(dir *dataDir, opts fsm.Options, t *timings, newest uint32, to *subscribers) *replica {
	return &replica{dir: dir, opts: opts, timings: t, newest: newest, subscribers: to,
		over: make(chan struct{}, 1), cold: make(chan struct{}, 1), failed: make(chan error, 1)}
}

// load opens the current state, or creates the first one with the members in meta.
func (r *replica) load(meta []byte) error {
	dir := r.dir
	name, err := dir.state()
	if err != nil {
		return err
	}
	if err := dir.prune(name); err != nil {
		return err
	}
	first := name == ""
	if first {
		name = firstState
	}
	if first && len(dir.id.Members) == 0 {
		if r.opts.Version, err = raftnode.StateVersion(meta); err != nil {
			return err
		}
	}
	if r.machine, err = r.open(name, !first); err != nil {
		return err
	}
	r.name = name
	if first {
		return r.initialize(meta)
	}
	if r.machine.Applied() == (fsm.Position{}) && len(dir.id.Members) == 0 {
		return fmt.Errorf("the state in %s is empty: the data directory is damaged", dir.path(name))
	}
	return nil
}

// open opens the state in a directory. expect says that it must exist.
func (r *replica) open(name string, expect bool) (*fsm.Machine, error) {
	opts := r.opts
	opts.Observer, opts.Failed = r, r.noteFailure
	if expect {
		if err := checkManifest(r.dir.fs, r.dir.path(name)); err != nil {
			return nil, err
		}
	}
	opts.FS, opts.Dir, opts.MustExist = r.dir.fs, r.dir.path(name), expect
	m, err := fsm.Open(opts)
	if err != nil {
		return nil, fmt.Errorf("open state in %s: %w", opts.Dir, err)
	}
	if used := m.Settings().Commands; used > int64(r.newest) {
		return nil, errors.Join(command.CommandsTooNew(used, r.newest), m.Close())
	}
	select {
	case r.cold <- struct{}{}:
	default:
	}
	return m, nil
}

// noteFailure reports the first error of a machine. Errors of flushes and compactions in the background are
// not returned by any call.
func (r *replica) noteFailure(err error) {
	select {
	case r.failed <- err:
	default: // there was another one before
	}
}

// initialize gives a new state its first position, durably, and makes it the current one. The state of a node
// that joins has no position until it gets a snapshot.
func (r *replica) initialize(meta []byte) error {
	if len(r.dir.id.Members) == 0 {
		first := fsm.Entry{Position: fsm.Position(raftlog.InitialPosition), Meta: meta}
		if err := r.machine.Apply([]fsm.Entry{first}); err != nil {
			return err
		}
	}
	if err := r.machine.Flush(); err != nil {
		return err
	}
	return r.dir.write(stateFile, []byte(r.name))
}

// State is part of raftnode.StateMachine.
func (r *replica) State() (raftnode.Position, []byte) {
	r.facts.RLock()
	defer r.facts.RUnlock()
	if r.machine.Applied() == (fsm.Position{}) { // a new member without a snapshot
		return raftnode.Position{}, r.dir.id.Members
	}
	return raftnode.Position(r.machine.Applied()), r.machine.Meta()
}

// Apply is part of raftnode.StateMachine.
func (r *replica) Apply(entries []raftnode.Entry) error {
	r.entries, r.batches = r.entries[:0], r.batches[:0]
	n, size := 0, 0
	for _, e := range entries {
		n += len(e.Proposals)
		for _, p := range e.Proposals {
			size += len(p.Payload)
		}
	}
	memory.MakeRoom(size)
	if cap(r.batches) < n {
		r.batches = make([]fsm.Batch, 0, 2*n)
	}
	for _, e := range entries {
		first := len(r.batches)
		for _, p := range e.Proposals {
			b := fsm.Batch{Payload: p.Payload}
			if p.Local != nil {
				b.Local = p.Local.Context.(*fsm.Request)
			}
			r.batches = append(r.batches, b)
		}
		r.entries = append(r.entries, fsm.Entry{Position: fsm.Position{Index: e.Index, Term: e.Term},
			Time: e.Time, Ahead: e.Ahead, Seed: e.Seed, Batches: r.batches[first:len(r.batches):len(r.batches)], Meta: e.Meta})
		if e.Meta != nil {
			if err := r.dir.notePeers(e.Meta); err != nil {
				return err
			}
		}
	}
	start := time.Now()
	if len(entries) > 0 {
		r.executing.Store(entries[0].Index)
	}
	err := r.machine.Apply(r.entries) // without mu: only Restore replaces the machine, on this goroutine
	r.executing.Store(0)
	r.timings.since(command.EventApply, start)
	r.unflushed.Add(int64(time.Since(start)))
	clear(r.entries)
	clear(r.batches)
	if err == nil {
		err = r.followFsync()
	}
	r.noteOver(r.machine.Memory())
	return err
}

// noteOver wakes who evicts, if the data set is above its limit.
func (r *replica) noteOver(m fsm.Memory) {
	if m.Over() {
		select {
		case r.over <- struct{}{}:
		default:
		}
	}
}

// followFsync makes the log follow the setting of the cluster.
func (r *replica) followFsync() error {
	if r.log == nil {
		return nil
	}
	fsync := r.machine.Settings().Fsync
	if fsync != fsm.FsyncDefault {
		r.log.NoteLate()
	}
	return r.log.SyncLate(fsync == fsm.FsyncEverySec)
}

// Time is part of raftnode.StateMachine.
func (r *replica) Time() (now, ahead int64) {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.Time()
}

// Hash is part of raftnode.StateMachine. The raft loop calls it, so it does not wait for a lock.
func (r *replica) Hash(index uint64) (uint64, bool) {
	if !r.facts.TryRLock() {
		return 0, false
	}
	defer r.facts.RUnlock()
	return r.machine.Hash(index)
}

// Read executes reads on the applied state: see fsm.Machine.Read.
func (r *replica) Read(req *fsm.Request, now int64) (agree bool, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.machine.Read(req, now)
}

// TryRead is a non-blocking Read: see fsm.Machine.TryRead.
func (r *replica) TryRead(req *fsm.Request, now int64) (done bool, err error) {
	if !r.mu.TryRLock() { // the machine is being replaced
		return false, nil
	}
	defer r.mu.RUnlock()
	return r.machine.TryRead(req, now)
}

// ExpireDue says whether there are keys to delete at a time.
func (r *replica) ExpireDue(now int64) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.machine.ExpireDue(now)
}

// Memory returns the size of the data set and its limit.
func (r *replica) Memory() fsm.Memory {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.Memory()
}

// Peak is how large the data set has been: see fsm.Machine.PeakDataBytes.
func (r *replica) Peak() int64 {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.PeakDataBytes()
}

// Settings returns the parameters of the cluster.
func (r *replica) Settings() fsm.Settings {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.Settings()
}

// Version returns the cluster version in the state.
func (r *replica) Version() uint32 {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.Version()
}

// Users returns the users of the cluster, or none before load.
func (r *replica) Users() *fsm.Users {
	r.facts.RLock()
	defer r.facts.RUnlock()
	if r.machine == nil {
		return fsm.NewUsers(0)
	}
	return r.machine.Users()
}

// SetClock sets the time that the machine notes when a key is used.
func (r *replica) SetClock(now int64) {
	r.facts.RLock()
	defer r.facts.RUnlock()
	r.machine.SetClock(now)
}

// EvictionCandidates chooses keys to evict.
func (r *replica) EvictionCandidates(cursor *fsm.EvictionCursor, random uint64, wanted int64,
	limit int) ([]fsm.EvictionCandidate, error) {
	r.mu.RLock()
	m := r.machine
	r.mu.RUnlock()
	return m.EvictionCandidates(cursor, random, wanted, limit)
}

// WarmCache fills the cache: see fsm.Machine.WarmCache.
func (r *replica) WarmCache() {
	r.mu.RLock()
	m := r.machine
	r.mu.RUnlock()
	m.WarmCache()
}

// WarmInfos makes all keys known: see fsm.Machine.WarmInfos.
func (r *replica) WarmInfos() {
	r.mu.RLock()
	m := r.machine
	r.mu.RUnlock()
	m.WarmInfos()
}

// Check compares all rows with their checksums: see fsm.Machine.Check.
func (r *replica) Check(pause func() error) (fsm.Position, error) {
	r.mu.RLock()
	m := r.machine
	r.mu.RUnlock()
	return m.Check(pause)
}

// Draft executes a call without effects: see fsm.Machine.Draft.
func (r *replica) Draft(req *fsm.Request, emit fsm.EmitPiece) (*fsm.Draft, error) {
	r.mu.RLock()
	m := r.machine
	r.mu.RUnlock()
	return m.Draft(req, emit)
}

// PageBytes returns how large the pages of some keys are: see fsm.Machine.PageBytes.
func (r *replica) PageBytes(db int, keys iter.Seq[[]byte]) int64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.machine.PageBytes(db, keys)
}

// Released is fsm.Machine.Released.
func (r *replica) Released() <-chan struct{} {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.machine.Released()
}

// Durable returns the position up to which the state is on disk. It is zero when that can't be read; the next
// flush then fails and reports the error.
func (r *replica) Durable() fsm.Position {
	r.facts.RLock()
	defer r.facts.RUnlock()
	if r.replacing {
		return r.before.durable
	}
	pos, err := r.machine.Durable()
	if err != nil {
		return fsm.Position{}
	}
	return pos
}

// Stats returns the counters of the state.
func (r *replica) Stats() fsm.Stats {
	r.facts.RLock()
	defer r.facts.RUnlock()
	if r.replacing {
		return r.before.stats
	}
	st := r.machine.Stats()
	st.Add(&r.before.stats)
	return st
}

// Unwritten returns how many bytes of the state are only in memory.
func (r *replica) Unwritten() int64 {
	r.facts.RLock()
	defer r.facts.RUnlock()
	return r.machine.BufferedBytes()
}

// Engine returns the counters of the state's Pebble database.
func (r *replica) Engine() EngineFigures {
	r.facts.RLock()
	defer r.facts.RUnlock()
	if r.replacing {
		return r.before.engine
	}
	f := engineFigures(r.machine.EngineMetrics())
	f.add(&r.before.engine)
	return f
}

// Flush makes everything durable that was applied before the call.
func (r *replica) Flush() error {
	r.swap.Lock()
	defer r.swap.Unlock()
	r.unflushed.Store(0)
	return r.machine.Flush()
}

// Compact rewrites the whole state without what was deleted.
func (r *replica) Compact(ctx context.Context) error {
	r.swap.Lock()
	defer r.swap.Unlock()
	return r.machine.Compact(ctx)
}

// Checkpoint is part of raftnode.StateMachine.
func (r *replica) Checkpoint(dir string) (raftnode.Position, error) {
	r.swap.Lock()
	defer r.swap.Unlock()
	if err := r.machine.Checkpoint(dir); err != nil {
		return raftnode.Position{}, fmt.Errorf("checkpoint: %w", err)
	}
	pos, _, err := fsm.Inspect(r.dir.fs, dir)
	return raftnode.Position(pos), err
}

// Verify is part of raftnode.StateMachine.
func (r *replica) Verify(dir string) error { return fsm.Verify(r.dir.fs, dir) }

// Inspect is part of raftnode.StateMachine.
func (r *replica) Inspect(dir string) (raftnode.Position, []byte, error) {
	pos, meta, err := fsm.Inspect(r.dir.fs, dir)
	return raftnode.Position(pos), meta, err
}

// Restore is part of raftnode.StateMachine. The atomic step is the replacement of the STATE file. After a
// crash before it, the old state is current, and the next start removes the new one.
func (r *replica) Restore(dir string) error {
	r.swap.Lock()
	defer r.swap.Unlock()
	name, err := nextState(r.name)
	if err != nil {
		return err
	}
	if err := failpoint.RestoreBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.RestoreRenamed.After(r.dir.fs.Rename(dir, r.dir.path(name))); err != nil {
		return err
	}
	if err := r.dir.sync(); err != nil {
		return err
	}
	if err := failpoint.RestoreSwitched.After(r.dir.write(stateFile, []byte(name))); err != nil {
		return err
	}
	r.machine.Interrupt()
	r.mu.Lock()
	defer r.mu.Unlock()
	last := figures{r.Stats(), r.Engine(), r.Durable()}
	r.facts.Lock()
	r.before, r.replacing = last, true
	r.facts.Unlock()
	if err := r.machine.Close(); err != nil {
		return err
	}
	m, err := r.open(name, true)
	if err = failpoint.RestoreOpened.After(err); err != nil {
		return err // readers still find the old machine, which returns that it is closed
	}
	old := r.name
	r.facts.Lock()
	r.machine, r.name, r.replacing = m, name, false
	r.facts.Unlock()
	if err := r.followFsync(); err != nil {
		return err
	}
	r.Skipped()
	return r.dir.fs.RemoveAll(r.dir.path(old))
}

// nextState returns the directory name of the state that follows another one.
func nextState(name string) (string, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, statePrefix), 10, 64)
	if err != nil {
		return "", fmt.Errorf("state directory %q: %w", name, err)
	}
	return statePrefix + strconv.FormatUint(n+1, 10), nil
}

func (r *replica) close() error {
	r.swap.Lock()
	defer r.swap.Unlock()
	if r.machine == nil {
		return nil
	}
	r.machine.Interrupt()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Close()
}

// Wants is part of fsm.Observer. It combines what the server and the subscribers need.
func (r *replica) Wants() fsm.Wants {
	var w fsm.Wants
	if o := r.observer.Load(); o != nil {
		w = (*o).Wants()
	}
	w.Messages = w.Messages || r.subscribers.count.Load() > 0
	return w
}

// Applied is part of fsm.Observer.
func (r *replica) Applied(e *fsm.Effects) {
	if o := r.observer.Load(); o != nil {
		(*o).Applied(e)
	}
	for _, m := range e.Messages {
		r.subscribers.publish(m)
		if m.LocalOnly {
			r.broadcast(command.EncodeMessage(m))
		}
	}
}

// Skipped is part of fsm.Observer.
func (r *replica) Skipped() {
	if o := r.observer.Load(); o != nil {
		(*o).Skipped()
	}
	r.subscribers.endAll(ErrMissed)
}
