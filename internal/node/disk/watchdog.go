package disk

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Watchdog is a vfs.FS that detects stalled writes. It covers startup, before the Raft group monitors its own writes.
type Watchdog struct {
	vfs.FS
	stopped  atomic.Bool
	pending  atomic.Int64
	progress atomic.Pointer[time.Time] // when a write last began or ended
}

// Stalled returns how long the pending writes have made no progress, or 0 if there are none.
func (w *Watchdog) Stalled() time.Duration {
	if w.stopped.Load() || w.pending.Load() == 0 {
		return 0
	}
	return time.Since(*w.progress.Load())
}

// Stop ends the measurements, so that later writes do not pay for them.
func (w *Watchdog) Stop() { w.stopped.Store(true) }

func (w *Watchdog) add(writes int64) {
	if !w.stopped.Load() {
		w.progress.Store(new(time.Now()))
		w.pending.Add(writes)
	}
}

func (w *Watchdog) open(open func() (vfs.File, error)) (vfs.File, error) {
	w.add(1)
	defer w.add(-1)
	f, err := open()
	if err != nil || w.stopped.Load() {
		return f, err
	}
	return watchedFile{File: f, watchdog: w}, nil
}

// Unwrap implements vfs.FS.
func (w *Watchdog) Unwrap() vfs.FS { return w.FS }

// Create implements vfs.FS.
func (w *Watchdog) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return w.open(func() (vfs.File, error) { return w.FS.Create(path, category) })
}

// ReuseForWrite implements vfs.FS.
func (w *Watchdog) ReuseForWrite(from, path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return w.open(func() (vfs.File, error) { return w.FS.ReuseForWrite(from, path, category) })
}

// OpenReadWrite implements vfs.FS.
func (w *Watchdog) OpenReadWrite(path string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return w.open(func() (vfs.File, error) { return w.FS.OpenReadWrite(path, c, options...) })
}

// OpenDir implements vfs.FS.
func (w *Watchdog) OpenDir(path string) (vfs.File, error) {
	return w.open(func() (vfs.File, error) { return w.FS.OpenDir(path) })
}

type watchedFile struct {
	vfs.File
	watchdog *Watchdog
}

func (f watchedFile) Write(p []byte) (int, error) {
	f.watchdog.add(1)
	defer f.watchdog.add(-1)
	return f.File.Write(p)
}

func (f watchedFile) Sync() error     { return f.watch(f.File.Sync) }
func (f watchedFile) SyncData() error { return f.watch(f.File.SyncData) }

func (f watchedFile) watch(sync func() error) error {
	f.watchdog.add(1)
	defer f.watchdog.add(-1)
	return sync()
}
