package raftlog

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
)

// InitialState implements raft.Storage.
func (l *Log) InitialState() (*pb.HardState, *pb.ConfState, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hard, l.conf, nil
}

// FirstIndex implements raft.Storage.
func (l *Log) FirstIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.truncated.Index + 1, nil
}

// LastIndex implements raft.Storage.
func (l *Log) LastIndex() (uint64, error) {
	return l.lastIndex(), nil
}

// Term implements raft.Storage.
func (l *Log) Term(index uint64) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case index == l.truncated.Index:
		return l.truncated.Term, nil
	case index < l.truncated.Index:
		return 0, raft.ErrCompacted
	case index > l.last:
		return 0, raft.ErrUnavailable
	}
	if cached := l.tail.from(index); cached != nil {
		return cached[0].GetTerm(), nil
	}
	v, closer, err := l.store.db.Get(entryKey(index))
	if err != nil {
		return 0, fmt.Errorf("term of log entry %d: %w", index, engine.Classify(err))
	}
	term, _ := binary.Uvarint(v)
	return term, closer.Close()
}

// Entries implements raft.Storage.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lo <= l.truncated.Index {
		return nil, raft.ErrCompacted
	}
	if hi > l.last+1 {
		return nil, raft.ErrUnavailable
	}
	if cached := l.tail.from(lo); cached != nil {
		return slices.Clone(limitEntries(cached[:hi-lo], maxSize)), nil
	}
	return l.read(lo, hi, maxSize)
}

// read reads entries from Pebble: for a follower that is far behind, and for replay after startup.
func (l *Log) read(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	it, err := l.store.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(lo), UpperBound: entryKey(hi)})
	if err != nil {
		return nil, fmt.Errorf("read log entries: %w", engine.Classify(err))
	}
	defer it.Close()
	pieces := newPieceReader(l.kept)
	defer pieces.close()
	var out []*pb.Entry
	size := uint64(0)
	for ok := it.First(); ok; ok = it.Next() {
		e, _, err := readEntry(it, pieces)
		if err != nil {
			return nil, err
		}
		if e.GetIndex() != lo+uint64(len(out)) {
			return nil, damage.Errorf("log entry %d is missing", lo+uint64(len(out)))
		}
		size += uint64(EntrySize(e))
		if len(out) > 0 && size > maxSize {
			return out, nil
		}
		out = append(out, e)
	}
	if err := it.Error(); err != nil {
		return nil, fmt.Errorf("read log entries: %w", engine.Classify(err))
	}
	if uint64(len(out)) != hi-lo {
		return nil, damage.Errorf("log entry %d is missing", lo+uint64(len(out)))
	}
	return out, nil
}

// Snapshot implements raft.Storage.
func (l *Log) Snapshot() (*pb.Snapshot, error) {
	return l.snapshot()
}

func limitEntries(entries []*pb.Entry, maxSize uint64) []*pb.Entry {
	size := uint64(0)
	for i, e := range entries {
		size += uint64(EntrySize(e))
		if i > 0 && size > maxSize {
			return entries[:i]
		}
	}
	return entries
}

// EntrySize is the size of an entry for all limits: its data, and an estimate for the rest.
func EntrySize(e *pb.Entry) int64 { return int64(len(e.GetData())) + 24 }

func logKey(kind byte) []byte { return []byte{logGroup, kind} }

func peerKey(id uint64) []byte {
	return binary.BigEndian.AppendUint64(logKey(keyPeer), id)
}

func encodeHardState(h *pb.HardState) []byte {
	b := binary.BigEndian.AppendUint64(nil, h.GetTerm())
	b = binary.BigEndian.AppendUint64(b, h.GetVote())
	return binary.BigEndian.AppendUint64(b, h.GetCommit())
}

func encodePosition(p Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.Index), p.Term)
}
