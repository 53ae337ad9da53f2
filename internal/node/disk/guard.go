package disk

import (
	"errors"
	"strings"
	"syscall"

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
	switch {
	case !fs.isOptional(name, category):
		return f, err
	case err != nil:
		return nil, postponeIfFull(err)
	}
	return guardedFile{File: f, space: fs.space}, nil
}

// isOptional reports whether a file is a table of a state compaction, of a received snapshot, or of a checkpoint on a
// file system without hard links.
func (fs guardedFS) isOptional(name string, category vfs.DiskWriteCategory) bool {
	dir := fs.PathDir(name)
	if category == compactionCategory {
		return fs.PathBase(dir) != datadir.LogDir
	}
	for _, parent := range []string{datadir.IncomingDir, datadir.SnapshotDir, datadir.BackupDir} {
		if fs.PathDir(dir) == fs.PathJoin(fs.space.dir, parent) {
			return strings.HasSuffix(name, ".sst")
		}
	}
	return false
}

type guardedFile struct {
	vfs.File
	space *Monitor
}

// Write implements vfs.File.
func (f guardedFile) Write(p []byte) (int, error) {
	m := f.space
	needed := int64(len(p)) + m.reserve/compactionDivisor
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
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return engine.ErrNoRoom
	}
	return err
}
