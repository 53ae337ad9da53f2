package scheduling

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// minDiskWait is the shortest read or sync that counts as a disk wait. Reads from the page cache are faster, and
	// shorter waits do not justify another processor.
	minDiskWait = 200 * time.Microsecond
	// minSmallSyncWait is the threshold for a sync of less than smallSync bytes. It is higher to avoid a feedback loop:
	// with an added processor, the syncing thread must wait for a core afterwards, which makes a fast sync look slow.
	minSmallSyncWait, smallSync = time.Millisecond, 64 << 10
)

var (
	added     atomic.Pointer[processors] // set by Start
	diskWaits atomic.Int64               // nanoseconds that all goroutines together have waited since the last sample
)

// CountDiskWaits wraps fs so that the reads and syncs of its files count as disk waits. Writes do not count, because
// they only reach the page cache. Files that are opened before Start are not wrapped.
func CountDiskWaits(fs vfs.FS) vfs.FS { return countingFS{fs} }

type countingFS struct{ vfs.FS }

func countWaits(f vfs.File, err error) (vfs.File, error) {
	if err != nil || added.Load() == nil {
		return f, err
	}
	return &countingFile{File: f}, nil
}

// Unwrap implements vfs.FS.
func (fs countingFS) Unwrap() vfs.FS { return fs.FS }

func (fs countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return countWaits(fs.FS.Create(name, category))
}

func (fs countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := countWaits(fs.FS.Open(name, options...))
	if counting, ok := f.(*countingFile); ok {
		counting.probes.Store(!slices.Contains(options, vfs.SequentialReadsOption))
	}
	return f, err
}

func (fs countingFS) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption,
) (vfs.File, error) {
	return countWaits(fs.FS.OpenReadWrite(name, category, options...))
}

func (fs countingFS) OpenDir(name string) (vfs.File, error) { return countWaits(fs.FS.OpenDir(name)) }

func (fs countingFS) ReuseForWrite(from, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return countWaits(fs.FS.ReuseForWrite(from, name, category))
}

type countingFile struct {
	vfs.File
	unsynced atomic.Int64 // bytes
	probes   atomic.Bool  // it is read at random, and its file system may tell which reads will wait
}

func (f *countingFile) Write(p []byte) (int, error) {
	f.unsynced.Add(int64(len(p)))
	return f.File.Write(p)
}

// addDiskWait counts the time since start if it reaches the threshold.
func addDiskWait(start time.Time, threshold time.Duration) {
	if waited := time.Since(start); waited >= threshold {
		diskWaits.Add(int64(waited))
	}
}

func addSyncWait(start time.Time, bytes int64) {
	if bytes < smallSync {
		addDiskWait(start, minSmallSyncWait)
		return
	}
	addDiskWait(start, minDiskWait)
}

func (f *countingFile) Read(p []byte) (int, error) {
	defer addDiskWait(time.Now(), minDiskWait)
	return f.File.Read(p)
}

func (f *countingFile) ReadAt(p []byte, at int64) (int, error) {
	if f.probes.Load() {
		switch filled, known := readCached(f.Fd(), p, at); {
		case filled:
			return len(p), nil
		case known:
			return f.readCold(p, at)
		}
		f.probes.Store(false)
	}
	defer addDiskWait(time.Now(), minDiskWait)
	return f.File.ReadAt(p, at)
}

// readCold finishes a read that readCached has started. It yields first, so that other goroutines start their reads
// before any blocks its processor. Yielding also wakes an idle thread, or none might poll the network meanwhile.
func (f *countingFile) readCold(p []byte, at int64) (int, error) {
	procs := added.Load()
	procs.beginRead()
	defer procs.endRead()
	runtime.Gosched()
	defer addDiskWait(time.Now(), 0)
	return f.File.ReadAt(p, at)
}

func (f *countingFile) Sync() error {
	defer addSyncWait(time.Now(), f.unsynced.Swap(0))
	return f.File.Sync()
}

func (f *countingFile) SyncData() error {
	defer addSyncWait(time.Now(), f.unsynced.Swap(0))
	return f.File.SyncData()
}

func (f *countingFile) SyncTo(length int64) (fullSync bool, err error) {
	defer addSyncWait(time.Now(), f.unsynced.Swap(0))
	return f.File.SyncTo(length)
}
