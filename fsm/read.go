package fsm

import (
	"cmp"
	"errors"
	"sync"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
)

// readTries is how many times a read releases the lock to drain the write buffers before it drains them while holding
// it. Fewer rows remain each time, even under heavy write load.
const readTries = 4

// conflictsMax is the number of conflicts after which a read uses a snapshot: see store.ErrConflict.
const conflictsMax = 3

// attachedCostMax is the total cost at which a request's reads are detached: a few tens of milliseconds.
const attachedCostMax = 300_000

// nonBlockingCostMax limits a call's cost in TryRead to about a millisecond. It applies to all calls of a request
// together once one is a script or a write. nonBlockingReadsMax applies to other requests, and is enough for a long
// pipeline of lookups.
const (
	nonBlockingCostMax  = 10_000
	nonBlockingReadsMax = 5 * nonBlockingCostMax
)

// Read executes read calls against one consistent state. now is the caller's estimate of log time in Unix milliseconds,
// or 0. Keys expire as of the later of now and Time.
//
// agree is true if a call encountered a key that has expired at now, but not as of the last applied entry. Other
// replicas may still serve that key, so the caller must apply an entry with a later time and read again. This cannot
// happen if now is 0.
func (m *Machine) Read(req *Request, now int64) (agree bool, err error) {
	for tries := 0; ; tries++ {
		agree, again, err := m.read(req, now, store.ReadOptions{LastTry: tries == readTries})
		if !again || err != nil {
			return agree, err
		}
		if err := m.store.WriteBuffers(true); err != nil {
			return false, err
		}
	}
}

// TryRead is a non-blocking form of Read. It returns false, and leaves the request unchanged, if it would have to wait:
// for a row that is not in memory, for a reply that is streamed, or for the log to reach an expiry time. It also
// returns false if the calls take long.
func (m *Machine) TryRead(req *Request, now int64) (done bool, err error) {
	agree, again, err := m.read(req, now, store.ReadOptions{NonBlocking: true})
	if agree || again {
		req.Discard()
	}
	return !agree && !again, err
}

// read runs the calls once. again means that they must run again because they have avoided waiting for the engine.
func (m *Machine) read(req *Request, now int64, options store.ReadOptions) (agree, again bool, err error) {
	for _, w := range req.Absent {
		m.applier.tx.events.absent.Add(w)
	}
	var blocked int64
	req.run(func() {
		err = m.readers.with(options, func(tx *Txn) error {
			req.Discard() // the replies of the previous try
			tx.clock.now = max(now, tx.clock.now)
			tx.setRequest(req)
			req.Outdated = !tx.usersAreCurrent(req.Users)
			if req.Outdated {
				return nil
			}
			err := executor{tx: tx}.runReads(req)
			req.Denied, req.KeyMisses = tx.result.denied, tx.events.takeKeyMisses()
			blocked = tx.rows.Stats.Blocked
			if tx.lacksTurn() {
				req.Discard()
				req.SearchDeadline = tx.result.deadline
			}
			if tx.hasConflict() || tx.lacksTurn() {
				return nil
			}
			awaits := tx.result.awaits
			again = tx.rows.MustRetry() || awaits && options.NonBlocking
			req.NeedsLog = (tx.result.needsLog || awaits && req.Tentative != TryNothing) && !again
			agree = tx.clock.needsLogTime && !req.NeedsLog
			if agree || again || req.NeedsLog {
				tx.lookups.discard() // the next run counts them
			}
			if req.NeedsLog {
				tx.prefetcher.writes.note(0, tx.rows.Stats.DiskWait)
			}
			if req.NeedsLog || awaits {
				req.Discard()
				req.Denied = nil
				req.KeyMisses = nil
			}
			if awaits && !agree && !again && !req.NeedsLog {
				req.Postponed = true
				req.Held = true
				req.Moving = true
			}
			tx.lookups.report(&m.env.counters)
			return cmp.Or(err, tx.rows.Err())
		})
	})
	m.env.noteBlocked(req, blocked)
	return agree, again, err
}

// readerPool reuses the transactions that read the published state.
type readerPool struct{ idle sync.Pool }

func newReaderPool(env *environment, s *store.Store, ahead *prefetcher) *readerPool {
	p := &readerPool{}
	p.idle.New = func() any {
		tx := &Txn{
			env:   env,
			store: s,
			rows:  s.NewReader(),

			prefetcher: ahead,
		}
		tx.rows.BeforeLongRow = tx.willKeep
		tx.rows.AfterDiskRead = func() {
			tx.failIfInterrupted()
			tx.noteDiskUse()
			if !tx.hasQuickSeat() {
				tx.prefetchRest()
			}
		}
		return tx
	}
	return p
}

// with calls fn with a transaction on the published state. The transaction holds the read lock until it detaches,
// except while it waits for the engine. If it has a conflict, with calls fn again on a later state. If options forbid
// detaching, the last call may still end with a conflict.
func (p *readerPool) with(options store.ReadOptions, fn func(tx *Txn) error) error {
	tx := p.idle.Get().(*Txn)
	defer p.idle.Put(tx)
	if conflict, err := tx.readAttached(options, fn); !conflict || !options.MayDetach() {
		return err
	}
	state, err := tx.rows.BeginDetached()
	if err != nil {
		return err
	}
	defer tx.rows.End()
	return tx.readOnce(state, options, fn)
}

func (tx *Txn) readAttached(options store.ReadOptions, fn func(tx *Txn) error) (conflict bool, _ error) {
	state, err := tx.rows.Begin()
	defer tx.rows.End()
	if err != nil {
		return false, err
	}
	for conflicts := 1; ; conflicts++ {
		err := tx.readOnce(state, options, fn)
		if !tx.hasConflict() || conflicts == conflictsMax {
			return tx.hasConflict(), err
		}
		state = tx.rows.Restart()
	}
}

func (tx *Txn) readOnce(state *store.State, options store.ReadOptions, fn func(tx *Txn) error) error {
	defer func() {
		tx.releaseLargeRead()
		tx.stopWatch() // a prefetch begins calls without ending them
		tx.setRequest(nil)
		executor{tx: tx}.enter(modeInspect)
		tx.ks = nil
		tx.cost = costMeter{}
		tx.lookups = lookupCounter{}
		tx.ahead = readAhead{}
		tx.replies.inScript = false
	}()
	tx.rows.ReadOptions = options
	tx.ks = &state.Keyspace
	tx.clock = callClock{now: state.Time, logTime: state.Time}
	return fn(tx)
}

// hasConflict reports whether the results are void, because the read has to run again on a later state.
func (tx *Txn) hasConflict() bool { return tx.failed() && errors.Is(tx.rows.Err(), store.ErrConflict) }

// willRerun reports whether the read will run again. Its lookups then miss rows that exist, which may even make a
// command panic.
func (tx *Txn) willRerun() bool { return tx.rows.MustRetry() || tx.hasConflict() || tx.lacksTurn() }

// detach releases the lock in the middle of a read. The read continues on a snapshot of the same state, so that a walk
// over many keys does not block Apply.
func (tx *Txn) detach() {
	if state := tx.rows.Detach(); state != nil {
		tx.ks = &state.Keyspace
	}
}

// failIfInterrupted ends a read or a draft if the machine is about to be closed. Close waits for them, which can take
// minutes on cold data.
func (tx *Txn) failIfInterrupted() {
	if tx.env.interrupted.Err() != nil {
		tx.rows.Fail(ErrClosed)
	}
}

// Node gives a call access to node-local information. It is unavailable to replicated calls, whose results must be the
// same on every node.
type Node Txn

// Node returns nil in a call that all nodes execute.
func (tx *Txn) Node() *Node {
	if tx.mode.writes() {
		return nil
	}
	return (*Node)(tx)
}

// Applied returns the index of the last entry in the state of a read.
func (n *Node) Applied() uint64 { return n.rows.State().Applied.Index }

// Usage returns what this node knows about the use of a key. An unknown key counts as unused since the machine was
// opened.
func (n *Node) Usage(key []byte) Usage {
	return n.store.Cache().UsageOf((*Txn)(n).space(), layout.KeyHash(key))
}

// Yield stops a long read from blocking Apply. The read continues with the same state. If Yield returns
// false, the read must end at once: it will run again, or the machine is closing.
func (n *Node) Yield() bool {
	(*Txn)(n).detach()
	return !n.rows.MustRetry() && n.rows.Err() == nil && n.env.interrupted.Err() == nil
}

// IsReadOnly reports whether this node rejects writes: see Request.NoWrites.
func (n *Node) IsReadOnly() bool { return n.request.noWrites }

// Abandoned reports whether the client of the call has gone.
func (n *Node) Abandoned() bool { return n.request.abandoned != nil && n.request.abandoned() }
