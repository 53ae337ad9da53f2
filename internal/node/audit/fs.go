// Package audit detects damage in files that a running node would not read until its next restart.
//
// FS wraps the node's file system and records the length and checksum of everything written. A background check
// compares the files against those records. Because renames and removals pass through the same wrapper, the check needs
// no knowledge of file formats, compactions or WAL recycling.
package audit

import (
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// smallBytes is the size up to which a file is read as soon as it is adopted.
const smallBytes = 64 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// FS is a vfs.FS that tracks the expected contents of the files needed for a restart.
type FS struct {
	vfs.FS
	isVital     func(path string) bool
	verifyTable func(fs vfs.FS, path string) error

	// A record is removed before its file is renamed or deleted, and reinserted afterwards. To avoid racing with those
	// operations, a finding only counts if the record is still in the map after the file has been read.
	mu      sync.Mutex
	records map[string]*record

	tableCredit, restCredit int64 // remaining read budgets, owned by Check
}

// content describes a prefix of a file. A recycled WAL has stale bytes after that prefix.
type content struct {
	length int64
	sum    uint32
}

// record is what is known about one file. FS.mu guards it.
type record struct {
	content
	hasSum  bool // false until an adopted file is first read
	growing bool // the file is open for appending
	inPlace bool // the file is open for overwriting, so only its size is known

	size     int64 // not valid while the file is growing
	modified time.Time
	readAt   time.Time
	due      bool  // the file has to be read, whatever readAt is
	finding  error // the result of the last check
}

// New returns a file system that watches the files of fs which isVital selects. verifyTable checks a table that was
// written elsewhere or by an earlier process.
func New(fs vfs.FS, isVital func(path string) bool, verifyTable func(fs vfs.FS, path string) error) *FS {
	return &FS{FS: fs, isVital: isVital, verifyTable: verifyTable, records: map[string]*record{}}
}

// Adopt starts tracking an existing file, or the files in a directory. They must not change during the call. Files that
// cannot be examined are skipped, since whoever opens them will report the error.
func (fs *FS) Adopt(path string) {
	fs.adoptFile(path)
	names, _ := fs.List(path)
	for _, name := range names {
		fs.adoptFile(fs.PathJoin(path, name))
	}
}

func (fs *FS) adoptFile(path string) {
	if !fs.isVital(path) {
		return
	}
	info, err := fs.Stat(path)
	if err != nil {
		return
	}
	r := &record{content: content{length: info.Size()}, size: info.Size(), modified: info.ModTime(), due: true}
	if r.size <= smallBytes && !isTable(path) {
		found, err := read(fs.FS, path, r.size)
		r.sum = found.sum
		r.hasSum = err == nil
	}
	fs.put(path, r)
}

func isTable(path string) bool { return strings.HasSuffix(path, ".sst") }

func (fs *FS) put(path string, r *record) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.records[filepath.Clean(path)] = r
}

// take stops tracking a file and returns its record, or nil.
func (fs *FS) take(path string) *record {
	path = filepath.Clean(path)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	r := fs.records[path]
	delete(fs.records, path)
	return r
}

// forgetBelow stops tracking the files in a directory.
func (fs *FS) forgetBelow(dir string) {
	prefix := filepath.Clean(dir) + string(os.PathSeparator)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	maps.DeleteFunc(fs.records, func(path string, _ *record) bool { return strings.HasPrefix(path, prefix) })
}

// Unwrap implements vfs.FS.
func (fs *FS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *FS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.take(path)
	f, err := fs.FS.Create(path, category)
	if err != nil {
		return nil, err
	}
	return fs.begin(path, f), nil
}

// ReuseForWrite implements vfs.FS.
func (fs *FS) ReuseForWrite(from, path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.take(from)
	fs.take(path)
	f, err := fs.FS.ReuseForWrite(from, path, category)
	if err != nil {
		return nil, err
	}
	return fs.begin(path, f), nil
}

func (fs *FS) begin(path string, f vfs.File) vfs.File {
	if !fs.isVital(path) {
		return f
	}
	r := &record{hasSum: true, growing: true, readAt: time.Now()}
	fs.put(path, r)
	return &growingFile{File: f, fs: fs, path: path, record: r}
}

// OpenReadWrite implements vfs.FS. The caller must not change the size of a vital file.
func (fs *FS) OpenReadWrite(path string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	watched := fs.take(path) != nil
	f, err := fs.FS.OpenReadWrite(path, category, options...)
	if err != nil || !watched {
		return f, err
	}
	if info, err := f.Stat(); err == nil {
		fs.put(path, &record{inPlace: true, size: info.Size()})
	}
	return overwrittenFile{f, fs, path}, nil
}

// Link implements vfs.FS.
func (fs *FS) Link(from, path string) error {
	if err := fs.FS.Link(from, path); err != nil || !fs.isVital(path) {
		return err
	}
	fs.mu.Lock()
	r := fs.records[filepath.Clean(from)]
	if r != nil {
		fs.records[filepath.Clean(path)] = new(*r)
	}
	fs.mu.Unlock()
	if r == nil {
		fs.adoptFile(path)
	}
	return nil
}

// Rename implements vfs.FS.
func (fs *FS) Rename(from, path string) error {
	r := fs.take(from)
	if r == nil {
		fs.forgetBelow(from)
	}
	fs.take(path)
	if err := fs.FS.Rename(from, path); err != nil {
		return err
	}
	if r != nil && fs.isVital(path) {
		fs.put(path, r)
	} else {
		fs.Adopt(path)
	}
	return nil
}

// Remove implements vfs.FS.
func (fs *FS) Remove(path string) error {
	fs.take(path)
	return fs.FS.Remove(path)
}

// RemoveAll implements vfs.FS.
func (fs *FS) RemoveAll(path string) error {
	fs.take(path)
	fs.forgetBelow(path)
	return fs.FS.RemoveAll(path)
}

// growingFile is written from start to end by one goroutine. WriteAt may only fill the space after the written bytes.
type growingFile struct {
	vfs.File
	fs      *FS
	path    string
	record  *record
	written content
}

func (f *growingFile) Write(p []byte) (int, error) {
	// Compute the checksum first, because vfs.File.Write may modify p.
	f.written = content{f.written.length + int64(len(p)), crc32.Update(f.written.sum, castagnoli, p)}
	n, err := f.File.Write(p)
	if err != nil { // the contents are now unknown, but a full disk is not damage
		f.fs.take(f.path)
		return n, err
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.record.content = f.written
	f.record.due = true
	return n, nil
}

func (f *growingFile) Close() error {
	info, statErr := f.Stat()
	if err := f.File.Close(); err != nil || statErr != nil {
		f.fs.take(f.path)
		return err
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.record.growing = false
	f.record.due = true
	f.record.size = info.Size()
	f.record.modified = info.ModTime()
	return nil
}

// overwrittenFile has no known content until it is closed.
type overwrittenFile struct {
	vfs.File
	fs   *FS
	path string
}

func (f overwrittenFile) Close() error {
	defer f.fs.adoptFile(f.path)
	return f.File.Close()
}
