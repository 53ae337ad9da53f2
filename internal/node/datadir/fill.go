package datadir

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/atomicfile"
)

// Restoration is what a cluster that has restored itself records in its line of the archive. It is zero for other clusters.
type Restoration struct {
	RestoredTo   int64  `json:"restored_to,omitempty"` // the chosen moment, in ms since the epoch
	Supersedes   uint64 `json:"supersedes,omitempty"`  // the cluster that was in service last, which need not be the parent
	Installation string `json:"installation,omitempty"`
}

// RecordRestoration completes the parent in a directory that the build function of Fill has restored.
func RecordRestoration(fs vfs.FS, root string, s Restoration) error {
	d := &Dir{fs: fs, root: root}
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	d.id.Parent.Restoration = s
	return d.saveIdentity()
}

// Fill gives a directory without data the content of the data directory that build creates at the path that it is given. The
// content appears atomically, and a later call removes what a crash has left.
func Fill(fs vfs.FS, rand func() uint64, root string, build func(root string) error) (err error) {
	d, err := Lock(fs, rand, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.checkUnused() != nil {
		return fmt.Errorf("data directory %s is not known to be empty", root)
	}
	next, err := d.Replacement()
	if err != nil {
		return err
	}
	if err := build(next.root); err != nil {
		return errors.Join(err, next.Remove(), fs.Remove(d.Path(lockFile)))
	}
	if err := atomicfile.SyncDir(fs, d.parent()); err != nil {
		return err
	}
	return d.Replace()
}
