package datadir

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/damage"
)

// Condition classifies a data directory.
type Condition int

// The conditions of a data directory.
const (
	// Empty means that the directory is missing, or shows no trace of a node.
	Empty Condition = iota
	// Sound means that the directory has an identity, and that no damage is known.
	Sound
	// Suspect means that a running node found damage or corruption. The node may still resume, in case its log is
	// needed.
	Suspect
	// Damaged means that no node may run on the directory.
	Damaged
	// OnlySetAside means that the directory holds nothing but content that was set aside. It proves an earlier cluster.
	OnlySetAside
)

// Findings describe a data directory whose node is not running.
type Findings struct {
	Condition   Condition
	Identity    Identity // zero if the file NODE is missing or damaged
	Damage      error    // why the directory is Suspect or Damaged; it matches damage.Err
	Corrupt     bool     // the files are intact, but the state in them is wrong
	Pending     uint64   // see Dir.PendingIncarnation; 0 if there is none
	HasSetAside bool

	// See Mark.
	Abandoned bool
	Timeline  history.Timeline
}

// Inspect describes a directory without locking or changing it. It does not open the log or the state, so it knows of
// damage in them only from a Mark. An error, such as a missing permission or a newer format, is not damage.
func Inspect(fs vfs.FS, root string) (Findings, error) {
	d := &Dir{fs: fs, root: root}
	f := Findings{HasSetAside: !d.Missing(SetAsideDir)}
	if d.isReplacing() {
		d = d.Sub(replacementDir)
	}
	pending, err := d.readSuccession()
	if err != nil {
		return f, err
	}
	if pending.Next != nil { // Lock completes the change
		f.Condition, f.Identity = Sound, *pending.Next
		return f, nil
	}
	f.Pending = pending.Incarnation
	err = d.inspect(&f)
	if errors.Is(err, damage.Err) {
		f.Condition = Damaged
		f.Damage = err
		return f, nil
	}
	return f, err
}

func (d *Dir) inspect(f *Findings) error {
	if d.Missing(identityFile) {
		if f.HasSetAside {
			f.Condition = OnlySetAside
		}
		return d.checkUnused()
	}
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	f.Condition = Sound
	f.Identity = d.id
	if _, err := d.CurrentState(); err != nil {
		return err
	}
	return d.inspectMark(f)
}

// checkUnused reports damage if a directory without an identity has a log or a state. An empty log/ is a mount point.
func (d *Dir) checkUnused() error {
	names, err := d.list("")
	if err != nil {
		return err
	}
	logFiles, err := d.list(LogDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == LogDir && len(logFiles) > 0 || name == stateFile || strings.HasPrefix(name, statePrefix) {
			return damage.Errorf("data directory %s holds %s but no %s file: it is damaged", d.root, name, identityFile)
		}
	}
	return nil
}

// list returns the sorted names in a subdirectory, which may be missing. It omits lost+found, which only root may open.
func (d *Dir) list(name string) ([]string, error) {
	names, err := d.fs.List(d.Path(name))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list data directory: %w", err)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" }), nil
}

// walk visits a file, or all files below a directory. It skips what is missing.
func (d *Dir) walk(name string, visit func(name string, info os.FileInfo)) error {
	info, err := d.fs.Stat(d.Path(name))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		visit(name, info)
		return nil
	}
	children, err := d.list(name)
	for _, child := range children {
		err = errors.Join(err, d.walk(d.fs.PathJoin(name, child), visit))
	}
	return err
}

// CheckInPlace reports damage if the directory of a running node, or its log/, was emptied. The node would not notice
// otherwise, since it writes to files that it holds open.
func (d *Dir) CheckInPlace() error {
	for _, name := range []string{identityFile, stateFile} {
		if d.Missing(name) {
			return damage.Errorf("%s was removed while the node ran: the data directory is damaged", d.Path(name))
		}
	}
	logFiles, err := d.list(LogDir)
	if err == nil && len(logFiles) == 0 {
		return damage.Errorf("%s was emptied while the node ran: the data directory is damaged", d.Path(LogDir))
	}
	return err
}

// StateIn returns the path of the current state of a directory, without locking or changing the directory.
func StateIn(fs vfs.FS, root string) (string, error) {
	d := &Dir{fs: fs, root: root, id: Identity{Initialized: true}}
	name, err := d.CurrentState()
	return d.Path(name), err
}
