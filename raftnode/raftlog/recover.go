package raftlog

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/damage"
)

// BeginInstall durably records that a snapshot at pos is about to replace the state machine, together with
// raft's new hard state. The new commit index is that of the snapshot, beyond the end of the log, so the old
// one is kept until Reset. Otherwise raft would refuse to start on this log after a crash in between.
func (l *Log) BeginInstall(hard *pb.HardState, pos Position) error {
	if !raft.IsEmptyHardState(hard) {
		stored, _, _ := l.InitialState()
		hard = &pb.HardState{Term: new(hard.GetTerm()), Vote: new(hard.GetVote()), Commit: new(stored.GetCommit())}
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	var err error
	if !raft.IsEmptyHardState(hard) {
		err = b.Set(logKey(keyHardState), encodeHardState(hard), nil)
	}
	err = errors.Join(err, b.Set(logKey(keyInstall), encodePosition(pos), nil), l.store.commit(b))
	if err != nil {
		return fmt.Errorf("note snapshot installation: %w", err)
	}
	if err := l.acked.advance(Position{}, hard); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !raft.IsEmptyHardState(hard) {
		l.hard = hard
	}
	return nil
}

// Reset removes all entries and lets the log continue after pos, which the state machine now holds. It
// completes an installation that BeginInstall started.
func (l *Log) Reset(pos Position) error {
	l.ackMu.Lock()
	defer l.ackMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	hard := &pb.HardState{
		Term:   new(max(l.hard.GetTerm(), pos.Term)),
		Vote:   new(l.hard.GetVote()),
		Commit: new(max(l.hard.GetCommit(), pos.Index)),
	}
	if err := l.acked.retreat(pos); err != nil {
		return err
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	err := errors.Join(
		b.DeleteRange(logKey(keyEntry), logKey(keyEntry+1), nil),
		b.Set(logKey(keyTruncated), encodePosition(pos), nil),
		b.Set(logKey(keyHardState), encodeHardState(hard), nil),
		b.Delete(logKey(keyInstall), nil),
		l.store.commit(b))
	if err != nil {
		return fmt.Errorf("reset log: %w", err)
	}
	if err := l.acked.advance(pos, hard); err != nil {
		return err
	}
	l.hard = hard
	l.truncated = pos
	l.last = pos.Index
	l.tail.evict(math.MaxUint64, 0)
	l.size.reset(pos.Index)
	return l.kept.release(math.MaxUint64, 0)
}

// Recover makes the log and the state machine agree after startup. applied is the position of the state machine,
// stateDir its directory, for errors. The state machine may be ahead of the log only if a snapshot was being installed,
// or if a power failure has cut off the end of a log whose syncs were deferred. Otherwise entries are missing that this
// node may have acknowledged, and Recover fails.
func (l *Log) Recover(applied Position, stateDir string) error {
	if err := l.reconcile(applied); err != nil { // either of them may be damaged
		return fmt.Errorf("log in %s, state in %s: %w", l.unsynced.dir, stateDir, err)
	}
	if last := l.lastIndex(); last < l.durable.index { // after an accepted loss
		l.durable.set(last, l.durable.lastWrite)
	}
	l.hard.Commit = new(max(l.hard.GetCommit(), l.durable.index))
	return nil
}

// dropDamaged removes entries whose data is damaged. An applied entry is truncated along with everything before it, and
// an unapplied one along with everything after it.
func (l *Log) dropDamaged(applied uint64) error {
	held, _ := slices.BinarySearch(l.damaged, applied+1)
	if held < len(l.damaged) {
		if err := l.cutAfter(l.damaged[held] - 1); err != nil {
			return err
		}
	}
	if held == 0 {
		return nil
	}
	return l.Truncate(l.damaged[held-1])
}

// cutAfter durably removes the entries after an index, before raft uses the log.
func (l *Log) cutAfter(index uint64) error {
	term, err := l.Term(index)
	if err == nil {
		err = l.acked.retreat(Position{index, term})
	}
	if err != nil {
		return err
	}
	l.last, l.hard.Commit = index, new(min(l.hard.GetCommit(), index))
	l.size.cutEnd(index)
	b := l.store.db.NewBatch()
	defer b.Close()
	return errors.Join(b.DeleteRange(entryKey(index+1), logKey(keyEntry+1), nil),
		b.Set(logKey(keyHardState), encodeHardState(l.hard), nil), b.Delete(logKey(keyCommit), nil), l.store.commit(b))
}

func (l *Log) reconcile(applied Position) error {
	if err := l.dropDamaged(applied.Index); err != nil {
		return err
	}
	var pos Position
	if err := l.store.getNumbers(keyInstall, "position of a snapshot", &pos.Index, &pos.Term); err != nil {
		return err
	}
	if pos.Index != 0 && applied.Index >= pos.Index {
		return l.Reset(applied)
	}
	if pos.Index != 0 { // a crash before the switch: the old state and log are complete
		if err := l.store.db.Delete(logKey(keyInstall), pebble.Sync); err != nil {
			return err
		}
	}
	if applied.Index > l.lastIndex() && (l.acceptLoss || l.Incomplete() != 0) {
		return l.Reset(applied)
	}
	if applied.Index > l.lastIndex() {
		return damage.Errorf("the log ends at index %d, before the applied index %d of the state: "+
			"log entries are missing", l.lastIndex(), applied.Index)
	}
	if applied.Index < l.truncated.Index {
		return damage.Errorf("the log starts after index %d, but the state holds only index %d: "+
			"the state lost what it had made durable", l.truncated.Index, applied.Index)
	}
	term, err := l.Term(applied.Index)
	if err != nil {
		return err
	}
	if term != applied.Term {
		return damage.Errorf("the state applied term %d at index %d, the log has term %d there: "+
			"they are not of the same node", applied.Term, applied.Index, term)
	}
	l.hard.Commit = new(max(l.hard.GetCommit(), applied.Index))
	return nil
}
