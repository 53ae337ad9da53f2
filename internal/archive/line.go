package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/system/fault"
)

// format is the version of the layout, the manifests and the segments. Newer versions are rejected.
const format = 1

const (
	rootName = "redoubt-archive.json"
	linesDir = "lines/"
)

// Volume returns an object store for an archive in a directory. It fails while the directory is unmounted or moved.
// existed says that the directory is known to have held an archive.
func Volume(dir objectstore.Dir, existed bool) objectstore.Store {
	return objectstore.NewVolume(dir, existed, rootName, linesDir)
}

// Permanent errors.
var (
	ErrUnrelated = errors.New("the archive belongs to another cluster")
	ErrNewer     = fmt.Errorf("%w", fault.ErrNewerCopy)
	ErrDamaged   = errors.New("damaged")
)

// ClusterID is the ID of a cluster. Its text is hexadecimal, as in INFO.
type ClusterID uint64

func (id ClusterID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText implements encoding.TextMarshaler.
func (id ClusterID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ClusterID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil {
		return fmt.Errorf("%q is not the id of a cluster, which has 16 hexadecimal digits", text)
	}
	*id = ClusterID(n)
	return nil
}

// root is the manifest that identifies an archive.
type root struct {
	Format  int       `json:"format"`
	Founder ClusterID `json:"founder"` // the cluster that wrote first
}

// Line is the manifest of a timeline, which is the archived history of one cluster.
type Line struct {
	Format  int       `json:"format"`
	Cluster ClusterID `json:"cluster"`
	// Parent is the cluster from which this one was restored, or 0. ParentIndex is the last entry inherited from it.
	Parent      ClusterID `json:"parent,omitempty"`
	ParentIndex uint64    `json:"parent_index,omitempty"`
	Created     time.Time `json:"created"`
	// Supersedes are the timelines that were in service until this one began. After a restore to an earlier timeline,
	// the parent is not among them.
	Supersedes []ClusterID `json:"supersedes,omitempty"`
	// RestoredTo is the time to which the cluster was automatically restored, or zero.
	RestoredTo   time.Time `json:"restored_to,omitzero"`
	Installation string    `json:"installation,omitempty"`
	// Closes has the last index of each superseded timeline, if the operator has given those up by a recovery token.
	Closes  map[ClusterID]uint64 `json:"closes,omitempty"`
	Descent history.Descent      `json:"descent,omitzero"`
}

func lineName(id ClusterID) string { return linesDir + id.String() + ".json" }
func logDir(id ClusterID) string   { return id.String() + "/log/" }
func basesDir(id ClusterID) string { return id.String() + "/bases/" }
func filesDir(id ClusterID) string { return id.String() + "/files/" }

// spareLineName names the backup copy of a timeline's manifest. No node could reconstruct the creation time or the
// superseded timelines.
func spareLineName(id ClusterID) string { return id.String() + "/line.json" }

// getLine reads a timeline's manifest, falling back to the backup copy if it is missing or damaged.
func getLine(ctx context.Context, store objectstore.Store, id ClusterID) (Line, error) {
	line, err := getLineAt(ctx, store, lineName(id), id)
	if !IsLoss(err) {
		return line, err
	}
	line, spareErr := getLineAt(ctx, store, spareLineName(id), id)
	if !IsLoss(spareErr) {
		return line, spareErr
	}
	return Line{Cluster: id}, err
}

func getLineAt(ctx context.Context, store objectstore.Store, name string, id ClusterID) (line Line, _ error) {
	err := getManifest(ctx, store, name, &line)
	if err == nil && line.Cluster != id {
		err = fmt.Errorf("%s is %w: it describes another timeline than its name says", name, ErrDamaged)
	}
	return line, err
}

// EncryptionMark returns the name of the marker object that exists once any writer has encrypted to the timeline.
func EncryptionMark(id ClusterID) string { return linesDir + id.String() + ".encrypted" }

// getManifest reads a JSON object that has the field "format".
func getManifest(ctx context.Context, store objectstore.Store, name string, into any) error {
	text, err := objectstore.ReadAll(ctx, store, name)
	if err != nil {
		return getError(name, err)
	}
	var head struct{ Format int }
	if json.Unmarshal(text, &head) == nil && head.Format > format { // the other fields may have changed
		return newerError(name, head.Format)
	}
	if err := json.Unmarshal(text, into); err != nil || head.Format < 1 {
		return fmt.Errorf("%s is %w: it is not a manifest", name, ErrDamaged)
	}
	return nil
}

func newerError(name string, found int) error {
	return fmt.Errorf("%s has format %d: %w, this one reads up to %d", name, found, ErrNewer, format)
}

func putManifest(ctx context.Context, store objectstore.Store, name string, manifest any) error {
	text, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return err
	}
	return put(ctx, store, name, append(text, '\n'))
}

// exists reports whether a listing shows an object.
func exists(ctx context.Context, store objectstore.Store, name string) (bool, error) {
	for o, err := range store.List(ctx, name, "") {
		return o.Name == name, err
	}
	return false, nil
}

// unlessStored ignores a write error if the object exists. A write-protected bucket refuses to overwrite an object
// stored by another node, or by an attempt whose reply was lost.
func unlessStored(ctx context.Context, store objectstore.Store, name string, failure error) error {
	if failure == nil || errors.Is(failure, context.DeadlineExceeded) {
		return failure
	}
	if found, err := exists(ctx, store, name); err != nil || !found {
		return failure
	}
	return nil
}

func put(ctx context.Context, store objectstore.Store, name string, content []byte) error {
	err := store.Put(ctx, name, bytes.NewReader(content), int64(len(content)))
	if err := unlessStored(ctx, store, name, err); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
