package fsm

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/payload"
	"redoubt/fsm/internal/store"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/fault"
)

const (
	// publishBytes limits the changes and messages that are published at once, and so the memory that many entries take
	// when they are applied together. A single entry may exceed it.
	publishBytes = 8 << 20
)

// Apply runs committed entries in order. It makes their changes visible in one or several steps, each together
// with the position, time and Meta of its last entry. After an error the state is unreliable and Apply fails
// forever: the replica must stop.
func (m *Machine) Apply(entries []Entry) error {
	if err := m.store.Enter(); err != nil {
		return err
	}
	defer m.store.Leave()
	m.store.LockWriter()
	defer m.store.UnlockWriter()
	if err := m.Err(); err != nil {
		return err
	}
	a := m.applier
	a.beginBatch(entries)
	defer a.endBatch()
	m.ahead.begin(entries)
	defer m.ahead.end()
	defer func() { m.ahead.misses.note(a.calls, a.missWait) }()
	defer m.store.ShrinkBlockCache(payloadBytes(entries))()
	for i := range entries {
		e := &entries[i]
		if last := a.state.Applied.Index; e.Index <= last {
			return m.store.Fail(fmt.Errorf("entry %d after entry %d", e.Index, last))
		}
		err := m.makeRoom(payloadBytes(entries[i : i+1]))
		if err == nil {
			err = a.apply(e)
		}
		if err == nil {
			m.hashes.record(e.Index, a.state.Keyspace.Hash(a.state.Time))
		}
		if err == nil && (i == len(entries)-1 || a.unpublishedBytes() >= cmp.Or(m.env.sizes.Publish, publishBytes)) {
			err = failpoint.PublishAfter.After(m.publish())
		}
		if err != nil {
			return m.store.Fail(fmt.Errorf("%w %d: %w", fault.ErrApply, e.Index, err))
		}
	}
	return nil
}

// makeRoom drains oversized write buffers before a large entry. Otherwise three large entries could be in memory at
// once, one in each buffer and one in the writer, and small keys take ten times their payload size there.
func (m *Machine) makeRoom(size int64) error {
	const largePayload = 4 << 20
	if size < largePayload {
		return nil
	}
	return m.store.WriteOversized()
}

func payloadBytes(entries []Entry) (size int64) {
	for i := range entries {
		for _, b := range entries[i].Batches {
			size += int64(len(b.Payload))
		}
	}
	return size
}

// publish atomically makes the applier's changes visible, and updates the values that the machine derives from them.
func (m *Machine) publish() error {
	if err := failpoint.PublishBefore.Err(); err != nil {
		return err
	}
	return m.applier.publish(m.Ownership(), func(ks *keyspace.State) {
		m.lock.update(hasLock(ks))
		m.ownership.update(ks.Ownership())
		m.memory.update(ks, &m.env.counters)
	})
}

// Executing returns the index of the entry whose calls Apply executes at this moment, or 0. It does not wait.
func (m *Machine) Executing() uint64 { return m.applier.executing.Load() }

// LastWork returns the Work of the last entry that was applied.
func (m *Machine) LastWork() Work {
	m.store.LockWriter()
	defer m.store.UnlockWriter()
	return m.applier.lastWork()
}

// applier executes log entries on the writer, the only transaction that may change the state.
type applier struct {
	tx        *Txn
	start     *savepoint  // of the current unit
	state     store.State // after the last entry; Meta is nil unless it has changed since the last publish
	decoder   payload.Decoder
	preloader preloader
	executing atomic.Uint64
	reads     localReads

	// Totals of the current or last batch. The times are as in store.ReadStats.
	calls, diskWait, missWait, blocked int64
}

func newApplier(env *environment, s *store.Store, o *Options, p *prefetcher, afterDiskRead func()) *applier {
	a := &applier{
		start:     new(savepoint),
		state:     *s.State(),
		preloader: preloader{isWriter: true},
	}
	a.state.Meta = nil
	a.tx = &Txn{
		env:     env,
		store:   s,
		rows:    s.NewWriterReader(),
		changes: changeset.New(),
		ks:      &a.state.Keyspace,
		events:  eventLog{observer: o.Observer, absent: new(absentkeys.Table)},

		prefetcher: p,
		workspace:  new(workspace),
	}
	a.tx.rows.AfterDiskRead = afterDiskRead
	return a
}

func (a *applier) executor() executor {
	return executor{
		tx:    a.tx,
		start: a.start,
	}
}

func (a *applier) unpublishedBytes() int64 {
	return a.tx.changes.Bytes() + a.tx.events.bytes + a.tx.replicator.Len()
}

// publish atomically makes all changes visible, and then notifies the observer. before is the previously published
// ownership. show runs while readers are excluded, so that whatever it derives from the state appears together with the
// new rows.
func (a *applier) publish(before *Ownership, show func(ks *keyspace.State)) error {
	tx := a.tx
	if !tx.ks.HasPoliciesOf(&tx.store.State().Keyspace) { // first, because publishing a row counts as its use
		tx.store.Cache().SetPolicies(tx.ks)
	}
	err := tx.store.Publish(tx.changes, &a.state, func() {
		tx.events.complete(tx.changes, tx.ks, &tx.env.users)
		tx.env.expiry.Publish(&tx.cursors, tx.changes, &tx.store.State().Keyspace, tx.ks)
		tx.events.effects.Left, tx.events.effects.Departure = slotsLeft(before, tx.Ownership())
		tx.events.reportCreated(tx.changes, tx.ks)
		show(tx.ks)
	})
	if err != nil {
		return err
	}
	a.state.Meta = nil
	tx.rows.ReleaseAll()
	if r := tx.replication(); r.Offset != 0 { // also without a target, so that the observer sees the stream end
		tx.events.effects.Replicated = tx.replicator.Take(r, a.state.Applied.Index)
	}
	tx.events.deliver()
	tx.lookups.report(&tx.env.counters)
	return nil
}

// discard drops the changes that are not published, when the machine is closed.
func (a *applier) discard() {
	a.tx.changes.Reset()
	a.tx.events.absent.Close()
}

func (a *applier) lastWork() Work {
	work := a.tx.entry.work
	work.LoadedBytes = a.tx.rows.Stats.LoadedBytes
	return work
}

// beginBatch prepares for entries.
func (a *applier) beginBatch(entries []Entry) {
	a.calls = 0
	a.diskWait = 0
	a.missWait = 0
	a.blocked = 0
	a.tx.replies.ofBatch = 0
	a.tx.events.beginBatch()
	for i := range entries {
		for _, b := range entries[i].Batches {
			b.rebind(&a.decoder)
		}
	}
}

// endBatch drops all references to the entries and to the engine.
func (a *applier) endBatch() {
	a.decoder.Release()
	a.tx.request.census = nil
	a.tx.rows.Idle()
	a.tx.prefetcher.writes.note(a.calls, a.diskWait)
}

// apply executes one entry. For a batch that was proposed locally, it runs the client's original request instead of the
// payload. Both contain the same writes, but the request also contains the reads.
func (a *applier) apply(e *Entry) error {
	a.executing.Store(e.Index)
	defer a.executing.Store(0)
	earlier := len(a.tx.events.effects.Messages)
	a.beginEntry(e)
	tx := a.tx
	for i := range e.Batches {
		if i%preloadBatch == 0 {
			a.preloader.preloadFirst(tx, e.Batches[i:min(i+preloadBatch, len(e.Batches))], &a.decoder)
		}
		b := &e.Batches[i]
		tx.entry.lasting = b.retainableArgument(&a.decoder)
		if b.Local != nil && len(b.Payload) >= payload.LongArgMin {
			a.decoder.Release() // the request has its own list of the arguments
		}
		a.executor().enter(modeBetween) // for the watched keys
		var err error
		tx.replies.unwanted = b.Local == nil
		if b.Local != nil {
			waited := tx.rows.Stats.DiskWait
			b.Local.run(func() { err = a.runRequest(b.Local, payload.IsUnit(b.Payload, tx.Version())) })
			b.Local.Cold = b.Local.Cold || tx.rows.Stats.DiskWait > waited
		} else {
			tx.watch.foreign++
			err = a.runPayload(b.Payload)
		}
		if err = cmp.Or(err, tx.rows.Err()); err != nil { // a transaction that has panicked returns no error
			return err
		}
	}
	for i := earlier; i < len(tx.events.effects.Messages); i++ {
		tx.events.effects.Messages[i].Index = e.Index
	}
	tx.entry.lasting = nil // the state may have dropped the value by the time of the next entry
	tx.endEntry()
	a.diskWait += tx.rows.Stats.DiskWait
	a.missWait += tx.rows.Stats.MissWait
	a.blocked += tx.rows.Stats.Blocked
	return nil
}

// beginEntry applies everything in an entry but its calls.
func (a *applier) beginEntry(e *Entry) {
	tx, state := a.tx, &a.state
	if e.Term > state.Applied.Term {
		tx.ks.BeginTerm()
	}
	state.Applied = e.Position
	state.Time = max(state.Time, e.Time)
	tx.clock = callClock{now: state.Time, logTime: state.Time}
	tx.entry = entryState{index: e.Index, seed: e.Seed, halvings: tx.env.halvings}
	tx.rows.Stats = store.ReadStats{}
	if e.Time != 0 {
		tx.ks.Ahead = e.Ahead
	}
	if e.Meta != nil {
		state.Meta, tx.ks.MetaSum = e.Meta, xxhash.Sum64(e.Meta)
	}
	if e.AcceptsLoss {
		tx.replication().EndLineage()
	}
	if e.Succeeds {
		tx.Succeed()
		tx.DropStaged()
		tx.ks.Settings.Following = Following{}
	}
}

// entryIsFull reports whether the rest of the entry is postponed.
func (a *applier) entryIsFull() bool {
	return a.tx.entry.isFullWith(0, 0) && !a.tx.isUnbounded()
}

// begin prepares for a call. index is its position in a local request.
func (a *applier) begin(c *Call, index int) error {
	a.tx.request.call = index
	a.calls++
	return a.executor().begin(c, loggedMode(c))
}
