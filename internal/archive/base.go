package archive

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/archive/objectstore"
)

// Base identifies a base snapshot: a copy of the state as of one log entry. Both fields are encoded in its object name.
type Base struct {
	Index uint64 `json:"index"`
	// Time is the cluster's wall-clock time when the snapshot was taken. It contains no later entry.
	Time time.Time `json:"time"`
}

// Manifest lists the files of a base snapshot. It is uploaded after them, and so commits the snapshot.
type Manifest struct {
	Format  int       `json:"format"`
	Cluster ClusterID `json:"cluster"`
	Base
	Term uint64 `json:"term"`
	Node uint64 `json:"node"` // the node that took the snapshot
	// Recipients are the public keys to which the files are encrypted.
	Recipients []string `json:"recipients,omitempty"`
	Files      []File   `json:"files"`
}

// File is a file of a base snapshot.
type File struct {
	Name   string `json:"name"` // the name within the state directory
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Object is the name under the timeline's files/ prefix: SHA256-RECIPIENTS-INDEX, where INDEX belongs to the
	// snapshot for which the file was first uploaded.
	Object      string `json:"object"`
	ObjectBytes int64  `json:"object_bytes"`
}

// Bytes returns the size of the state.
func (m Manifest) Bytes() (total int64) {
	for _, f := range m.Files {
		total += f.Bytes
	}
	return total
}

// RecipientsID returns the Recipients.ID of the node that made the base snapshot.
func (m Manifest) RecipientsID() string { return Recipients{text: m.Recipients}.ID() }

func (b Base) name(line ClusterID) string {
	return fmt.Sprintf("%s%020d-%s.json", basesDir(line), b.Index, formatTime(b.Time.UnixMilli()))
}

// parseBase is the inverse of name.
func parseBase(line ClusterID, name string) (Base, bool) {
	index, at, _ := strings.Cut(strings.TrimSuffix(path.Base(name), ".json"), "-")
	b := Base{Time: time.UnixMilli(parseTime(at)).UTC()}
	b.Index, _ = strconv.ParseUint(index, 10, 64)
	return b, b.name(line) == name
}

func (b Base) equal(other Base) bool { return b.Index == other.Index && b.Time.Equal(other.Time) }

func (b Base) compare(other Base) int {
	return cmp.Or(cmp.Compare(b.Index, other.Index), b.Time.Compare(other.Time))
}

// listBases returns the base snapshots of a timeline in the order of their indexes.
func listBases(ctx context.Context, store objectstore.Store, line ClusterID) (bases []Base, _ error) {
	for o, err := range store.List(ctx, basesDir(line), "") {
		if err != nil {
			return nil, fmt.Errorf("list base snapshots: %w", err)
		}
		if b, ok := parseBase(line, o.Name); ok {
			bases = append(bases, b)
		}
	}
	return bases, nil
}

func getBase(ctx context.Context, store objectstore.Store, line ClusterID, b Base) (m Manifest, _ error) {
	if err := getManifest(ctx, store, b.name(line), &m); err != nil {
		return Manifest{}, err
	}
	if m.Cluster != line || !m.equal(b) || len(m.Files) == 0 {
		return Manifest{}, fmt.Errorf("%s is %w: it describes another base snapshot than its name says",
			b.name(line), ErrDamaged)
	}
	return m, nil
}

// storedFile is an object in the directory "files" of a timeline.
type storedFile struct {
	object  string
	content string // the name without the index
	index   uint64
	bytes   int64
	cold    bool
}

func listFiles(ctx context.Context, store objectstore.Store, line ClusterID) (files []storedFile, _ error) {
	for o, err := range store.List(ctx, filesDir(line), "") {
		if err != nil {
			return nil, fmt.Errorf("list the files of the base snapshots: %w", err)
		}
		object := strings.TrimPrefix(o.Name, filesDir(line))
		if parts := strings.Split(object, "-"); len(parts) == 3 {
			if index, err := strconv.ParseUint(parts[2], 10, 64); err == nil {
				files = append(files, storedFile{object, parts[0] + "-" + parts[1], index, o.Size, o.Cold})
			}
		}
	}
	return files, nil
}
