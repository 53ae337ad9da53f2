// Package redisdata guards against serving stale data when a node takes over a Redis server's directory.
//
// The node loads Redis's files on first startup and never modifies them, so after its first write the directory holds
// two diverging data sets. Writes could then be lost silently in two ways: the node's data directory is lost and the
// old files are loaded again, or Redis runs in the directory for a while and the node later resumes without those
// writes. A marker file (the note) next to Redis's files detects both cases. It maintains two invariants:
//
//   - Before a load is committed, the note records the fingerprints of the files that were read.
//   - Before the node serves any client, the note records that it has started serving.
//
// On first startup the node calls ToLoad, loads the result, calls Record and commits the data directory. Every startup
// then calls Confirm. A crash before the commit repeats the load; a crash after it leaves a note for Confirm to
// complete. To resolve a conflict, the operator deletes the note along with the unwanted data set.
package redisdata

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"redoubt/internal/interop/redisconf"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/fault"
)

// Warning is shown to operators of a node that has taken over Redis's files.
const Warning = "Redis's files are never updated, not even by SAVE or BGSAVE: switching the image back serves the " +
	`old data. "redoubt export --rdb" writes a current dump`

// Dir is the working directory of Redis.
type Dir struct {
	redisconf.Persistence
	DataDir string // of the node
	Log     *zap.Logger
}

type note struct {
	Warning string `json:"warning"`
	Served  bool   `json:"served"`
	Ignored bool   `json:"ignored,omitempty"` // the node has started empty
	Files   Files  `json:"files"`
}

// Files maps paths relative to the directory to their fingerprints.
type Files map[string]fingerprint

type fingerprint struct {
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"`
	SHA256   string `json:"sha256"`
}

func (d Dir) notePath() string { return filepath.Join(d.Dir, "redoubt-loaded.json") }

// Paths returns all files and subdirectories that belong to Redis or to the node. They need not exist.
func (d Dir) Paths() []string {
	return []string{d.Dump, d.AppendFile, filepath.Dir(d.Manifest), d.notePath(), d.DataDir}
}

// ToLoad returns the file that Redis would load, or "" if it would start empty, and the fingerprints for Record. It
// fails if the file would be loaded a second time.
func (d Dir) ToLoad() (file string, all Files, err error) {
	n, err := d.readNote()
	if err != nil {
		return "", nil, err
	}
	file = d.choice()
	if file != "" && n.Served {
		return "", nil, fault.Remedyf("%s is missing or empty, and %s lacks all that was written to this node. "+
			"Restore that directory, or delete %s to load Redis's files anyway, or move them away to start empty",
			d.DataDir, file, d.notePath())
	}
	if n.Served {
		d.Log.Warn("the data of an earlier run is gone, and the node starts empty", zap.String("data", d.DataDir))
	}
	all, err = d.fingerprints(nil)
	return file, all, err
}

func (d Dir) choice() string {
	var candidates []string
	if d.AppendOnly {
		candidates = []string{d.Manifest, d.AppendFile}
	} else if !d.NoDump {
		candidates = []string{d.Dump}
	}
	for _, name := range candidates {
		if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
			return name
		}
	}
	return ""
}

// Record notes the files that ToLoad has found. It fails if they have changed since.
func (d Dir) Record(loaded Files) error {
	now, err := d.fingerprints(loaded)
	if err != nil {
		return err
	}
	if name := now.changedSince(loaded); name != "" {
		return fault.Remedyf("%s has changed during the load: stop Redis first", name)
	}
	return d.writeNote(note{Ignored: d.choice() == "", Files: now})
}

// Confirm notes that the node is about to serve. It fails if Redis has written files since the load. Without a note,
// it accepts the files as they are.
func (d Dir) Confirm() error {
	n, err := d.readNote()
	if err != nil {
		return err
	}
	now, err := d.fingerprints(n.Files)
	if err != nil {
		return err
	}
	if name := now.changedSince(n.Files); n.Files != nil && name != "" {
		return fault.Remedyf("%s has changed since this node first started, so Redis and this node may each have "+
			"writes that the other lacks. To keep the data of this node, delete %s. "+
			"To load Redis's files instead, delete that file and rename %s, which keeps the writes of this node",
			filepath.Join(d.Dir, name), d.notePath(), d.DataDir)
	}
	if n.Ignored && len(now) > 0 {
		d.Log.Warn("files of Redis were NOT loaded, because Redis would have ignored them too at the first start. "+
			"To replace the data of this node with them, correct appendonly, delete the note and rename the data",
			zap.Strings("files", slices.Sorted(maps.Keys(now))), zap.String("note", d.notePath()),
			zap.String("data", d.DataDir))
	}
	if n.Served {
		return nil
	}
	return d.writeNote(note{Served: true, Ignored: n.Ignored, Files: now})
}

// changedSince returns the name of a new or modified file, or "". Deleted files are ignored.
func (f Files) changedSince(before Files) string {
	for name, now := range f {
		if now.SHA256 != before[name].SHA256 {
			return name
		}
	}
	return ""
}

// fingerprints covers both the dump and the append-only files, since appendonly may differ when Redis runs again. It
// reads only the files whose size or modification time differs from the known one, as after a copy of the volume.
func (d Dir) fingerprints(known Files) (Files, error) {
	names := []string{filepath.Base(d.Dump), filepath.Base(d.AppendFile)}
	appendDir := filepath.Dir(d.Manifest)
	entries, err := os.ReadDir(appendDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), filepath.Base(d.AppendFile)) {
			names = append(names, filepath.Join(filepath.Base(appendDir), entry.Name()))
		}
	}
	files := Files{}
	for _, name := range names {
		path := filepath.Join(d.Dir, name)
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue
		}
		if err != nil {
			return nil, err
		}
		f := fingerprint{Size: info.Size(), Modified: info.ModTime().UnixNano(), SHA256: known[name].SHA256}
		if f != known[name] {
			if f.SHA256, err = hashFile(path); err != nil {
				return nil, err
			}
		}
		files[name] = f
	}
	return files, nil
}

func hashFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hex.EncodeToString(hash.Sum(nil)), err
}

// readNote returns the zero note if there is none.
func (d Dir) readNote() (n note, _ error) {
	text, err := os.ReadFile(d.notePath())
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err != nil {
		return n, err
	}
	if err := json.Unmarshal(text, &n); err != nil {
		return n, fmt.Errorf("%s is damaged: %w", d.notePath(), err)
	}
	return n, nil
}

func (d Dir) writeNote(n note) error {
	n.Warning = Warning
	text, err := json.MarshalIndent(n, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(d.notePath(), 0o644, bytes.NewReader(append(text, '\n')))
}
