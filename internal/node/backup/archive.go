// Package backup streams backups from a running node (see Manager), and verifies and unpacks them. A backup is a
// checkpoint of the state machine packed into a single file, preceded by a Header.
package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/system/fault"
	"redoubt/raftnode"
	"redoubt/snapshot"
)

// format is the version of Header. Newer versions are rejected.
const format = 1

// Header describes a backup. It is stored as JSON at the start of the archive.
type Header struct {
	Format    int       `json:"format"`
	ID        uint64    `json:"id"` // identifies this backup
	ClusterID uint64    `json:"cluster_id"`
	NodeID    uint64    `json:"node_id"` // the node that made it
	Index     uint64    `json:"index"`   // the last log entry that it includes
	Term      uint64    `json:"term"`
	Time      time.Time `json:"time"`
}

// storedHeader is a Header as it is written.
type storedHeader struct {
	Header
	Origin
}

// Origin places a backup among other copies. Releases up to 0.10.0 write none.
type Origin struct {
	Epochs []history.Epoch `json:"epochs,omitempty"` // of the applied entries, including inherited ones
	Shard  uint32          `json:"shard,omitempty"`
}

var errHeaderRead = errors.New("the header has been read")

// Describe reads only the start of a backup, and returns the Copy that it stands for, and its shard or 0.
func Describe(r io.Reader) (_ history.Copy, shard uint32, _ error) {
	var h storedHeader
	err := snapshot.CheckArchive(r, func(header []byte) error {
		return cmp.Or(h.decode(header), json.Unmarshal(header, &h), errHeaderRead)
	})
	if !errors.Is(err, errHeaderRead) {
		return history.Copy{}, 0, err
	}
	c := history.Copy{Holder: history.Backup, Cluster: h.ClusterID, Timeline: history.Timeline{Epochs: h.Epochs}}
	c = c.UpTo(h.Index, history.Write{Index: h.Index, Time: h.Time.UnixMilli()})
	c.Term = h.Term
	return c, h.Shard, nil
}

// Reader reads the plaintext of a stored backup.
type Reader struct {
	io.Reader
	Bytes int64 // as stored
}

// ErrEncrypted means that ReadAt lacks the key of a backup.
var ErrEncrypted = errors.New("the backup is encrypted: give its private key with Config.RestoreIdentities")

// ReadAt passes the backup in a file or an S3 object to read.
func ReadAt(
	ctx context.Context, name string, s3 objectstore.S3Options, keys archive.Identities, read func(*Reader) error,
) error {
	file, size, err := objectstore.OpenObject(ctx, name, s3)
	if err != nil {
		return err
	}
	defer file.Close()
	plain, err := keys.Decrypt(file)
	if errors.Is(err, archive.ErrIdentity) {
		return ErrEncrypted
	} else if err != nil {
		return err
	}
	return read(&Reader{plain, size})
}

// decode reads the header of an archive.
func (h *Header) decode(header []byte) error {
	err := json.Unmarshal(header, h)
	if h.Format > format { // the format of other fields may have changed
		return fmt.Errorf("the backup has format %d: %w, this one reads up to %d",
			h.Format, fault.ErrNewerCopy, format)
	}
	if err != nil {
		return fmt.Errorf("%w: header: %w", snapshot.ErrCorrupt, err)
	}
	return nil
}

// Check reads a backup to its end, verifies its checksums, and returns its header.
func Check(r io.Reader) (Header, error) {
	var h Header
	return h, snapshot.CheckArchive(r, h.decode)
}

// Verify reads a backup of the given size to its end, and checks everything that a restore would. It unpacks the
// backup into a temporary directory. If that lacks free space, Verify falls back to Check, and whole is false.
func Verify(r io.Reader, bytes int64) (h Header, whole bool, err error) {
	dir, err := os.MkdirTemp("", "redoubt-verify-*")
	if err == nil {
		defer os.RemoveAll(dir)
		usage, usageErr := vfs.Default.GetDiskUsage(dir)
		whole = usageErr == nil && bytes < int64(usage.AvailBytes/2)
	}
	if !whole {
		h, err = Check(r)
		return h, false, err
	}
	return h, true, oneline.Error(Unpack(vfs.Default, r, filepath.Join(dir, datadir.FirstState), &h))
}

// Unpack reads a backup into a new state directory, and verifies the state.
func Unpack(fs vfs.FS, r io.Reader, dir string, h *Header) error {
	if err := snapshot.ReadArchive(r, fs, dir, h.decode); err != nil {
		return err
	}
	_, meta, err := fsm.Inspect(fs, dir)
	if err != nil {
		return err
	}
	// Check the version first: rows from an unknown cluster version could look like damage.
	if _, err := raftnode.StateVersion(meta); err != nil {
		return err
	}
	return fsm.Verify(fs, dir)
}

// checkedFS verifies each sstable before opening it. A backup's checksums cover the bytes as read, so they would not
// reveal damage that was already on disk.
type checkedFS struct{ vfs.FS }

func (fs checkedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if err := fsm.VerifyTable(fs.FS, name); err != nil {
		return nil, err
	}
	return fs.FS.Open(name, options...)
}
