package fsm

import (
	"fmt"

	"redoubt/fsm/internal/keyspace"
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
	defer a.beginBatch(entries)()
	defer a.endBatch()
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
		if err == nil && (i == len(entries)-1 || a.unpublishedBytes() >= publishBytes) {
			err = failpoint.PublishAfter.After(m.publish())
		}
		if err != nil {
			return m.store.Fail(fmt.Errorf("%w %d: %w", fault.ErrApply, e.Index, err))
		}
	}
	return nil
}

// makeRoom keeps the changes of several large entries from being in memory together, one in each write buffer and one
// in the writer. Small keys take ten times the bytes of their payload there.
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

// publish makes all changes of the applier visible at once, together with what the machine shows of them.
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
