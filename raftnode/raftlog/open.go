package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/engine"
	"redoubt/internal/tablefs"
)

// Open opens or creates a log. If files are damaged it fails and names the file, so that no acknowledged
// entry is lost silently: see acked. Only an incomplete last write, which was never acknowledged, is dropped.
func Open(opts Options) (*Log, error) {
	if err := opts.FS.MkdirAll(opts.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make log directory: %w", err)
	}
	note, seq, noted, err := readAcked(opts.FS, opts.Dir)
	if err == nil {
		err = opts.checkFiles(note, noted)
	}
	late, lost, lateErr := opts.lateSyncs()
	if err = errors.Join(err, lateErr); err == nil && lost {
		err = cutEnd(opts.FS, opts.Dir)
	}
	var kept *keptWALs
	if err == nil {
		kept, err = findKeptWALs(opts.FS, opts.Dir)
	}
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	// The operating system may have dropped what it could not write, and forget the error with this process.
	syncs := &walSyncs{lost: func() { _ = noteBoot(opts.FS, opts.Dir, "") }} // the disk has failed already
	db, err := openEngine(opts, walFS{FS: tablefs.New(opts.FS), syncs: syncs, kept: kept})
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", opts.Dir, located(err))
	}
	l := &Log{db: db, fs: opts.FS, dir: opts.Dir, boot: opts.Boot, syncs: syncs, kept: kept, tailMax: opts.TailBytes,
		walMax: MemTables * int64(opts.MemTableBytes), deadMax: l0Tables * int64(opts.MemTableBytes),
		beforePieces: opts.BeforePieces, acceptLoss: opts.AcceptLoss, hard: &pb.HardState{}, conf: &pb.ConfState{}}
	if err = l.load(); err == nil {
		err = l.openNote(opts, note, seq, noted)
	}
	if err == nil && late {
		err = l.resume(lost)
	}
	if err == nil {
		err = kept.release(l.truncated.Index, 0)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read log in %s: %w", opts.Dir, located(err)), db.Close())
	}
	return l, nil
}

// checkFiles looks for damage before Pebble opens the directory and removes files.
func (opts *Options) checkFiles(note acknowledgement, noted bool) error {
	files, err := pebble.Peek(opts.Dir, opts.FS)
	switch {
	case err != nil && strings.Contains(err.Error(), "unknown format"):
		return fmt.Errorf("%s was written by a newer version: %w", opts.Dir, err)
	case err != nil:
		return fmt.Errorf("%s: %w", opts.Dir, err)
	case !files.Exists && (noted || opts.Expect != ExpectNothing && !opts.AcceptLoss):
		return fmt.Errorf("%s: the files of the log are missing or damaged: there is no marker of a manifest", opts.Dir)
	case !noted && opts.Expect == ExpectNote && !opts.AcceptLoss:
		return fmt.Errorf("%s is missing: it says how much of the log was acknowledged", opts.FS.PathJoin(opts.Dir, ackedFile))
	}
	err = checkWALs(opts.FS, opts.Dir, note)
	for damage := (*DamageError)(nil); opts.AcceptLoss && errors.As(err, &damage); {
		if err := cut(opts.FS, damage.Path, damage.Offset); err != nil {
			return err
		}
		note.wal = 0 // acknowledged entries are known to be lost
		err = checkWALs(opts.FS, opts.Dir, note)
	}
	return err
}

// l0Tables is how many tables there are before Pebble merges them. All of them overlap, since each has raft's
// hard state, but most of their entries are truncated by then. With Pebble's default of four, two thirds of
// the log were written a second time.
const l0Tables = 16

// MemTables is the maximum number of memtables. More than one lets writes continue during a flush.
const MemTables = 4

func openEngine(opts Options, fs walFS) (*pebble.DB, error) {
	failed := opts.Failed
	if failed == nil {
		failed = func(error) {}
	}
	stall := opts.Stall
	if stall == nil {
		stall = func(bool) {}
	}
	o := &pebble.Options{
		FS:                          fs,
		FormatMajorVersion:          pebble.FormatWALSyncChunks,
		MemTableSize:                opts.MemTableBytes,
		MemTableStopWritesThreshold: MemTables,
		L0CompactionThreshold:       l0Tables,
		L0StopWritesThreshold:       4 * l0Tables,
		Logger:                      opts.Logger,
		EventListener: &pebble.EventListener{
			WriteStallBegin: func(pebble.WriteStallBeginInfo) { stall(true) },
			WriteStallEnd:   func() { stall(false) },
			BackgroundError: func(err error) { failed(fmt.Errorf("log: %w", located(err))) },
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				failed(fmt.Errorf("log: %s: %w", info.Path, info.Details))
			},
		},
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	return engine.Open(opts.Dir, o)
}

// load reads the state of the log from Pebble.
func (l *Log) load() error {
	if v, err := l.get(logKey(keyHardState)); err != nil {
		return err
	} else if v != nil {
		l.hard = &pb.HardState{Term: new(uint64), Vote: new(uint64), Commit: new(uint64)}
		if !decodeNumbers(v, l.hard.Term, l.hard.Vote, l.hard.Commit) {
			return errors.New("malformed hard state")
		}
	}
	why, err := l.get(logKey(keyCorrupt))
	if err != nil {
		return err
	}
	l.corrupt = string(why)
	copied, err := l.get(logKey(keyCopy))
	if err != nil {
		return err
	}
	l.copied = string(copied)
	if v, err := l.get(logKey(keyLost)); err != nil {
		return err
	} else if v != nil && !decodeNumbers(v, &l.lostUntil) {
		return errors.New("malformed term of a loss")
	}
	removed, err := l.get(logKey(keyRemoved))
	if err != nil {
		return err
	}
	l.removed = removed != nil
	pos, err := l.position(keyTruncated)
	if err != nil {
		return err
	}
	l.truncated, l.last = pos, pos.Index
	it, err := l.db.NewIter(&pebble.IterOptions{
		LowerBound: entryKey(pos.Index + 1), UpperBound: logKey(keyEntry + 1)})
	if err != nil {
		return err
	}
	for ok := it.Last(); ok; ok = it.Prev() {
		if len(it.Key()) == entryKeyLen {
			l.last = binary.BigEndian.Uint64(it.Key()[2:])
			break
		}
	}
	if err := errors.Join(it.Error(), l.removeParts(it), it.Close()); err != nil {
		return err
	}
	if err := l.check(); err != nil {
		return err
	}
	if err := l.loadCommit(); err != nil {
		return err
	}
	return l.loadPeers()
}

func (l *Log) loadCommit() error {
	v, err := l.get(logKey(keyCommit))
	if err != nil || v == nil {
		return err
	}
	var commit uint64
	if !decodeNumbers(v, &commit) {
		return errors.New("malformed commit index")
	}
	if commit = min(commit, l.last); commit > l.hard.GetCommit() {
		l.hard.Commit = new(commit)
	}
	return nil
}

func (l *Log) loadPeers() error {
	l.peers = make(map[uint64]uint64)
	it, err := l.db.NewIter(&pebble.IterOptions{LowerBound: logKey(keyPeer), UpperBound: logKey(keyPeer + 1)})
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		var id, incarnation uint64
		if !decodeNumbers(it.Key()[2:], &id) || !decodeNumbers(it.Value(), &incarnation) {
			err = errors.New("malformed incarnation of a peer")
		}
		l.peers[id] = incarnation
	}
	return errors.Join(err, it.Error(), it.Close())
}

// located adds the path of the damaged file to an error that reports damage.
func located(err error) error {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return fmt.Errorf("%s: %w", info.Path, info.Details)
	}
	return err
}

// check reads all entries and counts their size. None may be missing between the first and the last, and terms
// must not decrease. If a loss is accepted, entries whose data are damaged are left to Recover.
func (l *Log) check() error {
	it, err := l.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(0), UpperBound: logKey(keyEntry + 1)})
	if err != nil {
		return err
	}
	at := l.truncated
	l.size.reset(at.Index)
	pieces := l.newPieceReader()
	defer pieces.close()
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var e *pb.Entry
		var from walPlace
		e, from, err = readEntry(it, pieces)
		if damage := (*DamageError)(nil); l.acceptLoss && errors.As(err, &damage) {
			l.damaged, err = append(l.damaged, e.GetIndex()), nil
			pieces.forget() // it may have searched beyond the next entries
		}
		if err != nil {
			continue
		}
		if from != (walPlace{}) {
			l.kept.found(from, e.GetIndex())
		}
		switch {
		case e.GetIndex() != at.Index+1:
			err = fmt.Errorf("log entry %d is missing", at.Index+1)
		case e.GetTerm() < at.Term:
			err = fmt.Errorf("log entry %d has term %d, the one before it %d", e.GetIndex(), e.GetTerm(), at.Term)
		}
		at = Position{e.GetIndex(), e.GetTerm()}
		l.size.add(at.Index, EntrySize(e))
	}
	return errors.Join(err, it.Error(), it.Close())
}

// openNote compares the log with the note of the acknowledged position, and continues the note.
func (l *Log) openNote(opts Options, note acknowledgement, seq uint64, noted bool) error {
	term, err := l.Term(l.last)
	if err != nil {
		return err
	}
	now := acknowledgement{last: Position{l.last, term}, term: l.hard.GetTerm(), vote: l.hard.GetVote()}
	now.wal, now.walBytes = l.syncs.get()
	if noted {
		if err := note.lost(now); err != nil && !opts.AcceptLoss {
			return fmt.Errorf("%w (the log's end was in %s)", err, l.kept.path(note.wal, walSuffix))
		}
	}
	if !noted || opts.AcceptLoss {
		seq = 1
		if err := createAcked(opts.FS, opts.Dir, now); err != nil {
			return err
		}
	}
	l.acked, err = openAcked(opts.FS, opts.Dir, now, seq)
	return err
}

// lost returns an error if a log that ends at now lacks something acknowledged.
func (a acknowledgement) lost(now acknowledgement) error {
	if now.last.Before(a.last) {
		return fmt.Errorf("the log ends at index %d of term %d, but index %d of term %d was acknowledged: log entries are missing",
			now.last.Index, now.last.Term, a.last.Index, a.last.Term)
	}
	if now.term < a.term || now.term == a.term && a.vote != 0 && now.vote != a.vote {
		return fmt.Errorf("the log is at term %d with a vote for %d, but term %d with a vote for %d was acknowledged",
			now.term, now.vote, a.term, a.vote)
	}
	return nil
}

// retreat prepares a write after which the log ends at end, or where it did if that is zero. If raft replaces the end of
// the log by an older one, the note must be lowered durably before the entries are written.
func (l *Log) retreat(end Position) error {
	if end == (Position{}) || !end.Before(l.acked.last()) {
		return nil
	}
	return l.acked.note(true, func(a *acknowledgement) { a.last = end })
}

// acknowledge notes what the log now has on disk. A zero end, and an empty or nil hard state, mean no change.
func (l *Log) acknowledge(end Position, hard *pb.HardState) error {
	return l.acked.note(false, func(a *acknowledgement) {
		if !end.Before(a.last) {
			a.last = end
		}
		if hard != nil && !raft.IsEmptyHardState(hard) {
			a.term, a.vote = hard.GetTerm(), hard.GetVote()
		}
		a.wal, a.walBytes = l.syncs.get()
	})
}
