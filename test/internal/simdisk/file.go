package simdisk

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const walCategory vfs.DiskWriteCategory = "pebble-wal"

// file is an open file, directory or lock. It keeps its own offset, because Detach exchanges the descriptor.
type file struct {
	mount  *Mount
	name   string
	id     fileID
	isWAL  bool
	real   *os.File
	inode  *inode // nil if the file is read-only, detached or closed
	offset int64
}

func (f *file) Read(p []byte) (int, error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	n, err := f.real.ReadAt(p, f.offset)
	f.offset += int64(n)
	if n > 0 {
		return n, nil
	}
	return 0, err
}

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	f.mount.disk.awaitRead()
	return f.real.ReadAt(p, offset)
}

func (f *file) Write(p []byte) (int, error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	n, err := f.writeAt(p, f.offset)
	f.offset += int64(n)
	return n, err
}

func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	return f.writeAt(p, offset)
}

func (f *file) writeAt(p []byte, offset int64) (int, error) {
	if f.inode == nil || len(p) == 0 {
		return f.real.WriteAt(p, offset)
	}
	d := f.mount.disk
	size := stat(f.real).Size()
	growth := max(0, d.space.allocated(offset+int64(len(p)))-d.space.allocated(size))
	if growth > d.space.free() {
		return 0, &os.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
	}
	d.space.used += growth
	return d.journal.write(f.inode, p, offset, size)
}

func (f *file) Sync() error {
	if err := f.beforeSync(); err != nil {
		return err
	}
	m, d := f.mount, f.mount.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if !m.files[f] {
		return &os.PathError{Op: "sync", Path: f.name, Err: os.ErrClosed}
	}
	seq := d.journal.seq
	if f.isWAL && m.shadow == nil && (d.delay > 0 || d.repaired != nil) && !isClosingWAL() {
		d.awaitSync(m.detached)
	}
	if m.shadow == nil {
		d.journal.commit(f.id, seq)
	}
	return nil
}

// isClosingWAL reports whether Pebble is closing a write-ahead log in this goroutine. Only the stack tells that sync
// from the sync of a commit.
func isClosingWAL() bool { return isCalledBy("record.(*LogWriter).closeInternal") }

// isCalledBy reports whether the name of a recent caller contains one of the given parts.
func isCalledBy(parts ...string) bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	for {
		frame, more := frames.Next()
		if slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(frame.Function, part) }) {
			return true
		}
		if !more {
			return false
		}
	}
}

func (f *file) SyncData() error { return f.Sync() }

func (*file) SyncTo(int64) (fullSync bool, err error) { return false, nil }

func (*file) Preallocate(_, _ int64) error { return nil }

func (*file) Prefetch(_, _ int64) error { return nil }

// Fd returns no usable descriptor, but not vfs.InvalidFd either, for which Pebble would turn SyncTo into Sync.
func (*file) Fd() uintptr { return vfs.InvalidFd - 1 }

func (f *file) Stat() (vfs.FileInfo, error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	return wrapInfo(f.real.Stat())
}

func (f *file) Close() error {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	return f.close()
}

func (f *file) close() error {
	f.leaveDisk()
	delete(f.mount.files, f)
	return f.real.Close()
}

// leaveDisk releases the file's lock, if it holds one, and its reference into the journal.
func (f *file) leaveDisk() {
	locks.CompareAndDelete(f.id, f)
	f.mount.disk.journal.unpin(f.inode)
	f.inode = nil
}

type fileInfo struct{ os.FileInfo }

func (fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func wrapInfo(info os.FileInfo, err error) (vfs.FileInfo, error) {
	if err != nil {
		return nil, err
	}
	return fileInfo{FileInfo: info}, nil
}
