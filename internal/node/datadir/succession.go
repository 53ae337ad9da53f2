package datadir

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/atomicfile"
	"redoubt/raftnode"
)

// Replacing a member must survive a crash at any point, so the node journals it in successionFile:
//
//  1. The node writes a new incarnation to the file and asks the cluster to admit it. The old contents remain valid.
//  2. Once admitted, the node adds its new identity to the file. This is the commit point.
//  3. Whichever process holds or next takes the directory lock sets the old contents aside, writes NODE and removes the
//     file.
//
// The new incarnation does not run until the file is gone, so a pending incarnation has never voted or acknowledged an
// entry.

const (
	successionFile = "SUCCESSOR"
	// SetAsideDir holds replaced contents. Each of its subdirectories is a data directory in its own right.
	SetAsideDir = "set-aside"
)

type succession struct {
	Incarnation uint64    `json:"incarnation"`
	Predecessor uint64    `json:"predecessor,omitempty"` // the incarnation in NODE, if that could be read
	Next        *Identity `json:"next,omitempty"`
	SetAside    string    `json:"set_aside,omitempty"` // where the old content goes; "" if there is none
}

// storedIdentity returns the content of NODE, or zero if the file cannot be read.
func (d *Dir) storedIdentity() Identity {
	stored := Dir{fs: d.fs, root: d.root}
	if err := stored.ReadIdentity(); err != nil {
		return Identity{}
	}
	return stored.id
}

// readSuccession reads successionFile. It returns zero if there is none, or if a restore or recovery has superseded it.
func (d *Dir) readSuccession() (succession, error) {
	var s succession
	err := d.readJSON(successionFile, &s)
	stored := d.storedIdentity()
	present := stored.Incarnation
	if s.Next == nil && present != 0 && stored.NodeID == 0 { // a node of an earlier release has not finished joining
		return succession{Incarnation: present, Predecessor: present}, err
	}
	if s.Next == nil && present != 0 && present != s.Predecessor {
		return succession{}, err
	}
	return s, err
}

// PendingIncarnation returns the incarnation with which the node requests admission. The first call persists it, so
// that a node that crashes after being admitted can find itself in the membership.
func (d *Dir) PendingIncarnation() (uint64, error) {
	s, err := d.readSuccession()
	if err != nil || s.Incarnation != 0 {
		return s.Incarnation, err
	}
	s = succession{Incarnation: d.rand() | 1, Predecessor: d.storedIdentity().Incarnation}
	if err := d.writeJSON(successionFile, s); err != nil {
		return 0, err
	}
	return s.Incarnation, atomicfile.SyncDir(d.fs, d.parent())
}

// HasPendingIncarnation reports whether the node has an unfinished request for admission.
func (d *Dir) HasPendingIncarnation() bool { return !d.Missing(successionFile) }

// Place describes the membership slot that a node has been admitted to.
type Place struct {
	Members    []byte      // a committed membership
	Vacant     uint64      // the member ID to take, if Members does not list the pending incarnation yet
	Quarantine *Quarantine // see Identity
	Parent     Parent      // see Identity
	Descent    history.Descent

	Founders  map[uint64]string // from the settings of the node
	FounderID uint64            // the ID of the node in Founders, or 0
}

// identity returns the identity of the node that takes the place.
func (p Place) identity(incarnation uint64) (id *Identity, err error) {
	id = &Identity{
		Format:      dirFormat,
		NodeID:      p.Vacant,
		Incarnation: incarnation,
		Cluster:     FormatCluster(p.Founders),
		Others:      true,
		Members:     p.Members,
		Quarantine:  p.Quarantine,
		Parent:      p.Parent,
		Descent:     p.Descent,
	}
	if p.Vacant != 0 {
		id.ClusterID, err = raftnode.StateCluster(p.Members)
	} else {
		id.ClusterID, id.NodeID, err = raftnode.FindMember(p.Members, incarnation)
	}
	if p.FounderID != id.NodeID {
		id.FounderID = p.FounderID
	}
	return id, err
}

// TakePlace switches the directory to the pending incarnation. It returns the path to which the old contents were
// moved, or "" if there were none.
func (d *Dir) TakePlace(place Place, now time.Time) (setAside string, err error) {
	s, err := d.readSuccession()
	if err != nil {
		return "", err
	}
	if s.Incarnation == 0 {
		return "", fmt.Errorf("%s is missing", d.Path(successionFile))
	}
	s.Next, err = place.identity(s.Incarnation)
	if err != nil {
		return "", err
	}
	s.Next.Created = now.UnixMilli()
	s.Next.ArchiveDir = d.storedIdentity().ArchiveDir
	if s.SetAside, err = d.chooseSetAside(now); err != nil {
		return "", err
	}
	if s.SetAside != "" {
		setAside = d.Path(s.SetAside)
	}
	if err := d.writeJSON(successionFile, s); err != nil {
		return "", err
	}
	return setAside, d.completeSuccession()
}

// chooseSetAside returns an unused path under SetAsideDir, or "" if there are no node files to set aside.
func (d *Dir) chooseSetAside(now time.Time) (string, error) {
	names, err := d.lastingContent()
	files := 0
	for _, name := range names {
		err = errors.Join(err, d.walk(name, func(string, os.FileInfo) { files++ }))
	}
	if err != nil || files == 0 {
		return "", err
	}
	used, err := d.list(SetAsideDir)
	const layout = "20060102T150405Z"
	for slices.Contains(used, now.UTC().Format(layout)) {
		now = now.Add(time.Second)
	}
	return d.fs.PathJoin(SetAsideDir, now.UTC().Format(layout)), err
}

// lastingContent lists the node's files, excluding the temporary ones that are removed at startup. NODE comes last.
func (d *Dir) lastingContent() ([]string, error) {
	names, err := d.content()
	names = slices.DeleteFunc(names, func(name string) bool { return name == IncomingDir || name == BackupDir })
	slices.Sort(names)
	return append(names, identityFile), err
}

// completeSuccession performs the remaining steps of a succession that has passed its commit point.
func (d *Dir) completeSuccession() error {
	s, err := d.readSuccession()
	if err != nil || s.Next == nil {
		return err
	}
	if s.SetAside != "" {
		if err := d.setAside(d.Sub(s.SetAside)); err != nil {
			return fmt.Errorf("set the content of %s aside: %w", d.root, err)
		}
		s.SetAside = "" // another attempt would move the new NODE over the old one
		if err := d.writeJSON(successionFile, s); err != nil {
			return err
		}
	}
	d.id = *s.Next
	if err := d.saveIdentity(); err != nil {
		return err
	}
	if err := d.fs.Remove(d.Path(successionFile)); err != nil {
		return err
	}
	return d.Sync()
}

func (d *Dir) setAside(to *Dir) error {
	names, err := d.lastingContent()
	if err != nil {
		return err
	}
	if err := d.Sub(SetAsideDir).makeRoot(); err != nil {
		return err
	}
	return d.moveAll(append(names, markFile), to)
}

// makeRoot durably creates the directory in its parent.
func (d *Dir) makeRoot() error {
	if err := d.fs.MkdirAll(d.root, 0o700); err != nil {
		return err
	}
	return atomicfile.SyncDir(d.fs, d.parent())
}

// moveAll durably moves files and directories. It goes file by file, because a directory may be a mount point or a
// symbolic link to another disk.
func (d *Dir) moveAll(names []string, to *Dir) error {
	if err := to.makeRoot(); err != nil {
		return err
	}
	for _, name := range names {
		info, err := d.fs.Stat(d.Path(name))
		switch {
		case errors.Is(err, os.ErrNotExist):
			continue
		case err != nil:
		case info.IsDir():
			err = d.moveDir(name, to)
		default:
			err = d.moveFile(name, to)
		}
		if err != nil {
			return err
		}
	}
	if err := to.Sync(); err != nil {
		return err
	}
	return d.Sync()
}

func (d *Dir) moveDir(name string, to *Dir) error {
	children, err := d.list(name)
	if err != nil {
		return err
	}
	if err := d.Sub(name).moveAll(children, to.Sub(name)); err != nil {
		return err
	}
	if name == LogDir || name == SnapshotDir { // keep these: they may be mounts of other disks
		return nil
	}
	return d.empty(name)
}

func (d *Dir) moveFile(name string, to *Dir) error {
	err := d.fs.Rename(d.Path(name), to.Path(name))
	if !errors.Is(err, syscall.EXDEV) {
		return err
	}
	if err := vfs.Copy(d.fs, d.Path(name), to.Path(name)); err != nil {
		return err
	}
	if err := to.Sync(); err != nil {
		return err
	}
	return d.fs.Remove(d.Path(name))
}

// LogBytes returns the size of the log's files, as far as they can be listed.
func (d *Dir) LogBytes() (bytes int64) {
	_ = d.walk(LogDir, func(_ string, info os.FileInfo) { bytes += info.Size() })
	return bytes
}

// CheckRoom returns an error unless the disk can hold a second copy of the state and log, plus reserve bytes.
func CheckRoom(fs vfs.FS, root string, reserve uint64) error {
	d := Dir{fs: fs, root: root}
	names, err := d.list("")
	var size uint64
	for _, name := range names {
		if name == LogDir || strings.HasPrefix(name, statePrefix) {
			err = errors.Join(err, d.walk(name, func(_ string, info os.FileInfo) { size += uint64(info.Size()) }))
		}
	}
	if err != nil || size == 0 {
		return err
	}
	usage, err := fs.GetDiskUsage(root)
	if err != nil || usage.AvailBytes >= size+reserve {
		return nil // not every file system knows its size
	}
	return fmt.Errorf("%s has no room for a new state beside the old one: %d MiB are free, and %d MiB are needed. "+
		"Enlarge the volume, or delete what is no longer needed in %s", root, usage.AvailBytes>>20,
		(size+reserve)>>20+1, d.Path(SetAsideDir))
}
