package raftlog

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/history"
)

// durableIndex is the last entry that a majority is known to have synced. Raft has no need to store it, but after a
// restart nothing else proves that the entries beyond the state were acknowledged. It is written with the next append.
type durableIndex struct{ known, stored atomic.Uint64 }

// addTo adds the index to a batch if it has advanced.
func (d *durableIndex) addTo(b *pebble.Batch) error {
	known := d.known.Load()
	if d.stored.Swap(known) == known {
		return nil
	}
	return b.Set(logKey(keyDurable), binary.BigEndian.AppendUint64(nil, known), nil)
}

// Durable returns the last entry that a majority is known to have synced.
func (l *Internal) Durable() uint64 { return l.log.durable.known.Load() }

// AdvanceDurable raises the result of Durable to at least index, and returns it.
func (l *Internal) AdvanceDurable(index uint64) uint64 {
	for {
		known := l.Durable()
		if index <= known || l.log.durable.known.CompareAndSwap(known, index) {
			return max(index, known)
		}
	}
}

// StoredDurable returns what Durable would return after a restart.
func (l *Internal) StoredDurable() uint64 { return l.log.durable.stored.Load() }

// StoreDurable stores the result of Durable without waiting for an append.
func (l *Internal) StoreDurable() error {
	b := l.store.db.NewBatch()
	defer b.Close()
	if err := l.log.durable.addTo(b); err != nil || b.Empty() {
		return err
	}
	return l.store.commit(b)
}

// AcceptedLoss reports whether Open has needed Options.AcceptLoss. An option that was merely left set gives nothing up.
func (l *Internal) AcceptedLoss() bool { return l.log.shortened }

func isEvent(e *pb.Entry) bool {
	return e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 && e.GetData()[0] == history.EntryKind
}

// Events is Log.Changes for the entries with a history.Event.
func (l *Internal) Events(after uint64) []uint64 { return l.log.tracked(&l.log.events, after) }

// MarkConflict durably records that this log contradicts that of a leader. The mark is permanent.
func (l *Internal) MarkConflict(why string) error {
	return l.notes.setMark(keyConflict, why, "the log contradicts that of the leader")
}

// Conflict returns the reason that MarkConflict has recorded, or "".
func (l *Internal) Conflict() string { return l.notes.mark(keyConflict) }

// Evidence returns what SetEvidence has recorded.
func (l *Internal) Evidence() (e history.Evidence, _ error) {
	encoded, err := l.store.get(logKey(keyEvidence))
	if err != nil || encoded == nil {
		return e, err
	}
	err = json.Unmarshal(encoded, &e)
	return e, err
}

// SetEvidence durably records why the node is halted, together with the durable index on which that rests.
func (l *Internal) SetEvidence(e history.Evidence) error {
	encoded, err := json.Marshal(e)
	if err == nil {
		err = l.StoreDurable()
	}
	if err == nil {
		err = l.store.set(logKey(keyEvidence), encoded)
	}
	if err != nil {
		return fmt.Errorf("record the evidence of lost writes: %w", err)
	}
	return nil
}
