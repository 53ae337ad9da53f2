package raftlog

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
)

const (
	// walFillBytes is how far a log file is filled with zeroes at a time. It is small enough not to delay the
	// sync that writes them.
	walFillBytes = 256 << 10
	// walFillBelow is the sync size below which zero-filling is worthwhile. For larger syncs it would double the bytes
	// written for little gain.
	walFillBelow = 16 << 10
)

var walZeroes [walFillBytes]byte

// walFS is the file system for the log's Pebble database. It fills WAL files with zeroes in advance, so that a sync
// only has to write data; syncing a growing file takes an extra disk operation for its size and block map. Pebble
// treats zeroes as the end of a WAL, and recycles old files in the same way. Files that still hold entry data are set
// aside: see keptWALs.
type walFS struct {
	vfs.FS
	syncs    *walSyncs
	kept     *keptWALs
	walBytes int64 // see pieceWriter
}

// walSyncs controls when WALs are synced, and tracks the durable offset of the newest one.
//
// Every append asks Pebble to sync, which forces the bytes out to the operating system. While late is set, the actual
// fdatasync is skipped unless an urgent write is waiting, and is left to Log.Sync. A WAL is always synced when it is
// closed, because Pebble assumes that it is complete before starting the next one.
type walSyncs struct {
	late   atomic.Bool
	ever   atomic.Bool  // see Log.EverLate
	urgent atomic.Int32 // writes that wait for a real sync
	newest atomic.Pointer[walFile]

	syncing await.Mutex // held during a deferred sync and while closing a WAL
	lost    func()      // called when a failed sync may have lost deferred writes

	mu     sync.Mutex
	number uint64
	bytes  int64
	err    error // the first failure of a late sync; afterwards nothing is acknowledged
}

func (s *walSyncs) reached(number uint64, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number > s.number || number == s.number && bytes > s.bytes {
		s.number = number
		s.bytes = bytes
	}
}

func (s *walSyncs) get() (number uint64, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.number, s.bytes
}

// failure records err if it is the first failure of a deferred sync, and returns that first failure.
func (s *walSyncs) failure(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	return s.err
}

// pending reports whether anything was written and not synced.
func (s *walSyncs) pending() bool {
	f := s.newest.Load()
	return f != nil && f.durable.Load() < f.written.Load()
}

// sync makes all earlier writes durable.
func (s *walSyncs) sync() error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	if !s.pending() {
		return s.failure(nil)
	}
	return s.failure(s.newest.Load().sync())
}

func (fs walFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs walFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !strings.HasSuffix(name, walSuffix) {
		return fs.FS.Create(name, category)
	}
	if spare := fs.kept.takeSpare(); spare != "" {
		return fs.overwrite(spare, name, category)
	}
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return fs.begin(name, f, 0), nil
}

// ReuseForWrite implements vfs.FS.
func (fs walFS) ReuseForWrite(from, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	switch kept, err := fs.kept.keep(walNumber(fs.PathBase(from))); {
	case err != nil:
		return nil, err
	case kept:
		return fs.Create(name, category)
	}
	return fs.overwrite(from, name, category)
}

// Remove implements vfs.FS.
func (fs walFS) Remove(name string) error {
	if strings.HasSuffix(name, walSuffix) {
		if kept, err := fs.kept.keep(walNumber(fs.PathBase(name))); kept {
			return err
		}
	}
	return fs.FS.Remove(name)
}

// overwrite recycles a file, unless it was written with a larger limit and would waste disk space forever.
func (fs walFS) overwrite(from, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	info, err := fs.Stat(from)
	if err != nil {
		return nil, err
	}
	if info.Size() > 2*(fs.walBytes+pieceBytes) {
		if err := fs.FS.Remove(from); err != nil {
			return nil, err
		}
		return fs.Create(name, category)
	}
	f, err := fs.FS.ReuseForWrite(from, name, category)
	if err != nil {
		return nil, err
	}
	return fs.begin(name, f, info.Size()), nil
}

func (fs walFS) begin(name string, f vfs.File, filled int64) *walFile {
	w := &walFile{File: f, number: walNumber(fs.PathBase(name)), syncs: fs.syncs, filled: filled}
	fs.syncs.newest.Store(w)
	fs.kept.setNewest(w)
	return w
}

// walNumber returns the number in the name of a write-ahead log, or 0.
func walNumber(name string) uint64 {
	n, err := strconv.ParseUint(strings.TrimSuffix(name, walSuffix), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// walFile is a write-ahead log. One goroutine writes it from start to end.
type walFile struct {
	vfs.File
	number           uint64
	syncs            *walSyncs
	filled           int64        // bytes
	written, durable atomic.Int64 // bytes
	lastSync         atomic.Int64 // bytes that the last sync made durable
}

// Write implements vfs.File.
func (f *walFile) Write(p []byte) (int, error) {
	for f.written.Load()+int64(len(p)) > f.filled && max(f.lastSync.Load(), int64(len(p))) < walFillBelow {
		n, err := f.File.WriteAt(walZeroes[:], f.filled)
		f.filled += int64(n)
		if engine.IsFull(err) {
			break // p may still fit, and may be the truncation that frees space
		}
		if err != nil {
			return 0, err
		}
	}
	n, err := f.File.Write(p)
	f.filled = max(f.filled, f.written.Add(int64(n)))
	return n, err
}

// SyncData implements vfs.File.
func (f *walFile) SyncData() error {
	if f.syncs.late.Load() && f.syncs.urgent.Load() == 0 {
		return f.syncs.failure(nil)
	}
	return f.sync()
}

func (f *walFile) sync() error {
	written := f.written.Load()
	err := failpoint.LogSyncBefore.Err()
	if err == nil {
		err = f.File.SyncData()
	}
	if err == nil {
		f.lastSync.Store(written - f.durable.Swap(written))
		f.syncs.reached(f.number, written)
	} else if f.syncs.late.Load() {
		_ = f.syncs.failure(err) // first, so that nothing is acknowledged meanwhile
		f.syncs.lost()
	}
	return failpoint.LogSyncAfter.After(err)
}

// Preallocate implements vfs.File as a no-op. Pebble requests a memtable's worth of space at once, whereas zero-filling
// allocates it incrementally.
func (f *walFile) Preallocate(int64, int64) error { return nil }

// Close implements vfs.File.
func (f *walFile) Close() error {
	f.syncs.syncing.Lock()
	defer f.syncs.syncing.Unlock()
	err := f.syncs.failure(nil)
	if err == nil && f.durable.Load() < f.written.Load() {
		err = f.sync()
	}
	f.syncs.newest.CompareAndSwap(f, nil)
	return errors.Join(err, f.File.Close())
}
