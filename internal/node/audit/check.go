package audit

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/damage"
	"redoubt/internal/system/scheduling"
)

const (
	// roundBytes is the average number of bytes read per round. Sstables and other files each get this budget, so that
	// a large state and a busy log cannot starve each other.
	roundBytes = 4 << 20
	// roundFiles is the number of files that adds one second to the interval between rounds.
	roundFiles = 1000
	// readAgainAfter is how often an apparently unchanged file is reread.
	readAgainAfter = time.Hour
)

// Interval returns how long to wait between calls to Check.
func (fs *FS) Interval() time.Duration {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return time.Duration(1+len(fs.records)/roundFiles) * time.Second
}

// Check runs one round. It stats every file, reads closed files that have changed, and reads some of the files that are
// due. It must not be called concurrently.
func (fs *FS) Check(ctx context.Context) { fs.check(ctx, false) }

// CheckAll is like Check, but reads every file.
func (fs *FS) CheckAll(ctx context.Context) { fs.check(ctx, true) }

func (fs *FS) check(ctx context.Context, all bool) {
	fs.tableCredit = min(fs.tableCredit, 0) + roundBytes
	fs.restCredit = min(fs.restCredit, 0) + roundBytes
	for _, path := range fs.longestUnread() {
		if ctx.Err() == nil {
			fs.checkFile(path, all)
		}
	}
}

// Finding returns the damage that Check has found, or nil. A finding ends when the file is repaired, or the node
// removes the file.
func (fs *FS) Finding() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, r := range fs.records {
		if r.finding != nil {
			return r.finding
		}
	}
	return nil
}

func (fs *FS) longestUnread() []string {
	fs.mu.Lock()
	readAt := make(map[string]time.Time, len(fs.records))
	for path, r := range fs.records {
		readAt[path] = r.readAt
	}
	fs.mu.Unlock()
	return slices.SortedFunc(maps.Keys(readAt), func(a, b string) int { return readAt[a].Compare(readAt[b]) })
}

// checkFile checks one file. It works on a copy of the record, so that writers are not blocked during the read.
func (fs *FS) checkFile(path string, now bool) {
	fs.mu.Lock()
	r := fs.records[path]
	if r == nil {
		fs.mu.Unlock()
		return
	}
	before := *r
	fs.mu.Unlock()

	after := fs.examine(path, before, now)

	fs.mu.Lock()
	defer fs.mu.Unlock()
	switch {
	case fs.records[path] != r:
	case r.content == before.content && r.growing == before.growing:
		*r = after
	default: // the file has grown, and stays due
		r.readAt = after.readAt
		r.finding = after.finding
	}
}

// examine checks a file against its record and returns the updated record. System errors that say nothing about the
// file's contents are not treated as damage.
func (fs *FS) examine(path string, r record, now bool) record {
	info, err := fs.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		r.finding = damage.Errorf("%s was removed while the node ran", path)
		return r
	case err != nil:
		return r
	case info.Size() < r.length, !r.growing && info.Size() != r.size:
		r.finding = damage.Errorf("%s is damaged: it has %d bytes instead of %d",
			path, info.Size(), max(r.size, r.length))
		return r
	case r.inPlace:
		r.finding = nil
		return r
	}
	credit := &fs.restCredit
	if isTable(path) {
		credit = &fs.tableCredit
	}
	changed := !info.ModTime().Equal(r.modified)
	// Checksum an adopted log file immediately. It is only known to be intact just after startup has read it.
	urgent := now || changed && !r.growing || !r.hasSum && !isTable(path)
	due := r.due || changed || r.finding != nil || time.Since(r.readAt) > readAgainAfter
	switch {
	case urgent:
	case due && *credit > 0:
		*credit -= r.length
	default:
		return r
	}
	r.readAt = time.Now()
	err = fs.compare(path, &r)
	if IsUnreadable(fs.FS, err) {
		err = damage.Wrap(err)
	}
	if err == nil || errors.Is(err, damage.Err) {
		r.finding = err
		r.modified = info.ModTime()
		r.due = false
	}
	return r
}

// compare verifies a file's checksum, or records it if there is none yet.
func (fs *FS) compare(path string, r *record) error {
	found, err := read(fs.FS, path, r.length)
	if err == nil && !r.hasSum && isTable(path) {
		err = fs.verifyTable(fs.FS, path)
	}
	switch {
	case err != nil:
		return err
	case !r.hasSum:
		r.sum = found.sum
		r.hasSum = true
	case found != r.content:
		return damage.Errorf("%s is damaged: it no longer holds what the node wrote", path)
	}
	return nil
}

// read returns the length and checksum of a file's first limit bytes.
func read(fs vfs.FS, path string, limit int64) (c content, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return c, err
	}
	buffer := make([]byte, min(limit, smallBytes))
	for c.length < limit && err == nil {
		var n int
		n, err = f.ReadAt(buffer[:min(int64(len(buffer)), limit-c.length)], c.length)
		c = content{c.length + int64(n), crc32.Update(c.sum, castagnoli, buffer[:n])}
		scheduling.Yield()
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return c, cmp.Or(err, f.Close())
}

// IsUnreadable reports whether err is a read error that recurs on a second attempt, as with a bad sector.
func IsUnreadable(fs vfs.FS, err error) bool {
	failed, ok := errors.AsType[*os.PathError](err)
	if !ok || failed.Op != "read" || !errors.Is(failed, syscall.EIO) {
		return false
	}
	_, err = read(fs, failed.Path, math.MaxInt64)
	return errors.Is(err, syscall.EIO)
}
