package raftlog

import (
	"encoding/binary"
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/atomicfile"
)

// A log may be synced late, which means that its syncs are deferred (appendfsync everysec). Append then returns as soon
// as the operating system has the entries. A crash of the process loses nothing, but a power failure may lose
// everything after the last Sync. See docs/internals/design/consensus.md#deferred-syncs.

// unsyncedMarker is a file that exists while the log is synced late, and holds the boot ID of the machine. If Open
// finds the marker of an earlier boot, the end of the log may be missing.
type unsyncedMarker struct {
	fs   vfs.FS
	dir  string
	boot string
}

func (m unsyncedMarker) path() string { return m.fs.PathJoin(m.dir, "UNSYNCED") }

// write durably creates the marker. An empty boot id matches no boot.
func (m unsyncedMarker) write(boot string) error {
	return atomicfile.WriteIn(m.fs, m.path(), []byte(boot), func() error { return nil })
}

// read reports whether the marker exists, and whether a power failure may have cut off the end of the log.
func (m unsyncedMarker) read() (exists, lost bool, err error) {
	boot, err := atomicfile.ReadIn(m.fs, m.path())
	if errors.Is(err, os.ErrNotExist) {
		return false, false, nil
	}
	return err == nil, m.boot == "" || string(boot) != m.boot, err
}

func (m unsyncedMarker) remove() error {
	if err := m.fs.Remove(m.path()); err != nil {
		return err
	}
	return atomicfile.SyncDir(m.fs, m.dir)
}

// SyncLate sets whether Append may leave syncs to Sync. After SyncLate(false) has succeeded, all earlier writes are
// durable.
func (l *Log) SyncLate(late bool) error {
	switch {
	case late == l.syncs.late.Load():
		return nil
	case late:
		if err := l.unsynced.write(l.unsynced.boot); err != nil {
			return err
		}
		l.NoteLate()
		l.syncs.late.Store(true)
		return nil
	}
	l.syncs.urgent.Add(1) // new writes are synced at once, but a failed sync still marks earlier ones as lost
	defer l.syncs.urgent.Add(-1)
	if err := l.Sync(); err != nil {
		return err
	}
	l.syncs.late.Store(false)
	return l.unsynced.remove()
}

// NoteLate records that nodes of the cluster may have synced their logs late at some time. See EverLate.
func (l *Log) NoteLate() { l.syncs.ever.Store(true) }

// EverLate reports whether the cluster may ever have used deferred syncs, in which case a majority may have lost
// entries that this log contains.
func (l *Log) EverLate() bool { return l.syncs.ever.Load() }

// SyncsLate reports whether Append may leave syncs to Sync.
func (l *Log) SyncsLate() bool { return l.syncs.late.Load() }

// Unsynced reports whether any write waits for Sync.
func (l *Log) Unsynced() bool { return l.syncs.pending() }

// Synced returns the index of the last entry whose sync is known to have ended.
func (l *Log) Synced() uint64 { return l.acked.lastIndex.Load() }

// Sync makes all earlier writes durable. It may run concurrently with any method except Close.
func (l *Log) Sync() error {
	l.ackMu.Lock()
	defer l.ackMu.Unlock()
	end := Position{Index: l.lastIndex()}
	var err error
	if end.Term, err = l.Term(end.Index); err != nil {
		return err
	}
	if err := l.syncs.sync(); err != nil {
		return err
	}
	return l.acked.advance(end, nil)
}

// Incomplete returns 0 if the log contains everything that this node has acknowledged. Otherwise a power failure may
// have truncated it, and it becomes complete once it contains an entry from the returned term or later.
//
// A new term is always synced along with everything before it, so the lost entries came from the leader at the time of
// the failure. Any later leader holds those that were committed.
func (l *Log) Incomplete() (until uint64) {
	l.mu.Lock()
	until, last := l.lostUntil, l.last
	l.mu.Unlock()
	if until == 0 {
		return 0
	}
	if term, err := l.Term(last); err != nil || term < until {
		return until
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostUntil = 0
	return 0
}

// AcceptEnd durably declares the log complete, even if a power failure has cut off its end.
func (l *Log) AcceptEnd() error {
	if err := l.store.set(logKey(keyLost), binary.BigEndian.AppendUint64(nil, 0)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostUntil = 0
	l.acceptLoss = true
	return nil
}

// cutEnd truncates the newest WAL after its last valid chunk. A power failure can persist a later block but lose an
// earlier one, which Pebble would report as corruption because the later chunks record syncs that never happened.
func cutEnd(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	newest, path := uint64(0), ""
	for _, name := range names {
		if n := walNumber(name); n > newest {
			newest, path = n, fs.PathJoin(dir, name)
		}
	}
	if newest == 0 {
		return nil
	}
	end, err := checkWAL(fs, path, uint32(newest), 0)
	if err != nil {
		return err
	}
	return cut(fs, path, end)
}

// markIncomplete records that the end of the log may be missing. It also begins a new term, because the leader of the
// current term believes that this node has the lost entries, and would never send them again.
func (l *Log) markIncomplete() error {
	hard, _, _ := l.InitialState() // it never fails
	hard = &pb.HardState{Term: new(hard.GetTerm() + 1), Vote: new(uint64(0)), Commit: new(hard.GetCommit())}
	until := l.Incomplete()
	if until == 0 { // otherwise the log is still incomplete from an earlier failure, and that bound holds
		until = hard.GetTerm()
	}
	b := l.store.db.NewBatch()
	defer b.Close()
	err := errors.Join(b.Set(logKey(keyHardState), encodeHardState(hard), nil),
		b.Set(logKey(keyLost), binary.BigEndian.AppendUint64(nil, until), nil), l.store.commit(b))
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.hard = hard
	l.lostUntil = until
	l.mu.Unlock()
	return l.acked.advance(Position{}, hard)
}
