package raftlog

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/history"
)

// durableIndex tracks the last entry that a majority is known to have synced, and the last client write up to that
// entry. Raft does not need them, but after a restart they are the only proof that entries beyond the applied state
// were acknowledged. They are stored with the next append.
type durableIndex struct {
	mu        sync.Mutex
	index     uint64
	lastWrite history.Write
	dirty     bool
}

func (d *durableIndex) load(s *store) error {
	var time uint64
	err := s.getNumbers(keyDurable, "durable index", &d.index, &d.lastWrite.Index, &time)
	d.lastWrite.Time = int64(time)
	return err
}

// set updates the durable index. d.mu must be held once the log is in use.
func (d *durableIndex) set(index uint64, w history.Write) {
	d.index = index
	d.lastWrite = w.UpTo(index)
	d.dirty = true
}

// addTo adds the row to a batch if it has changed.
func (d *durableIndex) addTo(b *pebble.Batch) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.dirty {
		return nil
	}
	d.dirty = false
	row := make([]byte, 0, 24)
	for _, n := range []uint64{d.index, d.lastWrite.Index, uint64(d.lastWrite.Time)} {
		row = binary.BigEndian.AppendUint64(row, n)
	}
	return b.Set(logKey(keyDurable), row, nil)
}

// Durable returns the durable index and the last write as a Timeline without epochs, and whether they still need to be
// stored.
func (l *Log) Durable() (t history.Timeline, dirty bool) {
	d := &l.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	return history.Timeline{Durable: d.index, LastWrite: d.lastWrite}, d.dirty
}

// AdvanceDurable records that a majority has synced an entry. No write up to that entry may follow lastWrite.
func (l *Log) AdvanceDurable(index uint64, lastWrite history.Write) {
	d := &l.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	if index > d.index {
		d.set(index, lastWrite)
	}
}

// StoreDurable stores the result of Durable without waiting for an append.
func (l *Log) StoreDurable() error {
	b := l.store.db.NewBatch()
	defer b.Close()
	if err := l.durable.addTo(b); err != nil || b.Empty() {
		return err
	}
	return l.store.commit(b)
}

// AcceptedLoss reports whether Open actually relied on Options.AcceptLoss, as opposed to the option merely being set.
func (l *Log) AcceptedLoss() bool { return l.shortened }

func isEvent(e *pb.Entry) bool {
	return e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 && e.GetData()[0] == history.EntryKind
}

// Events is Log.Changes for the entries with a history.Event.
func (l *Log) Events(after uint64) []uint64 { return l.tracked(&l.events, after) }

// LastWrite returns the last write among the entries in (after, last], or zero. writeIn returns zero for an entry
// without a write. An entry that cannot be read counts as a write without a time.
func (l *Log) LastWrite(after, last uint64, writeIn func(*pb.Entry) history.Write) history.Write {
	for index := last; index > after; index-- {
		entries, err := l.Entries(index, index+1, 0)
		if err != nil {
			return history.Write{Index: index}
		}
		if w := writeIn(entries[0]); w.Index != 0 {
			return w
		}
	}
	return history.Write{}
}

// MarkConflict durably records that this log contradicts that of a leader. The mark is permanent.
func (l *Log) MarkConflict(why string) error {
	return l.notes.setMark(keyConflict, why, "the log contradicts that of the leader")
}

// Conflict returns the reason that MarkConflict has recorded, or "".
func (l *Log) Conflict() string { return l.notes.mark(keyConflict) }

// Evidence returns what SetEvidence has recorded.
func (l *Log) Evidence() (e history.Evidence, _ error) {
	encoded, err := l.store.get(logKey(keyEvidence))
	if err != nil || encoded == nil {
		return e, err
	}
	err = json.Unmarshal(encoded, &e)
	return e, err
}

// SetEvidence durably records why the node is halted, together with the durable index that the evidence relies on.
func (l *Log) SetEvidence(e history.Evidence) error {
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
