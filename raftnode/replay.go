package raftnode

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/raftlog"
)

// replayBytes limits the entries that Replay reads at once.
const replayBytes = 16 << 20

// Replay applies all entries of the log that the state machine lacks, committed or not, and leaves the
// membership unchanged. It is for the survivor of a group that has lost its majority permanently, when no other
// node can tell what was committed. Afterwards log and state may only serve as the origin of a new cluster.
func Replay(l *raftlog.Log, m StateMachine) error {
	for {
		at, _ := m.State()
		last, _ := l.LastIndex()
		if at.Index >= last {
			return nil
		}
		logged, err := l.Entries(at.Index+1, last+1, replayBytes)
		if err != nil {
			return err
		}
		entries := make([]Entry, 0, len(logged))
		for _, e := range logged {
			entry, err := Effects(e)
			if err != nil {
				return fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
			}
			entries = append(entries, entry)
		}
		if err := m.Apply(entries); err != nil {
			return err
		}
	}
}

// Effects decodes a log entry for the state machine, ignoring its effects on the membership.
func Effects(e *pb.Entry) (Entry, error) {
	out := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
	data := e.GetData()
	switch {
	case e.GetType() != pb.EntryNormal, len(data) == 0,
		data[0] == entryMember, data[0] == entryVersion, data[0] == entryAttendance, data[0] == entryReadmission,
		data[0] == entryHistory:
		return out, nil
	case !isBatch(data):
		return out, newerEntry(fmt.Sprint("kind ", data[0]))
	}
	var proposals []Committed
	batch, err := decodeBatch(data, func(_, _ uint64, payload []byte) {
		proposals = append(proposals, Committed{Payload: payload})
	})
	batch.Index = out.Index
	batch.Term = out.Term
	batch.Proposals = proposals
	return batch, err
}

// Decoder turns the committed entries of a log into those of the state machine, including the changes of the membership
// and of the cluster version. A state machine that applies them has the same state hashes as the members had.
type Decoder struct {
	members membership
	batch   applyBatch
}

// NewDecoder returns a decoder for the entries that follow a state with the given Meta.
func NewDecoder(meta []byte) (*Decoder, error) {
	ms, err := decodeMembership(meta)
	return &Decoder{members: ms, batch: applyBatch{pending: &pendingSet{}}}, err
}

// Decode decodes the next entries. The result is valid until the next call.
func (d *Decoder) Decode(entries []*pb.Entry) (_ []Entry, err error) {
	clear(d.batch.proposals)
	d.members, _, err = d.batch.decode(entries, d.members)
	return d.batch.entries, err
}

// TimeOfDay returns the cluster's time of day at an entry, in ms since the epoch. It is 0 for an entry without
// proposals.
func TimeOfDay(e *pb.Entry) int64 {
	data := e.GetData()
	if e.GetType() != pb.EntryNormal || len(data) == 0 || !isBatch(data) {
		return 0
	}
	r := reader{b: data[1:]}
	if data[0] == entryAhead {
		r.uvarint() // the log time
	}
	return int64(r.uvarint())
}

// Skip replaces a proposal entry with an empty one, like a new leader's first entry. The log must not be in use by a
// group.
func Skip(l *raftlog.Log, index uint64) error {
	entries, err := l.Entries(index, index+1, replayBytes)
	if errors.Is(err, raft.ErrCompacted) || errors.Is(err, raft.ErrUnavailable) {
		return fmt.Errorf("the log has no entry %d", index)
	}
	if err != nil {
		return err
	}
	if e := entries[0]; e.GetType() != pb.EntryNormal || len(e.GetData()) > 0 && !isBatch(e.GetData()) {
		return fmt.Errorf("log entry %d changes the members or the version of the cluster, and can't be passed over",
			index)
	}
	return l.Clear(index)
}
