// Package tablefs provides a file system that coalesces Pebble's sstable writes and sequential reads into large I/Os.
// Pebble works in 4 KB blocks, at which size system call overhead is a significant part of a compaction's CPU time.
package tablefs

import (
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/system/memory"
	"redoubt/internal/system/scheduling"
)

const (
	// bufferBytes is the size of a read or write. Four times as much gains next to nothing.
	bufferBytes = 128 << 10
	// writeBackBytes is the amount of a table that is written back to the disk at a time. A sync of the log queues
	// behind pending write-back, and would take milliseconds behind a whole table. Each piece waits for the previous
	// one, so smaller pieces would be slow on network storage.
	writeBackBytes = 4 * bufferBytes
	suffix         = ".sst"
)

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// New returns a file system that accesses tables in large pieces. All other files are passed through to fs.
func New(fs vfs.FS) vfs.FS { return tables{fs} }

type tables struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (fs tables) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs tables) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, suffix) {
		return f, err
	}
	return &writer{File: f, buffer: buffers.Get().(*[bufferBytes]byte)}, nil
}

// Open implements vfs.FS. Compactions and long scans open a table again to read it from end to end.
func (fs tables) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, suffix) {
		return f, err
	}
	if !slices.Contains(options, vfs.SequentialReadsOption) {
		return blocks{f}, nil
	}
	return &reader{File: blocks{f}, buffer: buffers.Get().(*[bufferBytes]byte)}, nil
}

// blocks makes room for the copies of a huge block. Each iterator that passes a long key allocates it three times,
// faster than the collector frees the copies of the last one, and only the file system sees all iterators.
type blocks struct{ vfs.File }

func (b blocks) ReadAt(p []byte, at int64) (int, error) {
	memory.MakeRoom(len(p))
	return b.File.ReadAt(p, at)
}

// writer collects what is written until its buffer is full or has to be synced. As with any file of
// Pebble's, one goroutine writes, syncs and closes it.
type writer struct {
	vfs.File
	buffer  *[bufferBytes]byte
	n       int   // bytes in the buffer
	written int64 // bytes written before it
	passed  int64 // written bytes already submitted to the disk
	// syncsFully is set if the system can't start write-back without waiting for it. Pebble's own syncs are then
	// enough.
	syncsFully bool
}

func (w *writer) Write(p []byte) (int, error) {
	total := len(p)
	for {
		n := copy(w.buffer[w.n:], p)
		w.n += n
		p = p[n:]
		if len(p) == 0 {
			return total, nil
		}
		if err := w.flush(); err != nil {
			return total - len(p), err
		}
	}
}

func (w *writer) flush() error {
	if w.n == 0 {
		return nil
	}
	n, err := w.File.Write(w.buffer[:w.n])
	w.written += int64(n)
	w.n = 0
	if err == nil && !w.syncsFully && w.written-w.passed >= writeBackBytes {
		w.passed = w.written
		w.syncsFully, err = w.File.SyncTo(w.passed)
	}
	scheduling.Yield() // otherwise a flush runs for 10 ms or more while clients wait
	return err
}

func (w *writer) Sync() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.File.Sync()
}

func (w *writer) SyncData() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.File.SyncData()
}

func (w *writer) SyncTo(length int64) (fullSync bool, err error) {
	if length <= w.passed && !w.syncsFully {
		return false, nil
	}
	if length > w.written {
		if err := w.flush(); err != nil {
			return false, err
		}
	}
	return w.File.SyncTo(length)
}

func (w *writer) Close() error {
	err := w.flush()
	buffers.Put(w.buffer)
	w.buffer = nil
	if closed := w.File.Close(); err == nil {
		err = closed
	}
	return err
}

// reader fills its buffer ahead of the reads. It is for one goroutine.
type reader struct {
	vfs.File
	buffer *[bufferBytes]byte
	n      int   // bytes in the buffer
	at     int64 // offset of the buffer in the file
}

func (r *reader) ReadAt(p []byte, at int64) (int, error) {
	if len(p) > bufferBytes {
		return r.File.ReadAt(p, at)
	}
	if at < r.at || at+int64(len(p)) > r.at+int64(r.n) {
		n, err := r.File.ReadAt(r.buffer[:], at)
		r.at = at
		r.n = n
		scheduling.Yield()
		if n < len(p) && err != nil {
			return copy(p, r.buffer[:n]), err
		}
	}
	return copy(p, r.buffer[at-r.at:r.n]), nil
}

func (r *reader) Close() error {
	buffers.Put(r.buffer)
	r.buffer = nil
	return r.File.Close()
}
