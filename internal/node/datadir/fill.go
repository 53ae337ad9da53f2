package datadir

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/atomicfile"
)

// Restoration is what a rewound cluster records in its archive timeline. Only releases up to 0.11.0 set the fields
// after RestoredTo.
type Restoration struct {
	RestoredTo int64 `json:"restored_to,omitempty"` // the last millisecond that was kept, in Unix time
	// The cluster that was in service last, which need not be the parent.
	Supersedes   uint64 `json:"supersedes,omitempty"`
	Installation string `json:"installation,omitempty"`
	// Partial is set if another shard was still running. It is not archived.
	Partial bool `json:"partial,omitempty"`
}

// Amend changes the identity of a directory that the build function of Fill or FillOver has created.
func Amend(fs vfs.FS, root string, change func(*Identity)) error {
	d := &Dir{fs: fs, root: root}
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	return d.amend(change)
}

// Fill atomically populates an unused directory. build gets the locked directory, and must create a data directory at
// root. Leftovers from a crash are removed by the next call.
func Fill(fs vfs.FS, rand func() uint64, root string, build func(old *Dir, root string) error) (err error) {
	d, err := Lock(fs, rand, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.checkUnused() != nil {
		return fmt.Errorf("data directory %s is not known to be empty", root)
	}
	return d.fill(build)
}

// FillOver is like Fill, but for a directory that may have data, which remains valid until the new content appears. It
// returns the path at which the data was set aside, or "" if there was none.
func FillOver(
	fs vfs.FS, rand func() uint64, root string, now time.Time, build func(old *Dir, root string) error,
) (setAside string, err error) {
	d, err := Lock(fs, rand, root)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	name, err := d.chooseSetAside(now)
	if err != nil {
		return "", err
	}
	if name == "" {
		return "", d.fill(build)
	}
	return d.Path(name), d.fill(func(old *Dir, root string) error {
		if err := build(old, root); err != nil {
			return err
		}
		if err := d.linkAside(d.Sub(name)); err != nil {
			return errors.Join(err, d.Sub(name).Remove())
		}
		return nil
	})
}

// linkAside is like setAside, but for content that has to stay in place. It copies NODE as it is, because the file may
// be damaged.
func (d *Dir) linkAside(to *Dir) error {
	if err := errors.Join(d.Sub(SetAsideDir).makeRoot(), to.makeRoot()); err != nil {
		return err
	}
	if err := d.copyTo(to); err != nil {
		return err
	}
	if d.Missing(identityFile) {
		return nil
	}
	if err := vfs.Copy(d.fs, d.Path(identityFile), to.Path(identityFile)); err != nil {
		return err
	}
	return to.Sync()
}

func (d *Dir) fill(build func(old *Dir, root string) error) error {
	next, err := d.Replacement()
	if err != nil {
		return err
	}
	if err := build(d, next.root); err != nil {
		return errors.Join(err, next.Remove(), d.fs.Remove(d.Path(lockFile)))
	}
	if err := atomicfile.SyncDir(d.fs, d.parent()); err != nil {
		return err
	}
	return d.Replace()
}
