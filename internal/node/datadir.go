package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/atomicfile"
	"redoubt/internal/failpoint"
	"redoubt/internal/predecessor"
	"redoubt/raftnode"
)

// The versions of the layout of the data directory. Newer ones are refused.
const (
	// dirFormat is that of a new directory. Its log notes what was acknowledged; opening a directory of version 1 adds that.
	dirFormat = 2
	// piecesFormat is reached with cluster version 2: see raftlog.Options.BeforePieces.
	piecesFormat = 3
)

// Names in a data directory.
const (
	lockFile     = "LOCK"      // held while a process uses the directory
	identityFile = "NODE"      // the identity of the node
	stateFile    = "STATE"     // the name of the current state
	logDir       = "log"       // raft log
	snapshotDir  = "snapshots" // the newest snapshot
	incomingDir  = "incoming"  // a snapshot that is being received
	backupDir    = "backups"   // checkpoints that backups are read from
	statePrefix  = "state-"    // begins the names of states
)

// identity says which node the directory belongs to. Only the ids count, and the members in the state: Cluster may
// have other addresses at the next start. Initialized is set once log and state exist: if one of
// them is missing after that, it was lost.
type identity struct {
	Format      int    `json:"format"`
	ClusterID   uint64 `json:"cluster_id"`
	NodeID      uint64 `json:"node_id"`
	Incarnation uint64 `json:"incarnation"`
	Cluster     string `json:"cluster"` // Config.Cluster of the first start
	Initialized bool   `json:"initialized"`
	// Others says that the cluster has other members, which may know what this node has forgotten.
	Others bool `json:"others,omitempty"`
	// Peers are the addresses of those members. They may be old: only the state and the log count.
	Peers map[uint64]string `json:"peers,omitempty"`
	// Members are those of the cluster when the node joined it. It gets its first state from them.
	Members json.RawMessage `json:"members,omitempty"`
}

// dataDir is an open data directory.
type dataDir struct {
	fs   vfs.FS
	rand func() uint64
	root string
	id   identity
	lock io.Closer

	noting sync.Mutex // held to change id while the node runs
}

// HasData tells whether a directory belongs to a node.
func HasData(dir string) bool {
	_, err := vfs.Default.Stat(vfs.Default.PathJoin(dir, identityFile))
	return err == nil
}

// NodeIn returns the number of the node that a directory belongs to, or 0 if it has yet to get one.
func NodeIn(dir string) uint64 {
	d := dataDir{fs: vfs.Default, root: dir}
	body, err := d.read(identityFile)
	if err != nil || d.decode(body) != nil || !d.id.Initialized {
		return 0
	}
	return d.id.NodeID
}

// openDataDir locks the directory, creates it if it is missing, and reads or creates its identity.
func openDataDir(fs vfs.FS, rand func() uint64, cfg Config) (*dataDir, error) {
	d, err := lockDataDir(fs, rand, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	err = d.identify(cfg)
	if err == nil && !d.id.Initialized {
		// If a power cut removed the new directory, the next start would create another incarnation.
		err = atomicfile.SyncDir(fs, d.parent())
	}
	if err == nil {
		err = errors.Join(fs.RemoveAll(d.path(backupDir)), fs.RemoveAll(d.path(replacementDir))) // of a process that has ended
	}
	if err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	return d, nil
}

// lockDataDir locks the directory, and creates it if it is missing. It completes a replacement of its content.
func lockDataDir(fs vfs.FS, rand func() uint64, root string) (*dataDir, error) {
	d := &dataDir{fs: fs, rand: rand, root: root}
	if err := fs.MkdirAll(d.root, 0o700); err != nil { // only for this user: it has all data, and hashes of passwords
		return nil, fmt.Errorf("make data directory: %w", err)
	}
	var err error
	d.lock, err = predecessor.Await(func() (io.Closer, error) { return fs.Lock(d.path(lockFile)) })
	if errors.As(err, new(syscall.Errno)) && !errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("data directory %s is not writable: %w", d.root, err)
	} else if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process: stop that one, or choose another directory: %w", d.root, err)
	}
	if err := d.resume(); err != nil {
		return nil, errors.Join(fmt.Errorf("complete the recovery of %s: %w", d.root, err), d.lock.Close())
	}
	return d, nil
}

func (d *dataDir) path(name string) string { return d.fs.PathJoin(d.root, name) }

func (d *dataDir) identify(cfg Config) error {
	body, err := d.read(identityFile)
	if d.missing(identityFile) {
		return d.create(cfg)
	}
	if err != nil {
		return err
	}
	if err := d.decode(body); err != nil {
		return err
	}
	if d.id.NodeID == 0 {
		if cfg.joining {
			return nil
		}
		return fmt.Errorf("data directory %s is of a node that has not finished joining a cluster: start it with redoubt.Join", d.root)
	}
	given := len(cfg.Cluster) > 0
	switch {
	case d.id.NodeID != cfg.ID && (given || cfg.ID != 1):
		return fmt.Errorf("data directory %s belongs to node %d, not to node %d: choose the directory of this node, or leave "+
			"Config.ID and Config.Cluster out", d.root, d.id.NodeID, cfg.ID)
	case given && !d.id.Initialized && d.id.Cluster != FormatCluster(cfg.Cluster):
		return fmt.Errorf("data directory %s was begun for the cluster %q, not for %q, and has no data yet: remove it",
			d.root, d.id.Cluster, FormatCluster(cfg.Cluster))
	case len(cfg.Cluster) > 1 && !d.hasOthers():
		return fmt.Errorf("data directory %s belongs to node %d, which is a cluster of its own: leave Config.Cluster out, and "+
			"let the other nodes join it with redoubt.Join", d.root, d.id.NodeID)
	}
	return nil
}

// decode reads the identity of the directory.
func (d *dataDir) decode(body []byte) error {
	err := json.Unmarshal(body, &d.id)
	if d.id.Format > piecesFormat { // the format of other fields may have changed
		return fmt.Errorf("data directory %s has format %d: it was written by a newer version, this one reads up to %d: start the newer build",
			d.root, d.id.Format, piecesFormat)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.path(identityFile), err)
	}
	return nil
}

// create gives an empty directory its identity.
func (d *dataDir) create(cfg Config) error {
	names, err := d.fs.List(d.root)
	if err != nil {
		return fmt.Errorf("list data directory: %w", err)
	}
	for _, name := range names {
		if name == logDir || name == stateFile || strings.HasPrefix(name, statePrefix) {
			return fmt.Errorf("data directory %s holds %s but no %s file: it is damaged", d.root, name, identityFile)
		}
	}
	d.id = identity{Format: dirFormat, NodeID: cfg.ID, Incarnation: d.rand() | 1, Cluster: FormatCluster(cfg.Cluster)}
	d.id.Others = len(cfg.Cluster) > 1
	switch {
	case cfg.joining: // the cluster will give it an id
		d.id.NodeID = 0
	case len(cfg.Cluster) > 0:
		d.id.ClusterID = clusterID(cfg.Cluster)
	default:
		d.id.ClusterID = d.rand() | 1
	}
	return d.saveIdentity()
}

// notePeers stores the other members, before they can acknowledge anything.
func (d *dataDir) notePeers(members []byte) error {
	d.noting.Lock()
	defer d.noting.Unlock()
	peers, err := raftnode.PeersOf(members, d.id.NodeID)
	if err != nil || maps.Equal(peers, d.id.Peers) && d.id.Others == (len(peers) > 0) {
		return err
	}
	d.id.Peers, d.id.Others = peers, len(peers) > 0
	return d.saveIdentity()
}

// notePieces keeps the first release away from a log that it would destroy.
func (d *dataDir) notePieces() error {
	d.noting.Lock()
	defer d.noting.Unlock()
	if d.id.Format >= piecesFormat {
		return nil
	}
	d.id.Format = piecesFormat
	return d.saveIdentity()
}

// hasOthers says whether the cluster has other members, or was founded with them.
func (d *dataDir) hasOthers() bool {
	founders, err := ParseCluster(d.id.Cluster)
	return d.id.Others || err == nil && len(founders) > 1
}

func (d *dataDir) parent() string {
	if dir := d.fs.PathDir(d.root); dir != "" {
		return dir
	}
	return "."
}

func (d *dataDir) saveIdentity() error {
	body, err := json.Marshal(d.id)
	if err != nil {
		return err
	}
	return d.write(identityFile, body)
}

// state returns the directory name of the current state, or "" before there is one.
func (d *dataDir) state() (string, error) {
	body, err := d.read(stateFile)
	if d.missing(stateFile) {
		if d.id.Initialized {
			return "", fmt.Errorf("%s is missing: the data directory is damaged", d.path(stateFile))
		}
		return "", nil
	}
	if err != nil {
		return "", err
	}
	name := string(body)
	if _, err := d.fs.Stat(d.path(name)); err != nil || !strings.HasPrefix(name, statePrefix) {
		return "", fmt.Errorf("%s names the state directory %q, which is missing: the data directory is damaged",
			d.path(stateFile), name)
	}
	return name, nil
}

// prune removes states that a crash has left behind.
func (d *dataDir) prune(current string) error {
	names, err := d.fs.List(d.root)
	if err != nil {
		return fmt.Errorf("list data directory: %w", err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, statePrefix) && name != current {
			if err := d.fs.RemoveAll(d.path(name)); err != nil {
				return fmt.Errorf("remove old state: %w", err)
			}
		}
	}
	return nil
}

func (d *dataDir) missing(name string) bool {
	_, err := d.fs.Stat(d.path(name))
	return errors.Is(err, errNotExist)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// read returns the content of a small file. The file has the content in its first line and the checksum in the
// second.
func (d *dataDir) read(name string) ([]byte, error) {
	data, err := atomicfile.ReadIn(d.fs, d.path(name))
	if err != nil {
		return nil, err
	}
	body, sum, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != checksum(body) {
		return nil, fmt.Errorf("%s is damaged: checksum mismatch at offset %d", d.path(name), len(body)+1)
	}
	return body, nil
}

// write replaces a small file atomically and durably.
func (d *dataDir) write(name string, body []byte) error {
	data := append(append(bytes.Clone(body), '\n'), checksum(body)...)
	// As a method value the failpoint would leave a symbol in releases.
	ready := func() error { return failpoint.FileRenameBefore.Err() }
	if err := atomicfile.WriteIn(d.fs, d.path(name), data, ready); err != nil {
		return fmt.Errorf("replace %s: %w", d.path(name), err)
	}
	return nil
}

// sync makes the names of the files in the directory durable.
func (d *dataDir) sync() error { return atomicfile.SyncDir(d.fs, d.root) }

func checksum(body []byte) string {
	return fmt.Sprintf("crc32c %08x\n", crc32.Checksum(body, castagnoli))
}
