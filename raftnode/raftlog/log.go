package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
)

// Keys in Pebble: group id, kind, and for some kinds a number of 8 bytes, big-endian.
const (
	keyHardState = 'h'
	keyTruncated = 't' // index and term of the entry before the first one
	keyInstall   = 'i' // index and term of a snapshot that is being installed
	keyCorrupt   = 'c' // why the state is corrupt
	keyRemoved   = 'r' // this node was removed from the group
	keyCommit    = 'm' // an index that is known to be committed
	keyPeer      = 'p' // node id -> its incarnation at the first contact
	keyStarts    = 's' // how often a node has started on this log
	keyCopy      = 'd' // why this directory counts as a copy
	keyLost      = 'l' // see Log.Incomplete
	keyPromise   = 'v' // see SetPromise; releases up to 0.9.0 ignore it
	keyDurable   = 'u' // see durableIndex; likewise
	keyEvidence  = 'e' // a history.Evidence
	keyConflict  = 'f' // why this log contradicts that of a leader
	keyEntry     = 'z' // index -> term, type, data
)

// logGroup is the ID of the only group so far. It begins every key, so that several groups could share one engine and
// one sync.
const logGroup = 1

// Position identifies a log entry by its index and term.
type Position struct {
	Index, Term uint64
}

// InitialPosition is the position at which the log of every new cluster begins. It is not 0, which stands for
// a node without a state.
var InitialPosition = Position{Index: 1, Term: 1}

// Log is a Raft group's durable log. It implements raft.Storage on a dedicated Pebble database, and caches the newest
// entries for followers and the applier. The appender writes to it while the Raft loop reads concurrently.
type Log struct {
	store    *store
	syncs    *walSyncs
	acked    *ackFile
	kept     *keptWALs
	pieces   pieceWriter
	notes    *notes
	unsynced unsyncedMarker
	durable  durableIndex

	compactAt int64 // Compact always frees truncated entries that take this many bytes on disk
	snapshot  func() (*pb.Snapshot, error)
	conf      *pb.ConfState

	acceptLoss bool
	shortened  bool     // see AcceptedLoss
	damaged    []uint64 // indexes of entries that have lost their data, if acceptLoss is set: see Recover

	ackMu await.Mutex // orders writes that move the durable end of the log with their records in acked

	mu        await.Mutex
	hard      *pb.HardState
	truncated Position // the entry before the first one
	last      uint64   // truncated.Index if the log is empty
	tail      tailCache
	size      logSize
	changes   []uint64 // see Changes; it may include indexes that were removed from either end of the log
	events    []uint64 // see Events; likewise
	lostUntil uint64   // see Incomplete
}

var _ raft.Storage = (*Log)(nil)

// Options configures a Log.
type Options struct {
	FS  vfs.FS
	Dir string
	// TailBytes limits the entries kept in memory, in bytes of data.
	TailBytes int64
	// MemTableBytes is the size of a memtable. There are at most MemTables of them, and a write-ahead log is as large
	// as all of them combined.
	MemTableBytes uint64
	Logger        pebble.Logger
	// Expect indicates what must exist already.
	Expect Expect
	// AcceptLoss lets Open accept a log that has lost acknowledged entries.
	AcceptLoss bool
	// Boot is the boot ID of the machine, or "" if there is none. See SyncLate.
	Boot string
	// Failed is called when Pebble meets damage or an error in the background. It may be nil.
	Failed func(error)
	// Stall is called when Pebble begins to block writers, and when it stops. It may be nil.
	Stall func(begins bool)
	// BeforePieces is called by Append before it first writes pieces: see AllowPieces. It must keep older builds from
	// opening the directory, because they would remove the files with the pieces even if they then refused to start. It
	// may be nil.
	BeforePieces func() error
}

// Expect indicates what the log's directory must hold already.
type Expect int

// The values of Expect.
const (
	ExpectNothing Expect = iota // if there is no log, a new one is created
	ExpectLog                   // a log, with or without the file ACKED
	ExpectNote                  // a log with the file ACKED
)

// Empty reports whether the log was never bootstrapped.
func (l *Log) Empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last == 0 && raft.IsEmptyHardState(l.hard)
}

// Bootstrap writes the initial log of every node of a new cluster.
func (l *Log) Bootstrap() error { return l.Reset(InitialPosition) }

// BootstrapEmpty writes the initial log of a node that joins a cluster. This log is shorter than any other, so
// that the node gets a snapshot first.
func (l *Log) BootstrapEmpty() error {
	return l.Append(&pb.HardState{Term: new(InitialPosition.Term), Vote: new(uint64(0)), Commit: new(uint64(0))}, nil,
		true)
}

// Attach supplies the parts of raft.Storage that the log does not store: the configuration and the latest snapshot.
func (l *Log) Attach(conf *pb.ConfState, snapshot func() (*pb.Snapshot, error)) {
	l.conf = conf
	l.snapshot = snapshot
}

// Clear durably replaces an entry by an empty one of the same term. It must be called before raft uses the log.
func (l *Log) Clear(index uint64) error {
	term, err := l.Term(index)
	if err != nil {
		return err
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	err = errors.Join(b.DeleteRange(entryKey(index), entryKey(index+1), nil),
		addEntry(b, &pb.Entry{Term: &term, Index: &index, Type: pb.EntryNormal.Enum()}, walPosition{}),
		l.store.commit(b))
	if err != nil {
		return fmt.Errorf("clear log entry %d: %w", index, err)
	}
	return l.acked.advance(Position{}, nil)
}

// AllowPieces lets the data of entries stay in the write-ahead log: see pieces.go. The first release can't read them
// there.
func (l *Log) AllowPieces() { l.pieces.allowed.Store(true) }

// Append writes entries, and the hard state unless it is empty. Existing entries from the first new index on are
// replaced. If sync is false and syncs are deferred, the write may not be durable until the next Sync.
func (l *Log) Append(hard *pb.HardState, entries []*pb.Entry, sync bool) error {
	last, size := l.lastIndex(), int64(0)
	for _, e := range entries {
		size += EntrySize(e)
	}
	replaces := len(entries) > 0 && entries[0].GetIndex() <= last // a new leader replaces uncommitted entries
	b := l.store.db.NewBatch(pebble.WithMaxRetainedSizeBytes(batchBytes))
	defer b.Close()
	places, err := l.pieces.write(b, entries)
	if err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	if replaces {
		if err := b.DeleteRange(entryKey(entries[0].GetIndex()), entryKey(last+1), nil); err != nil {
			return err
		}
	}
	for i, e := range entries {
		if err := addEntry(b, e, places[i]); err != nil {
			return err
		}
	}
	if !raft.IsEmptyHardState(hard) {
		if err := b.Set(logKey(keyHardState), encodeHardState(hard), nil); err != nil {
			return err
		}
	}
	if err := l.durable.addTo(b); err != nil {
		return err
	}
	if err := failpoint.LogAppendBefore.Err(); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	end := Position{}
	if n := len(entries); n > 0 {
		end = Position{entries[n-1].GetIndex(), entries[n-1].GetTerm()}
	}
	sync = sync || replaces || !l.syncs.late.Load()
	if sync {
		l.ackMu.Lock()
		defer l.ackMu.Unlock()
	}
	if err := l.write(b, end, hard, sync); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !raft.IsEmptyHardState(hard) {
		l.hard = hard
	}
	if n := len(entries); n > 0 {
		if first := entries[0].GetIndex(); first <= l.last { // a new leader replaces uncommitted entries
			l.size.cutEnd(first - 1)
		}
		l.size.add(entries[n-1].GetIndex(), size)
		l.track(entries...)
		l.tail.append(entries)
		l.last = end.Index
	}
	return nil
}

// track records which of the appended entries change the membership or have a history.Event. The caller holds mu.
func (l *Log) track(entries ...*pb.Entry) {
	removed := func(i uint64) bool { return i <= l.truncated.Index || i >= entries[0].GetIndex() }
	l.changes = slices.DeleteFunc(l.changes, removed)
	l.events = slices.DeleteFunc(l.events, removed)
	for _, e := range entries {
		if e.GetType() == pb.EntryConfChange {
			l.changes = append(l.changes, e.GetIndex())
		} else if isEvent(e) {
			l.events = append(l.events, e.GetIndex())
		}
	}
}

// Changes returns the indexes of the membership changes after the given index, in ascending order.
func (l *Log) Changes(after uint64) []uint64 { return l.tracked(&l.changes, after) }

func (l *Log) tracked(indexes *[]uint64, after uint64) []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(*indexes), func(i uint64) bool {
		return i <= max(after, l.truncated.Index) || i > l.last
	})
}

// write commits a batch. end is the new end of the log, or zero if the end does not move. If sync is set, the caller
// holds ackMu.
func (l *Log) write(b *pebble.Batch, end Position, hard *pb.HardState, sync bool) error {
	if !sync {
		if err := failpoint.LogAppendAfter.After(b.Commit(pebble.Sync)); err != nil { // see walSyncs
			return fmt.Errorf("append to log: %w", err)
		}
		return nil
	}
	if err := l.acked.retreat(end); err != nil {
		return err
	}
	if err := failpoint.LogAppendAfter.After(l.store.commit(b)); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	return l.acked.advance(end, hard)
}

// Applied reports that the entries up to an index are applied on this node, so that an oversized one can leave the
// cache.
func (l *Log) Applied(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail.evict(index+1, l.tail.limit)
}

// Release drops the entries before an index from the cache, since nobody is expected to read them again.
func (l *Log) Release(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail.evict(index, 0)
}

// Truncate removes the entries up to and including index. A crash may undo the truncation, which is harmless as long as
// the data of the entries still exist. The truncation is therefore synced only before files with such data are
// released.
func (l *Log) Truncate(index uint64) error {
	freed, err := l.commitTruncation(index)
	if err != nil || freed == 0 {
		return err
	}
	if err := l.kept.release(index, min(max(freed, spareWALs), spareWALsMax)); err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	return nil
}

// commitTruncation removes the entries, and returns how many files may be released. It first waits for a running
// append. Pebble blocks other writers while it syncs a large batch, and waiting for that under mu would block readers.
func (l *Log) commitTruncation(index uint64) (freed int, err error) {
	l.ackMu.Lock()
	defer l.ackMu.Unlock()
	if err := l.removeFront(index); err != nil {
		return 0, err
	}
	freed = l.kept.frees(index)
	if freed == 0 {
		return 0, nil
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	// Pebble does not sync for an empty batch.
	if err := errors.Join(b.LogData(nil, nil), l.store.commit(b)); err != nil {
		return 0, fmt.Errorf("truncate log: %w", err)
	}
	return freed, nil
}

func (l *Log) removeFront(index uint64) error {
	term, err := l.Term(index)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.truncated.Index {
		return nil
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	if err := failpoint.LogTruncateBefore.Err(); err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	err = errors.Join(b.DeleteRange(entryKey(0), entryKey(index+1), nil),
		b.Set(logKey(keyTruncated), encodePosition(Position{index, term}), nil),
		b.Commit(pebble.NoSync))
	if err = failpoint.LogTruncateAfter.After(err); err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	l.tail.evict(index+1, 0)
	l.truncated = Position{index, term}
	if index >= l.last {
		l.size.reset(index)
	} else {
		l.size.cutFront(index)
	}
	return nil
}

// DropSpares removes write-ahead logs that wait to be recycled: all of them, or those that only a very busy log needs.
func (l *Log) DropSpares(all bool) error {
	if all {
		return l.kept.release(0, 0)
	}
	return l.kept.release(0, spareWALs)
}

// Compact frees the disk space of truncated entries if they take more than threshold bytes, or more than a busy log
// accumulates between Pebble's own compactions. Pebble does not compact tables that hardly overlap, as most tables of a
// log do.
func (l *Log) Compact(ctx context.Context, threshold int64) error {
	if threshold < spareWALsMax*l.pieces.walBytes {
		if err := l.DropSpares(true); err != nil {
			return fmt.Errorf("compact log: %w", err)
		}
	}
	tables := l.store.db.Metrics().Total().TablesSize
	if tables-l.Bytes() < min(threshold, l.compactAt) {
		return nil
	}
	if err := l.store.db.Compact(ctx, logKey(0), logKey(math.MaxUint8), false); err != nil {
		return fmt.Errorf("compact log: %w", err)
	}
	return nil
}

// Bytes returns the size of all entries as EntrySize counts it, to within sizeStep.
func (l *Log) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size.bytes()
}

// BytesAfter is Bytes for the entries after an index.
func (l *Log) BytesAfter(index uint64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size.after(index)
}

// KeptBytes returns the size of the log's files that Pebble's metrics leave out.
func (l *Log) KeptBytes() int64 { return l.kept.bytes() }

// Engine returns Pebble's metrics, or nil after Close.
func (l *Log) Engine() *pebble.Metrics { return l.store.metrics() }

// Close closes the log. Afterwards only AdmitPeer and MarkRemoved may be called; they fail.
func (l *Log) Close() error {
	l.notes.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.store.close()
	if err == nil && l.SyncsLate() {
		err = l.unsynced.remove()
	}
	return errors.Join(err, l.acked.advance(Position{}, nil), l.acked.close())
}

func (l *Log) lastIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// decodeNumbers decodes big-endian numbers from the front of b. It returns false if b is too short.
func decodeNumbers(b []byte, into ...*uint64) bool {
	if len(b) < 8*len(into) {
		return false
	}
	for i, n := range into {
		*n = binary.BigEndian.Uint64(b[8*i:])
	}
	return true
}
