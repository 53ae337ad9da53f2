package scheduling

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// minDiskWait is the shortest read or sync that counts as waiting. The kernel answers from memory in less, and shorter waits
	// are not worth another processor.
	minDiskWait = 200 * time.Microsecond
	// minSmallSyncWait is that for a sync of less than smallSync bytes. With another processor for it, its thread has to wait
	// for a core when the disk is done, which makes a fast sync look slow for good.
	minSmallSyncWait, smallSync = time.Millisecond, 64 << 10
)

var (
	countsDiskWaits atomic.Bool  // set by Start
	diskWaits       atomic.Int64 // nanoseconds that all goroutines together have waited
)

// CountDiskWaits returns fs with files whose reads and syncs count as waits for the disk. Writes do not: they
// end in the kernel's memory. Files that are opened before Start are left as they are.
func CountDiskWaits(fs vfs.FS) vfs.FS { return countingFS{fs} }

type countingFS struct{ vfs.FS }

func countWaits(f vfs.File, err error) (vfs.File, error) {
	if err != nil || !countsDiskWaits.Load() {
		return f, err
	}
	return &countingFile{File: f}, nil
}

// Unwrap is part of vfs.FS.
func (fs countingFS) Unwrap() vfs.FS { return fs.FS }

func (fs countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return countWaits(fs.FS.Create(name, category))
}

func (fs countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return countWaits(fs.FS.Open(name, options...))
}

func (fs countingFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return countWaits(fs.FS.OpenReadWrite(name, category, options...))
}

func (fs countingFS) OpenDir(name string) (vfs.File, error) { return countWaits(fs.FS.OpenDir(name)) }

func (fs countingFS) ReuseForWrite(from, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return countWaits(fs.FS.ReuseForWrite(from, name, category))
}

type countingFile struct {
	vfs.File
	unsynced atomic.Int64 // bytes
}

func (f *countingFile) Write(p []byte) (int, error) {
	f.unsynced.Add(int64(len(p)))
	return f.File.Write(p)
}

// minSyncWait returns from when on the sync that begins now counts as waiting.
func (f *countingFile) minSyncWait() time.Duration {
	if f.unsynced.Swap(0) < smallSync {
		return minSmallSyncWait
	}
	return minDiskWait
}

func addDiskWait(start time.Time, least time.Duration) {
	if waited := time.Since(start); waited >= least {
		diskWaits.Add(int64(waited))
	}
}

func (f *countingFile) Read(p []byte) (int, error) {
	defer addDiskWait(time.Now(), minDiskWait)
	return f.File.Read(p)
}

func (f *countingFile) ReadAt(p []byte, at int64) (int, error) {
	defer addDiskWait(time.Now(), minDiskWait)
	return f.File.ReadAt(p, at)
}

func (f *countingFile) Sync() error {
	defer addDiskWait(time.Now(), f.minSyncWait())
	return f.File.Sync()
}

func (f *countingFile) SyncData() error {
	defer addDiskWait(time.Now(), f.minSyncWait())
	return f.File.SyncData()
}

func (f *countingFile) SyncTo(length int64) (fullSync bool, err error) {
	defer addDiskWait(time.Now(), f.minSyncWait())
	return f.File.SyncTo(length)
}
