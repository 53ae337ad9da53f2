package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/storage/tablefs"
)

// Open opens or creates a log. It drops a torn final write, which was never acknowledged. Any other damage is an error
// that names the file: see ackFile.
func Open(opts Options) (_ *Log, err error) {
	defer engine.Catch(&err)
	if err := opts.FS.MkdirAll(opts.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make log directory: %w", err)
	}
	note, seq, noted, err := readAcked(opts.FS, opts.Dir)
	if err == nil {
		err = opts.checkFiles(note, noted)
	}
	unsynced := unsyncedMarker{opts.FS, opts.Dir, opts.Boot}
	late, lost, lateErr := unsynced.read()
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
	// After a failed sync the kernel may drop the data, and it does not report the error to the next process.
	syncs := &walSyncs{lost: func() { _ = unsynced.write("") }} // the disk has failed already
	walBytes := MemTables * int64(opts.MemTableBytes)
	db, err := openEngine(opts, walFS{FS: tablefs.New(opts.FS), syncs: syncs, kept: kept, walBytes: walBytes})
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", opts.Dir, err)
	}
	l := &Log{
		store:    &store{db: db, syncs: syncs},
		syncs:    syncs,
		kept:     kept,
		unsynced: unsynced,
		tail:     tailCache{limit: opts.TailBytes},
		pieces: pieceWriter{
			db:          db,
			kept:        kept,
			walBytes:    walBytes,
			beforeFirst: opts.BeforePieces,
		},
		compactAt:  l0Tables * int64(opts.MemTableBytes),
		acceptLoss: opts.AcceptLoss,
		conf:       &pb.ConfState{},
	}
	if err = l.loadAll(); err == nil {
		err = l.openAcked(opts, note, seq, noted)
	}
	if err == nil && late && lost {
		err = l.markIncomplete()
	}
	if err == nil && late { // Pebble has made everything durable that it has replayed
		err = unsynced.remove()
	}
	if err == nil {
		err = kept.release(l.truncated.Index, 0)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read log in %s: %w", opts.Dir, engine.Classify(err)), db.Close())
	}
	return l, nil
}

// loadAll reads the notes and the positions of the log. A damaged table can make Pebble panic.
func (l *Log) loadAll() (err error) {
	defer engine.Catch(&err)
	if l.notes, err = loadNotes(l.store); err != nil {
		return err
	}
	return l.load()
}

// checkFiles checks for damage before Pebble opens the directory and removes files.
func (opts *Options) checkFiles(note acknowledgement, noted bool) error {
	exists, err := engine.Exists(opts.FS, opts.Dir)
	switch {
	case err != nil:
		return err
	case !exists && (noted || opts.Expect != ExpectNothing && !opts.AcceptLoss):
		return damage.Errorf("%s: the files of the log are missing or damaged: there is no marker of a manifest",
			opts.Dir)
	case !noted && opts.Expect == ExpectNote && !opts.AcceptLoss:
		return damage.Errorf("%s is missing: it says how much of the log was acknowledged",
			opts.FS.PathJoin(opts.Dir, ackedFile))
	}
	err = checkWALs(opts.FS, opts.Dir, note)
	for found := (*DamageError)(nil); opts.AcceptLoss && errors.As(err, &found); {
		if err := cut(opts.FS, found.Path, found.Offset); err != nil {
			return err
		}
		note.wal = 0 // acknowledged entries are known to be lost
		err = checkWALs(opts.FS, opts.Dir, note)
	}
	return err
}

// l0Tables is the number of level 0 tables that triggers a compaction. All of them overlap, since each has raft's
// hard state. The threshold is high so that most entries are truncated first: with Pebble's default of four, two thirds
// of the log would be written a second time.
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
		MaxManifestFileSize:         int64(opts.MemTableBytes), // the default of 128 MB would fill a small volume
		L0CompactionThreshold:       l0Tables,
		L0StopWritesThreshold:       4 * l0Tables,
		Logger:                      opts.Logger,
		EventListener: &pebble.EventListener{
			WriteStallBegin: func(pebble.WriteStallBeginInfo) { stall(true) },
			WriteStallEnd:   func() { stall(false) },
			BackgroundError: func(err error) { failed(fmt.Errorf("log: %w", engine.Classify(err))) },
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				failed(fmt.Errorf("log: %w", engine.Corruption(info)))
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
	var term, vote, commit, notedCommit uint64
	err := errors.Join(l.store.getNumbers(keyHardState, "hard state", &term, &vote, &commit),
		l.store.getNumbers(keyCommit, "commit index", &notedCommit),
		l.durable.load(l.store),
		l.store.getNumbers(keyLost, "term of a loss", &l.lostUntil),
		l.store.getNumbers(keyTruncated, "position of the truncation", &l.truncated.Index, &l.truncated.Term))
	if err != nil {
		return err
	}
	l.last = l.truncated.Index
	it, err := l.store.db.NewIter(&pebble.IterOptions{
		LowerBound: entryKey(l.last + 1),
		UpperBound: logKey(keyEntry + 1),
	})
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
	l.hard = &pb.HardState{Term: &term, Vote: &vote, Commit: new(max(commit, min(notedCommit, l.last)))}
	return l.check()
}

// check reads all entries and counts their size. None may be missing between the first and the last, and terms
// must not decrease. If a loss is accepted, entries whose data are damaged are left to Recover.
func (l *Log) check() error {
	it, err := l.store.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(0), UpperBound: logKey(keyEntry + 1)})
	if err != nil {
		return err
	}
	at := l.truncated
	l.size.reset(at.Index)
	pieces := newPieceReader(l.kept)
	defer pieces.close()
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var e *pb.Entry
		var from walPosition
		e, from, err = readEntry(it, pieces)
		if l.acceptLoss && errors.As(err, new(*DamageError)) {
			l.damaged = append(l.damaged, e.GetIndex())
			err = nil
			pieces.reset() // it may have searched beyond the next entries
		}
		if err != nil {
			continue
		}
		if from != (walPosition{}) {
			l.kept.found(from, e.GetIndex())
		}
		switch {
		case e.GetIndex() != at.Index+1:
			err = damage.Errorf("log entry %d is missing", at.Index+1)
		case e.GetTerm() < at.Term:
			err = damage.Errorf("log entry %d has term %d, the one before it %d", e.GetIndex(), e.GetTerm(), at.Term)
		}
		at = Position{e.GetIndex(), e.GetTerm()}
		l.size.add(at.Index, EntrySize(e))
		l.track(e)
	}
	return errors.Join(err, it.Error(), it.Close())
}

// openAcked verifies that the log has everything that was acknowledged, and opens the file ACKED for further records.
func (l *Log) openAcked(opts Options, note acknowledgement, seq uint64, noted bool) error {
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
	l.shortened = opts.AcceptLoss && (!noted || note.lost(now) != nil || len(l.damaged) > 0)
	if !noted || opts.AcceptLoss {
		seq = 1
		if err := createAcked(opts.FS, opts.Dir, now); err != nil {
			return err
		}
	}
	l.acked, err = openAcked(opts.FS, opts.Dir, now, seq, l.syncs.get)
	return err
}

// lost returns an error if a log that ends at now lacks something acknowledged.
func (a acknowledgement) lost(now acknowledgement) error {
	if now.last.Before(a.last) {
		return damage.Errorf(
			"the log ends at index %d of term %d, but index %d of term %d was acknowledged: log entries are missing",
			now.last.Index, now.last.Term, a.last.Index, a.last.Term)
	}
	if now.term < a.term || now.term == a.term && a.vote != 0 && now.vote != a.vote {
		return damage.Errorf(
			"the log is at term %d with a vote for %d, but term %d with a vote for %d was acknowledged",
			now.term, now.vote, a.term, a.vote)
	}
	return nil
}
