// Package datadir manages a node's data directory: its lock, the node's identity, and the pointer to the current state.
// Every change is atomic, so a crash leaves either the old or the new contents. docs/reference/data-directory.md lists
// the files.
//
//	datadir.go      Dir, Identity and the directory layout
//	inspect.go      classifies a directory without locking it
//	mark.go         records damage for the next startup
//	succession.go   switches to a new incarnation, setting the old contents aside
//	replacement.go  replaces all contents atomically, for recovery
//	fill.go         installs a restore in the same way
//	restored.go     the identity of a restored node
//	manifest.go     verifies Pebble's MANIFEST before Pebble opens it
//	endpoints.go    saves the peers' addresses across a restart
package datadir

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/fault"
	"redoubt/internal/system/predecessor"
	"redoubt/raftnode"
)

// Formats of the data directory. A directory with a newer format is rejected.
const (
	// dirFormat is the format of a new directory. Its log records what was acknowledged. Opening a directory of format
	// 1 upgrades it.
	dirFormat = 2
	// piecesFormat is reached with cluster version 2: see raftlog.Options.BeforePieces.
	piecesFormat = 3
)

// Names in a data directory.
const (
	lockFile     = "LOCK"      // held while a process uses the directory
	identityFile = "NODE"      // the identity of the node
	stateFile    = "STATE"     // the name of the current state
	LogDir       = "log"       // raft log
	SnapshotDir  = "snapshots" // the newest snapshot
	IncomingDir  = "incoming"  // a snapshot that is being received
	BackupDir    = "backups"   // checkpoints that backups are read from
	statePrefix  = "state-"    // followed by a number that grows with each installed snapshot
	// RolloverFile holds the secret and TLS rollover state. It survives a replacement of the contents.
	RolloverFile = "ROLLOVER"
	// FirstState is the name of the state in a new directory.
	FirstState = statePrefix + "1"
	// BeforeRecovery is a complete data directory, which `redoubt recover` of a release up to 0.11.0 has replaced.
	BeforeRecovery = "before-recovery"
)

// Identity says which node a directory belongs to. It is the content of the file NODE. Only the IDs identify the node;
// its addresses may change between starts. Initialized is set once the log and the state exist, so a log or state that
// is missing after that was lost.
type Identity struct {
	Format      int    `json:"format"`
	ClusterID   uint64 `json:"cluster_id"`
	NodeID      uint64 `json:"node_id"`
	Incarnation uint64 `json:"incarnation"`
	Cluster     string `json:"cluster"` // Config.Cluster of the first start
	Initialized bool   `json:"initialized"`
	// Created is when the directory got its identity, in Unix milliseconds. It is 0 in the directories of releases
	// up to 0.11.0.
	Created int64 `json:"created,omitempty"`
	// FounderID is the ID under which Config.Cluster lists the node, if the cluster has given it another one.
	FounderID uint64 `json:"founder_id,omitempty"`
	// Others is set if the cluster has other members, which may remember what this node has lost.
	Others bool `json:"others,omitempty"`
	// Restored is set if the node began with the state of another cluster, taken from a backup or from a surviving
	// node.
	Restored bool `json:"restored,omitempty"`
	// Parent is the cluster from whose state this node's cluster was restored or recovered. A node that joins learns it
	// from the other members.
	Parent Parent `json:"parent,omitzero"`
	// Descent is shared by all members of a restored or recovered cluster, like Parent.
	Descent history.Descent `json:"descent,omitzero"`
	// Installation is the name under which the directory runs. It is nil until the node has peers, other shards or an
	// archive, which are all that a copy could harm. RenamedFrom is the previous name, which the archive may show.
	Installation *string `json:"installation,omitempty"`
	RenamedFrom  *string `json:"renamed_from,omitempty"`
	// Superseded tells the next startup that the node has seen the successor of its cluster.
	Superseded bool `json:"superseded,omitempty"`
	// Quarantine is what the restored cluster awaits before it serves keys, or nil.
	Quarantine *Quarantine `json:"hold,omitempty"`
	// HasLine is set once a restored node has opened its cluster's timeline in an archive.
	HasLine bool `json:"has_line,omitempty"`
	// These times keep release 0.11.0 from acting on --overwrite-to again. They must survive, in case a rollback brings
	// back both that release and its settings.
	SpentMoment   int64 `json:"spent_moment,omitempty"`
	RefusedMoment int64 `json:"refused_moment,omitempty"`
	// ArchiveDir is the last directory in which the node has opened an archive. If that directory is empty, its volume
	// is probably not mounted.
	ArchiveDir string `json:"archive_dir,omitempty"`
	// Peers are the addresses of the other members. They are hints that may be outdated; the state and the log are
	// authoritative.
	Peers map[uint64]string `json:"peers,omitempty"`
	// Members is the membership of the cluster when the node joined. The node receives its first state from these
	// members.
	Members json.RawMessage `json:"members,omitempty"`
}

// Parent identifies the cluster from which this one was restored or recovered. It is zero if there is none.
type Parent struct {
	ClusterID uint64 `json:"cluster_id"`
	Index     uint64 `json:"index"` // the last entry that the two clusters share
	// Fork identifies the history fork that the operator resolved with this recovery, or is 0.
	Fork history.ForkID `json:"fork,omitempty"`
	Restoration
}

// Copy returns the part of the directory's history.Copy that does not depend on its log.
func (id Identity) Copy() history.Copy {
	c := history.Copy{
		Holder:      history.Holder{Node: cmp.Or(id.NodeID, history.UnknownNode)},
		Cluster:     id.ClusterID,
		Parent:      history.Ancestor{Cluster: id.Parent.ClusterID, Index: id.Parent.Index, Fork: id.Parent.Fork},
		Descent:     id.Descent,
		Incarnation: id.Incarnation,
	}
	if id.Installation != nil {
		c.Installation = *id.Installation
	}
	c.RenamedFrom = id.Descent.Consent.RenamedFrom
	if id.RenamedFrom != nil {
		c.RenamedFrom = *id.RenamedFrom
	}
	return c
}

// NameIn returns the name of the directory when an installation holds it. A directory without a name adopts any.
func (id Identity) NameIn(installation string) string { return *cmp.Or(id.Installation, &installation) }

// UpToDate reports whether a node has completed a start in the directory with the current format.
func (id Identity) UpToDate() bool { return id.Initialized && id.Format >= dirFormat }

// Options say which node is expected in a directory.
type Options struct {
	Root      string
	NodeID    uint64
	Cluster   map[uint64]string // the initial members; empty for a single or joined node
	Existing  bool              // the directory must have an identity
	ClusterID uint64            // for a new identity; 0: derived from Cluster, or random without one
	Now       time.Time         // likewise
	// ShortOfSpace removes the snapshots, which may pin the space that the node needs in order to start.
	ShortOfSpace bool

	Installation string
	HasArchive   bool
	RenamedFrom  *string // set if the operator has confirmed that Installation is a new name of the same cluster
}

// Dir is an open data directory.
type Dir struct {
	fs   vfs.FS
	rand func() uint64
	root string
	id   Identity
	lock io.Closer

	installation *string // from Options; nil if the directory was only locked

	mu sync.Mutex // guards id while the node runs
}

// HasData reports whether a directory belongs to a node.
func HasData(dir string) bool { return Check(vfs.Default, dir) == nil }

// Check returns an error unless root is the data directory of a node.
func Check(fs vfs.FS, root string) error {
	_, err := fs.Stat(fs.PathJoin(root, identityFile))
	return err
}

// NodeIn returns the ID of the node that a directory belongs to, or 0 if it has none yet.
func NodeIn(dir string) uint64 { return IdentityIn(dir).NodeID }

// IdentityIn returns the identity of a directory on which a node has started, or else zero.
func IdentityIn(dir string) Identity {
	d := Dir{fs: vfs.Default, root: dir}
	if d.ReadIdentity() != nil || !d.id.Initialized {
		return Identity{}
	}
	return d.id
}

// Open locks the directory, creates it if it is missing, and reads or creates its identity.
func Open(fs vfs.FS, rand func() uint64, opts Options) (*Dir, error) {
	d, err := Lock(fs, rand, opts.Root)
	if err != nil {
		return nil, err
	}
	err = d.identify(opts)
	if err == nil && opts.ShortOfSpace {
		err = errors.Join(d.empty(SnapshotDir), d.empty(IncomingDir))
	}
	d.installation = &opts.Installation
	if err == nil && opts.RenamedFrom != nil {
		err = d.amend(func(id *Identity) {
			id.Installation = d.installation
			id.RenamedFrom = opts.RenamedFrom
		})
	}
	if err == nil && (d.HasPeers() || opts.HasArchive) {
		err = d.RecordInstallation()
	}
	if err == nil && d.id.Superseded { // the startup has found the successor gone
		err = d.amend(func(id *Identity) { id.Superseded = false })
	}
	if err == nil && !d.id.Initialized {
		// If a power cut removed the new directory, the next start would create another incarnation.
		err = atomicfile.SyncDir(fs, d.parent())
	}
	if err == nil { // an earlier process may have left these
		err = errors.Join(fs.RemoveAll(d.Path(BackupDir)), fs.RemoveAll(d.Path(replacementDir)),
			fs.RemoveAll(d.Path(markFile)))
	}
	if err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	return d, nil
}

// Lock locks the directory, and creates it if it is missing. It completes an interrupted replacement of the content.
func Lock(fs vfs.FS, rand func() uint64, root string) (*Dir, error) {
	d := &Dir{fs: fs, rand: rand, root: root}
	if err := fs.MkdirAll(d.root, 0o700); err != nil { // private: it holds all data and password hashes
		return nil, fmt.Errorf("make data directory: %w", err)
	}
	var err error
	d.lock, err = predecessor.Await(func() (io.Closer, error) { return fs.Lock(d.Path(lockFile)) })
	if errors.As(err, new(syscall.Errno)) && !errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("data directory %s is not writable: %w", d.root, err)
	} else if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process: stop that one, "+
			"or choose another directory: %w", d.root, err)
	}
	d.makePrivate()
	if err := d.resume(); err != nil {
		return nil, errors.Join(fmt.Errorf("complete the recovery of %s: %w", d.root, err), d.lock.Close())
	}
	return d, nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// FS returns the file system of the directory.
func (d *Dir) FS() vfs.FS { return d.fs }

// Path returns the path of a file in the directory.
func (d *Dir) Path(name string) string { return d.fs.PathJoin(d.root, name) }

// Identity returns a copy of the identity. It waits while a change of the identity is being written.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id
}

// MarkInitialized records that the log and the state exist in the current format.
func (d *Dir) MarkInitialized() error {
	return d.amend(func(id *Identity) {
		id.Initialized = true
		id.Format = max(id.Format, dirFormat)
	})
}

func (d *Dir) identify(opts Options) error {
	if d.Missing(identityFile) {
		return d.create(opts)
	}
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	given := len(opts.Cluster) > 0
	switch {
	case d.id.NodeID != opts.NodeID && d.id.FounderID != opts.NodeID && (given || opts.NodeID != 1):
		return fmt.Errorf("data directory %s belongs to node %d, not to node %d: choose the directory of this "+
			"node, or leave Config.ID and Config.Cluster out", d.root, d.id.NodeID, opts.NodeID)
	case given && !d.id.Initialized && d.id.Members == nil && d.id.Cluster != FormatCluster(opts.Cluster):
		return fmt.Errorf("data directory %s was begun for the cluster %q, not for %q, and has no data yet: remove it",
			d.root, d.id.Cluster, FormatCluster(opts.Cluster))
	case len(opts.Cluster) > 1 && !d.HasPeers():
		return fmt.Errorf("data directory %s belongs to node %d, which is a cluster of its own: leave "+
			"Config.Cluster out, and let the other nodes join it with redoubt.Join", d.root, d.id.NodeID)
	}
	return nil
}

// ReadIdentity reads the identity of the directory.
func (d *Dir) ReadIdentity() error {
	body, err := d.read(identityFile)
	if err != nil {
		return err
	}
	err = json.Unmarshal(body, &d.id)
	if d.id.Format > piecesFormat { // the format of other fields may have changed
		return fault.Remedyf(
			"data directory %s has format %d: it was %w, this one reads up to %d: start the newer build",
			d.root, d.id.Format, fault.ErrNewerData, piecesFormat)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.Path(identityFile), err)
	}
	return nil
}

// create gives an empty directory its identity.
func (d *Dir) create(opts Options) error {
	if err := d.checkUnused(); err != nil {
		return err
	}
	if opts.Existing {
		return fault.Remedyf("%s is missing, and nothing was bootstrapped: start the node again", d.Path(identityFile))
	}
	d.id = Identity{
		Format:      dirFormat,
		NodeID:      opts.NodeID,
		Incarnation: d.rand() | 1,
		Cluster:     FormatCluster(opts.Cluster),
		Created:     opts.Now.UnixMilli(),
	}
	d.id.Others = len(opts.Cluster) > 1
	switch {
	case opts.ClusterID != 0:
		d.id.ClusterID = opts.ClusterID
	case len(opts.Cluster) > 0:
		d.id.ClusterID = DerivedClusterID(opts.Cluster, "")
	default:
		d.id.ClusterID = d.rand() | 1
	}
	return d.saveIdentity()
}

// RecordPeers stores the other members of a membership. It must be called before they can acknowledge anything.
func (d *Dir) RecordPeers(members []byte) error {
	old := d.Identity()
	peers, err := raftnode.PeersOf(members, old.NodeID)
	if err != nil || maps.Equal(peers, old.Peers) && old.Others == (len(peers) > 0) {
		return err
	}
	if err := d.RecordInstallation(); err != nil {
		return err
	}
	return d.amend(func(id *Identity) {
		id.Peers = peers
		id.Others = len(peers) > 0
	})
}

// RecordInstallation stores the installation name, unless the directory has one.
func (d *Dir) RecordInstallation() error {
	if d.Identity().Installation != nil {
		return nil
	}
	return d.amend(func(id *Identity) { id.Installation = d.installation })
}

// RecordSuperseded sets Identity.Superseded.
func (d *Dir) RecordSuperseded() error {
	return d.amend(func(id *Identity) { id.Superseded = true })
}

// RecordParent stores the parent of the cluster, unless the directory has one.
func (d *Dir) RecordParent(parent Parent) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.id.Parent != (Parent{}) {
		return nil
	}
	d.id.Parent = parent
	return d.saveIdentity()
}

// RecordArchiveDir stores the directory in which the node has opened an archive.
func (d *Dir) RecordArchiveDir(dir string) error {
	if d.Identity().ArchiveDir == dir {
		return nil
	}
	return d.amend(func(id *Identity) { id.ArchiveDir = dir })
}

// RecordPieces raises the directory format, to lock out the first release, which would destroy the log.
func (d *Dir) RecordPieces() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.id.Format >= piecesFormat {
		return nil
	}
	d.id.Format = piecesFormat
	return d.saveIdentity()
}

// HasPeers reports whether the cluster has other members, or was bootstrapped with other members.
func (d *Dir) HasPeers() bool { return d.id.HasPeers() }

// HasPeers is Dir.HasPeers for a directory that is not open.
func (id Identity) HasPeers() bool {
	founders, err := ParseCluster(id.Cluster)
	return id.Others || err == nil && len(founders) > 1
}

func (d *Dir) parent() string {
	if dir := d.fs.PathDir(d.root); dir != "" {
		return dir
	}
	return "."
}

func (d *Dir) saveIdentity() error { return d.writeJSON(identityFile, d.id) }

// CurrentState returns the directory name of the current state, or "" if there is none yet.
func (d *Dir) CurrentState() (string, error) {
	body, err := d.read(stateFile)
	if d.Missing(stateFile) {
		if d.id.Initialized {
			return "", damage.Errorf("%s is missing: the data directory is damaged", d.Path(stateFile))
		}
		return "", nil
	}
	if err != nil {
		return "", err
	}
	name := string(body)
	if d.Missing(name) || !strings.HasPrefix(name, statePrefix) {
		return "", damage.Errorf("%s names the state directory %q, which is missing: the data directory is damaged",
			d.Path(stateFile), name)
	}
	return name, nil
}

// SetCurrentState makes a state the current one, atomically and durably.
func (d *Dir) SetCurrentState(name string) error { return d.write(stateFile, []byte(name)) }

// NextState returns the name of the state that follows the named one.
func NextState(name string) (string, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, statePrefix), 10, 64)
	if err != nil {
		return "", fmt.Errorf("state directory %q: %w", name, err)
	}
	return statePrefix + strconv.FormatUint(n+1, 10), nil
}

// PruneStates removes all states but the current one. A crash may have left them behind.
func (d *Dir) PruneStates(current string) error {
	names, err := d.fs.List(d.root)
	if err != nil {
		return fmt.Errorf("list data directory: %w", err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, statePrefix) && name != current {
			if err := d.fs.RemoveAll(d.Path(name)); err != nil {
				return fmt.Errorf("remove old state: %w", err)
			}
		}
	}
	return nil
}

// Missing reports whether the directory lacks a file.
func (d *Dir) Missing(name string) bool {
	_, err := d.fs.Stat(d.Path(name))
	return errors.Is(err, os.ErrNotExist)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// read returns the content of a small file. The file has the content in its first line and the checksum in the
// second.
func (d *Dir) read(name string) ([]byte, error) {
	data, err := atomicfile.ReadIn(d.fs, d.Path(name))
	if err != nil {
		return nil, err
	}
	body, sum, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != checksum(body) {
		return nil, damage.Errorf("%s is damaged: checksum mismatch at offset %d", d.Path(name), len(body)+1)
	}
	return body, nil
}

// write replaces a small file atomically and durably.
func (d *Dir) write(name string, body []byte) error {
	data := append(append(bytes.Clone(body), '\n'), checksum(body)...)
	// A closure is used because the failpoint, as a method value, would leave a symbol in release builds.
	ready := func() error { return failpoint.FileRenameBefore.Err() }
	if err := atomicfile.WriteIn(d.fs, d.Path(name), data, ready); err != nil {
		return fmt.Errorf("replace %s: %w", d.Path(name), err)
	}
	return nil
}

// Sync fsyncs the directory.
func (d *Dir) Sync() error { return atomicfile.SyncDir(d.fs, d.root) }

func checksum(body []byte) string {
	return fmt.Sprintf("crc32c %08x\n", crc32.Checksum(body, castagnoli))
}
