package disk

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/node/datadir"
	"redoubt/internal/storage/engine"
)

// compactionCategory is how Pebble labels the files that a compaction creates.
const compactionCategory vfs.DiskWriteCategory = "pebble-compaction"

// Guard returns a file system on which the tables that the node can do without fail with engine.ErrNoRoom before they
// fill the disk. Pebble does not tell its scheduler how much a compaction will write.
func (m *Monitor) Guard(fs vfs.FS) vfs.FS { return guardedFS{FS: fs, space: m} }

type guardedFS struct {
	vfs.FS
	space *Monitor
}

// Unwrap implements vfs.FS.
func (fs guardedFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs guardedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	keep, optional := fs.spaceToKeep(name, category)
	switch {
	case !optional:
		return f, err
	case err != nil:
		return nil, postponeIfFull(err)
	}
	fs.space.count(&fs.space.written, engine.TableOverhead)
	return guardedFile{File: f, space: fs.space, keep: keep}, nil
}

// spaceToKeep returns how many bytes above the floor a file must leave, if the node can do without it.
func (fs guardedFS) spaceToKeep(name string, category vfs.DiskWriteCategory) (bytes int64, optional bool) {
	m, dir := fs.space, fs.PathDir(name)
	isTableBelow := func(parent string) bool {
		return strings.HasSuffix(name, ".sst") && fs.PathDir(dir) == fs.PathJoin(m.dir, parent)
	}
	switch {
	case isTableBelow(datadir.IncomingDir): // it may be the only way for a full node to learn of deletions
		return 0, true
	case category == compactionCategory && fs.PathBase(dir) != datadir.LogDir:
		return m.reserve / compactionDivisor, true
	case isTableBelow(datadir.SnapshotDir), isTableBelow(datadir.BackupDir): // a copy, for lack of hard links
		return m.verdict.Load().threshold + m.reserve, true
	}
	return 0, false
}

type guardedFile struct {
	vfs.File
	space *Monitor
	keep  int64
}

// Write implements vfs.File.
func (f guardedFile) Write(p []byte) (int, error) {
	m := f.space
	needed := int64(len(p)) + f.keep
	if !m.leaves(needed) {
		m.measure() // files may have been removed
	}
	if !m.leaves(needed) {
		if !m.warned.Swap(true) {
			m.logger.Warn("postponing compactions and snapshots that do not fit on the disk", zap.String("dir", m.dir))
		}
		return 0, engine.ErrNoRoom
	}
	n, err := f.File.Write(p)
	m.count(&m.written, int64(n))
	return n, postponeIfFull(err)
}

// postponeIfFull covers the space that others have taken since the last measurement.
func postponeIfFull(err error) error {
	if engine.IsFull(err) {
		return engine.ErrNoRoom
	}
	return err
}
