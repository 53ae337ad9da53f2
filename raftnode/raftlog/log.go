package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/failpoint"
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
	keyEntry     = 'z' // index -> term, type, data
)

// logGroup is the id of the only group so far. It begins every key, so that several groups could share one
// engine and one sync.
const logGroup = 1

// Position is a place in the log.
type Position struct {
	Index, Term uint64
}

// InitialPosition is the position at which the log of every new cluster begins. It is not 0, which stands for
// a node without a state.
var InitialPosition = Position{Index: 1, Term: 1}

// Log is the durable log of one Raft group: raft.Storage on a Pebble engine of its own. The newest entries
// are also in memory, for followers and the applier. The appender writes the log while the loop reads it.
type Log struct {
	db       *pebble.DB
	dir      string
	tailMax  int64
	deadMax  int64 // bytes of truncated entries on the disk from which on Compact frees them
	walMax   int64 // bytes from which on a write-ahead log is full
	snapshot func() (*pb.Snapshot, error)
	kept     *keptWALs
	acked    *acked
	syncs    *walSyncs
	fs       vfs.FS
	boot     string

	allowPieces  atomic.Bool  // see AllowPieces
	beforePieces func() error // nil once it was called

	acceptLoss bool
	damaged    []uint64 // entries without their data, if that loss is accepted: see Recover
	conf       *pb.ConfState

	noting sync.Mutex // held while the end of the log is noted as durable, and while it may retreat

	metering sync.Mutex // held while the engine's metrics are read, and while it is closed
	gone     bool

	mu        sync.Mutex
	hard      *pb.HardState
	truncated Position // the entry before the first one
	last      uint64   // truncated.Index if the log is empty
	tail      []*pb.Entry
	tailBytes int64
	size      logSize
	peers     map[uint64]uint64
	corrupt   string
	copied    string
	lostUntil uint64 // see Incomplete
	removed   bool
	closed    bool
}

var _ raft.Storage = (*Log)(nil)

// Options configures a Log.
type Options struct {
	FS  vfs.FS
	Dir string
	// TailBytes limits the entries kept in memory, in bytes of data.
	TailBytes int64
	// MemTableBytes is the size of a memtable. There are at most MemTables of them, and a write-ahead log
	// takes as much as all of them.
	MemTableBytes uint64
	Logger        pebble.Logger
	// Expect says what must exist already.
	Expect Expect
	// AcceptLoss lets Open accept a log that has lost acknowledged entries.
	AcceptLoss bool
	// Boot identifies the time since the machine has started. "" means that nothing does. See SyncLate.
	Boot string
	// Failed is called when Pebble meets damage or an error in the background. It may be nil.
	Failed func(error)
	// Stall is called when Pebble begins to block writers, and when it stops. It may be nil.
	Stall func(begins bool)
	// BeforePieces is called by Append before it may write pieces for the first time: see AllowPieces. It has to keep builds
	// away that know none. They would remove the files with the data, even if they then refuse to start. It may be nil.
	BeforePieces func() error
}

// Expect says what the log's directory must hold already.
type Expect int

// The values of Expect.
const (
	ExpectNothing Expect = iota // if there is no log, a new one is created
	ExpectLog                   // a log, even one from before acknowledgements were noted
	ExpectNote                  // a log with a note of the acknowledged position
)

// Empty says whether the log was never bootstrapped.
func (l *Log) Empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last == 0 && raft.IsEmptyHardState(l.hard)
}

// Bootstrap writes the initial log of every node of a new cluster.
func (l *Log) Bootstrap() error { return l.Reset(InitialPosition) }

// BootstrapEmpty writes the initial log of a node that joins a cluster. It ends before every other log, so
// that the node gets a snapshot first.
func (l *Log) BootstrapEmpty() error {
	return l.Append(&pb.HardState{Term: new(InitialPosition.Term), Vote: new(uint64(0)), Commit: new(uint64(0))}, nil, true)
}

// Attach provides what raft.Storage has to answer besides entries: the members and the newest snapshot.
func (l *Log) Attach(conf *pb.ConfState, snapshot func() (*pb.Snapshot, error)) {
	l.conf, l.snapshot = conf, snapshot
}

// Clear durably replaces an entry by an empty one of the same term. It is for a log that nobody reads yet.
func (l *Log) Clear(index uint64) error {
	term, err := l.Term(index)
	if err != nil {
		return err
	}
	b := l.db.NewBatch()
	defer b.Close()
	err = errors.Join(b.DeleteRange(entryKey(index), entryKey(index+1), nil),
		addEntry(b, &pb.Entry{Term: &term, Index: &index, Type: pb.EntryNormal.Enum()}, walPlace{}),
		l.commit(b))
	if err != nil {
		return fmt.Errorf("clear log entry %d: %w", index, err)
	}
	return l.acknowledge(Position{}, nil)
}

// AllowPieces lets the data of entries stay in the write-ahead log: see pieces.go. The first release can't read them there.
func (l *Log) AllowPieces() { l.allowPieces.Store(true) }

// Append writes entries, and the hard state unless it is empty. The entries replace those with the same and
// with higher indexes. Without sync, a log that is synced late is durable only after the next Sync.
func (l *Log) Append(hard *pb.HardState, entries []*pb.Entry, sync bool) error {
	last, size := l.lastIndex(), int64(0)
	for _, e := range entries {
		size += EntrySize(e)
	}
	replaces := len(entries) > 0 && entries[0].GetIndex() <= last // a new leader replaces uncommitted entries
	b := l.db.NewBatch(pebble.WithMaxRetainedSizeBytes(batchBytes))
	defer b.Close()
	places, err := l.addPieces(b, entries)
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
	if err := failpoint.LogAppendBefore.Err(); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	end := Position{}
	if n := len(entries); n > 0 {
		end = Position{entries[n-1].GetIndex(), entries[n-1].GetTerm()}
	}
	if sync = sync || replaces || !l.syncs.late.Load(); sync {
		l.noting.Lock()
		defer l.noting.Unlock()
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
	}
	l.extendTail(entries)
	return nil
}

// write writes a batch after which the log ends at end, or where it did if that is zero. With sync, the caller holds noting.
func (l *Log) write(b *pebble.Batch, end Position, hard *pb.HardState, sync bool) error {
	if !sync {
		if err := failpoint.LogAppendAfter.After(b.Commit(pebble.Sync)); err != nil { // see walSyncs
			return fmt.Errorf("append to log: %w", err)
		}
		return nil
	}
	if err := l.retreat(end); err != nil {
		return err
	}
	if err := failpoint.LogAppendAfter.After(l.commit(b)); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	return l.acknowledge(end, hard)
}

// extendTail adds written entries to those in memory.
func (l *Log) extendTail(entries []*pb.Entry) {
	if len(entries) == 0 {
		return
	}
	first := entries[0].GetIndex()
	if n := len(l.tail); n > 0 {
		if start := l.tail[0].GetIndex(); first <= start {
			l.tail, l.tailBytes = nil, 0
		} else if first <= l.last { // a new leader replaces uncommitted entries
			for _, e := range l.tail[first-start:] {
				l.tailBytes -= EntrySize(e)
			}
			l.tail = l.tail[: first-start : first-start]
		}
	}
	l.tail = append(l.tail, entries...)
	l.last = entries[len(entries)-1].GetIndex()
	for _, e := range entries {
		l.tailBytes += EntrySize(e)
	}
	l.boundTail(len(l.tail) - 1)
}

// boundTail removes entries from memory until the others keep to the limit, but at most so many.
func (l *Log) boundTail(most int) {
	drop := 0
	for l.tailBytes > l.tailMax && drop < most {
		l.tailBytes -= EntrySize(l.tail[drop])
		drop++
	}
	l.dropTail(drop)
}

// Applied says that the entries up to an index are applied here. A long one then leaves the memory.
func (l *Log) Applied(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tailBytes > l.tailMax && len(l.tail) > 0 && l.tail[0].GetIndex() <= index {
		l.boundTail(min(int(index-l.tail[0].GetIndex())+1, len(l.tail)))
	}
}

// Release removes the entries before an index from memory, since nobody is expected to read them again.
func (l *Log) Release(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cutTail(index)
}

func (l *Log) cutTail(index uint64) {
	drop := 0
	for ; drop < len(l.tail) && l.tail[drop].GetIndex() < index; drop++ {
		l.tailBytes -= EntrySize(l.tail[drop])
	}
	l.dropTail(drop)
}

// dropTail removes the first n entries from memory. It also replaces the array once most of it is unused, so
// that removed entries can be collected.
func (l *Log) dropTail(n int) {
	clear(l.tail[:n])
	l.tail = l.tail[n:]
	if cap(l.tail) > 2*len(l.tail)+1024 {
		l.tail = append(make([]*pb.Entry, 0, len(l.tail)+256), l.tail...)
	}
}

// Truncate removes the entries up to and including index. After a crash the log may be longer than needed, which does no
// harm as long as their data are there. So the write is synced only before files are let go.
func (l *Log) Truncate(index uint64) error {
	if err := l.removeFront(index); err != nil {
		return err
	}
	freed := l.kept.frees(index)
	if freed == 0 {
		return nil
	}
	b := l.db.NewBatch()
	defer b.Close()
	err := errors.Join(b.LogData(nil, nil), l.commit(b)) // Pebble does not sync for an empty batch
	if err == nil {
		err = l.kept.release(index, min(max(freed, spareWALs), spareWALsMax))
	}
	if err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	return nil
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
	b := l.db.NewBatch()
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
	l.cutTail(index + 1)
	l.truncated = Position{index, term}
	if index >= l.last {
		l.size.reset(index)
	} else {
		l.size.cutFront(index)
	}
	return nil
}

// DropSpares removes the files that wait to be overwritten: all, or those that only a very busy log needs.
func (l *Log) DropSpares(all bool) error {
	if all {
		return l.kept.release(0, 0)
	}
	return l.kept.release(0, spareWALs)
}

// Compact frees the disk space of truncated entries if that is more than most bytes, and in any case if it is as much as
// a busy log may have. Pebble leaves tables alone that hardly overlap others, as most tables of a log do.
func (l *Log) Compact(ctx context.Context, most int64) error {
	if most < spareWALsMax*l.walMax {
		if err := l.DropSpares(true); err != nil {
			return fmt.Errorf("compact log: %w", err)
		}
	}
	tables := l.db.Metrics().Total().TablesSize
	if tables-l.Bytes() < min(most, l.deadMax) {
		return nil
	}
	if err := l.db.Compact(ctx, logKey(0), logKey(math.MaxUint8), false); err != nil {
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

// KeptBytes returns the size of the log's files that Pebble's metrics leave out.
func (l *Log) KeptBytes() int64 { return l.kept.bytes() }

// Engine returns Pebble's metrics, or nil after Close.
func (l *Log) Engine() *pebble.Metrics {
	l.metering.Lock()
	defer l.metering.Unlock()
	if l.gone {
		return nil
	}
	return l.db.Metrics()
}

// Close closes the log. Afterwards only AdmitPeer and MarkRemoved may be called; they fail.
func (l *Log) Close() error {
	l.metering.Lock()
	defer l.metering.Unlock()
	l.gone = true
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	err := l.db.Close()
	if err == nil && l.syncs.late.Load() {
		err = l.removeBoot()
	}
	return errors.Join(err, l.acknowledge(Position{}, nil), l.acked.close())
}

func (l *Log) lastIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

func (l *Log) get(key []byte) ([]byte, error) {
	v, closer, err := l.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, v...), closer.Close()
}

func (l *Log) position(kind byte) (Position, error) {
	v, err := l.get(logKey(kind))
	if err != nil || v == nil {
		return Position{}, err
	}
	var pos Position
	if !decodeNumbers(v, &pos.Index, &pos.Term) {
		return pos, fmt.Errorf("malformed position %q", kind)
	}
	return pos, nil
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
