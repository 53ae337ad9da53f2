package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/system/await"
)

// notes stores node metadata alongside the entries, one row per item. It is safe for concurrent use, even with
// Log.Close, because the transport keeps admitting peers until the process exits.
type notes struct {
	store *store

	mu     await.Mutex
	peers  map[uint64]uint64 // node id -> incarnation
	marks  map[byte]string   // the permanent marks, by the kind of their row
	closed bool
}

func loadNotes(s *store) (*notes, error) {
	n := &notes{store: s, peers: map[uint64]uint64{}, marks: map[byte]string{}}
	for _, kind := range []byte{keyCorrupt, keyCopy, keyRemoved, keyConflict} {
		v, err := s.get(logKey(kind))
		if err != nil {
			return nil, err
		}
		n.marks[kind] = string(v)
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: logKey(keyPeer), UpperBound: logKey(keyPeer + 1)})
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		var id, incarnation uint64
		if !decodeNumbers(it.Key()[2:], &id) || !decodeNumbers(it.Value(), &incarnation) {
			err = errors.New("malformed incarnation of a peer")
		}
		n.peers[id] = incarnation
	}
	return n, errors.Join(err, it.Error(), it.Close())
}

func (n *notes) admitPeer(id, incarnation uint64, acked *ackFile) (uint64, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if known, ok := n.peers[id]; ok {
		return known, nil
	}
	if n.closed {
		return 0, pebble.ErrClosed
	}
	if err := n.store.set(peerKey(id), binary.BigEndian.AppendUint64(nil, incarnation)); err != nil {
		return 0, fmt.Errorf("record the incarnation of node %d: %w", id, err)
	}
	if err := acked.advance(Position{}, nil); err != nil {
		return 0, err
	}
	n.peers[id] = incarnation
	return incarnation, nil
}

// setMark durably stores a mark. fact describes it in an error.
func (n *notes) setMark(kind byte, value, fact string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return pebble.ErrClosed
	}
	if err := n.store.set(logKey(kind), []byte(value)); err != nil {
		return fmt.Errorf("record that %s: %w", fact, err)
	}
	n.marks[kind] = value
	return nil
}

func (n *notes) mark(kind byte) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.marks[kind]
}

func (n *notes) countStart(acked *ackFile) (starts uint64, err error) {
	if err := n.store.getNumbers(keyStarts, "number of starts", &starts); err != nil {
		return 0, err
	}
	starts++
	if err := n.store.set(logKey(keyStarts), binary.BigEndian.AppendUint64(nil, starts)); err != nil {
		return 0, fmt.Errorf("count the start: %w", err)
	}
	return starts, acked.advance(Position{}, nil)
}

// close waits for writes in progress and makes later ones fail.
func (n *notes) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
}

// NoteCommit durably records that index is committed. It is safe to call concurrently with all other methods.
func (l *Log) NoteCommit(index uint64) error {
	if err := l.store.set(logKey(keyCommit), binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return fmt.Errorf("record that log entry %d is committed: %w", index, err)
	}
	return nil
}

// AdmitPeer durably records a node's incarnation on first contact. Later calls return the recorded incarnation.
func (l *Log) AdmitPeer(id, incarnation uint64) (uint64, error) {
	return l.notes.admitPeer(id, incarnation, l.acked)
}

// CountStart durably increments the node's start count and returns it.
func (l *Log) CountStart() (uint64, error) { return l.notes.countStart(l.acked) }

// MarkCorrupt durably records why the state beside this log is corrupt. The mark is permanent: the log has to be
// replaced together with the state.
func (l *Log) MarkCorrupt(why string) error {
	return l.notes.setMark(keyCorrupt, why, "this node is corrupt")
}

// Corrupt returns the reason that MarkCorrupt has recorded, or "".
func (l *Log) Corrupt() string { return l.notes.mark(keyCorrupt) }

// MarkRemoved durably records that this node was removed from its group. The mark is permanent.
func (l *Log) MarkRemoved() error {
	return l.notes.setMark(keyRemoved, "\x01", "this node was removed")
}

// Removed reports whether MarkRemoved was called.
func (l *Log) Removed() bool { return l.notes.mark(keyRemoved) != "" }

// MarkCopy durably records that this log belongs to a copy of a data directory, and how that was detected. The mark is
// permanent.
func (l *Log) MarkCopy(why string) error {
	return l.notes.setMark(keyCopy, why, "the data directory is a copy")
}

// Copied returns the reason that MarkCopy has recorded, or "".
func (l *Log) Copied() string { return l.notes.mark(keyCopy) }

// AdmittedPeers returns the incarnations that AdmitPeer has recorded, by node ID.
func (l *Log) AdmittedPeers() map[uint64]uint64 {
	l.notes.mu.Lock()
	defer l.notes.mu.Unlock()
	return maps.Clone(l.notes.peers)
}
