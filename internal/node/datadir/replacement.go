package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/atomicfile"
)

// A recovery replaces everything in a data directory. The new content is built in the subdirectory
// replacementDir, which is a complete data directory itself. The commit point is one write of the file NODE. Before
// that write the old content is complete and valid. After it the new content is valid, and the next process that locks
// the directory completes an interrupted replacement. Files are linked or copied rather than moved, so that the
// replacement can restart at any point, and so that log/ may be the mount point of another disk.

const replacementDir = "replacement"

// replacingFormat is the format in NODE during a replacement. Builds that know nothing of it refuse the directory.
const replacingFormat = 1 << 20

// Replacement returns an empty data directory in which to build the new content.
func (d *Dir) Replacement() (*Dir, error) {
	next := d.Sub(replacementDir)
	if err := next.Remove(); err != nil { // left by an earlier attempt
		return nil, err
	}
	return next, d.fs.MkdirAll(next.root, 0o700)
}

// Replace replaces the content of the directory by that of Replacement. No file in either may be open.
func (d *Dir) Replace() error {
	body, err := json.Marshal(Identity{Format: replacingFormat})
	if err = errors.Join(err, d.Sync()); err != nil { // the new contents must be durable before the commit point
		return err
	}
	if err := d.write(identityFile, body); err != nil {
		return err
	}
	return d.completeReplacement()
}

// resume completes a replacement or a succession that was interrupted.
func (d *Dir) resume() error {
	if d.isReplacing() {
		return d.completeReplacement()
	}
	return d.completeSuccession()
}

func (d *Dir) isReplacing() bool {
	var id Identity
	err := d.readJSON(identityFile, &id) // a caller that needs the file reads it again, and reports the error
	return err == nil && id.Format == replacingFormat
}

func (d *Dir) completeReplacement() error {
	next := d.Sub(replacementDir)
	identity, err := next.read(identityFile)
	if err != nil {
		return err
	}
	old, err := d.content()
	if err != nil {
		return err
	}
	for _, name := range old {
		if err := d.empty(name); err != nil {
			return err
		}
	}
	if err := next.copyTo(d); err != nil {
		return err
	}
	if err := d.write(identityFile, identity); err != nil {
		return err
	}
	return next.Remove()
}

// content returns the names of the node's files, except NODE. Other files in the directory may belong to the operator.
func (d *Dir) content() ([]string, error) {
	names, err := d.fs.List(d.root)
	return slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, statePrefix) &&
			!slices.Contains([]string{stateFile, LogDir, SnapshotDir, IncomingDir, BackupDir, BeforeRecovery}, name)
	}), err
}

// empty removes a file or a directory. A mount point cannot be removed, and is left empty.
func (d *Dir) empty(name string) error {
	err := d.fs.RemoveAll(d.Path(name))
	if err != nil {
		if left, listErr := d.fs.List(d.Path(name)); listErr == nil && len(left) == 0 {
			return nil
		}
	}
	return err
}

// copyTo durably copies the node's files, except NODE, into another directory. It uses hard links where the file
// system has them. It skips lost+found, which exists if log/ is a disk of its own, and which only root may open.
func (d *Dir) copyTo(to *Dir) error {
	names, err := d.content()
	if err != nil {
		return err
	}
	foreign := vfs.CloneSkip(func(path string) bool { return d.fs.PathBase(path) == "lost+found" })
	for _, name := range names {
		if _, err := vfs.Clone(d.fs, d.fs, d.Path(name), to.Path(name), vfs.CloneTryLink, vfs.CloneSync,
			foreign); err != nil {
			return fmt.Errorf("copy %s: %w", d.Path(name), err)
		}
	}
	return atomicfile.SyncDir(d.fs, to.root)
}

// Sub returns the data directory in a subdirectory. It shares the lock of d, and must not be closed.
func (d *Dir) Sub(name string) *Dir { return &Dir{fs: d.fs, rand: d.rand, root: d.Path(name)} }

// Remove removes the directory with all its content.
func (d *Dir) Remove() error { return d.fs.RemoveAll(d.root) }

// CheckEmpty returns an error unless the directory is empty, ignoring set-aside content and files left by a waiting
// node.
func (d *Dir) CheckEmpty() error {
	names, err := d.fs.List(d.root)
	harmless := []string{
		lockFile, RolloverFile, "lost+found", identityFile + ".tmp", successionFile, successionFile + ".tmp",
		replacementDir, SetAsideDir,
	}
	harmless = append(harmless, endpointsFile, endpointsFile+".tmp", RolloverFile+".tmp")
	harmless = append(harmless, electionsFile, electionsFile+".tmp")
	if logFiles, err := d.list(LogDir); err == nil && len(logFiles) == 0 { // a mount point
		harmless = append(harmless, LogDir)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(harmless, name) })
	if err == nil && len(names) > 0 {
		err = fmt.Errorf("data directory %s is not empty: it holds %s. Choose another one, or move its files aside",
			d.root, names[0])
	}
	return err
}

// BeginRestore gives an empty directory the identity of a node whose state comes from another cluster. The caller then
// creates FirstState and the log, and calls FinishRestore or AbortRestore.
func (d *Dir) BeginRestore(clusterID, nodeID uint64, founders map[uint64]string, now time.Time) {
	d.id = Identity{
		ClusterID: clusterID,
		NodeID:    nodeID,
		Cluster:   FormatCluster(founders),
		Others:    len(founders) > 1,
		Restored:  true,
		Created:   now.UnixMilli(),
	}
}

// SetParent sets Identity.Parent and Identity.Descent after BeginRestore.
func (d *Dir) SetParent(parent Parent, descent history.Descent) {
	d.id.Parent = parent
	d.id.Descent = descent
}

// FinishRestore makes the directory usable. It writes the identity last, so no node starts on a partial directory.
func (d *Dir) FinishRestore() error {
	if err := d.SetCurrentState(FirstState); err != nil {
		return err
	}
	d.id.Incarnation = d.rand() | 1
	if err := d.MarkInitialized(); err != nil {
		return err
	}
	return atomicfile.SyncDir(d.fs, d.parent())
}

// AbortRestore removes all files that Lock and a restore create.
func (d *Dir) AbortRestore() error {
	var errs []error
	for _, name := range []string{
		LogDir, FirstState, stateFile, identityFile, identityFile + ".tmp", stateFile + ".tmp", lockFile,
	} {
		errs = append(errs, d.fs.RemoveAll(d.Path(name)))
	}
	return errors.Join(errs...)
}
