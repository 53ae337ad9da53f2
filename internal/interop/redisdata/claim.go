package redisdata

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"redoubt/internal/interop/redisconf"
)

// The names that the node adds to Redis's directory. Each instance but the first appends its suffix.
const (
	dataName = "redoubt-data"
	noteName = "redoubt-loaded"
	keptName = "redoubt-kept"
)

// DataDir returns the path of the node's data directory.
func (d *Dir) DataDir() string { return d.path(dataName + d.suffix) }

func (d *Dir) notePath() string { return d.path(noteName + d.suffix + ".json") }

// Paths returns the files and subdirectories that belong to Redis or to a node. They need not exist.
func Paths(p redisconf.Persistence) []string {
	d := &Dir{Persistence: p}
	paths := []string{d.path(d.dump()), d.path(d.AppendName), d.path(d.AppendDir)}
	entries, _ := os.ReadDir(d.Dir) // Claim reports the error
	for _, entry := range entries {
		for _, prefix := range []string{dataName, noteName, keptName} {
			if strings.HasPrefix(entry.Name(), prefix) {
				paths = append(paths, d.path(entry.Name()))
			}
		}
	}
	return paths
}

// owner identifies an instance by what separates its data from that of other Redis servers in the directory.
type owner struct {
	Dump       string `json:"dump"`
	AppendFile string `json:"append_file,omitempty"` // only with appendonly
	Address    string `json:"address,omitempty"`     // only if the instance persists nothing
}

func (d *Dir) owner() owner {
	o := owner{Dump: d.dump()}
	switch {
	case d.AppendOnly:
		o.AppendFile = d.manifest()
	case len(d.Rules) == 0:
		o.Address = d.Address
	}
	return o
}

// is reports whether Redis would have the same data with both configurations. Turning persistence on or off does not
// make a new instance.
func (o owner) is(other owner) bool {
	if o.AppendFile != "" && other.AppendFile != "" {
		return o.AppendFile == other.AppendFile
	}
	return o.Dump == other.Dump && (o.Address == "" || other.Address == "" || o.Address == other.Address)
}

// suffix returns a suffix that is readable, and unique even if the names are unusual.
func (o owner) suffix() string {
	sum := sha256.Sum256(fmt.Append(nil, o))
	return fmt.Sprintf("-%.40s-%x", strings.TrimSuffix(o.Dump, ".rdb"), sum[:3])
}

// Claim finds the names of an instance in Redis's directory, and reserves them if it is new.
func Claim(p redisconf.Persistence, log *zap.Logger) (*Dir, error) {
	d := &Dir{Persistence: p, log: log}
	lock, err := os.Open(d.Dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	awaitLock(lock) // instances often start together
	notes, err := d.readNotes()
	if err != nil {
		return nil, err
	}
	d.suffix = d.chooseSuffix(notes)
	d.note = notes[d.suffix]
	delete(notes, d.suffix)
	d.shared = len(notes) > 0
	if d.note.Owner != (owner{}) {
		return d, nil
	}
	if d.suffix != "" {
		log.Warn("the directory has the data of an instance with other file names or another port, so this one "+
			"gets its own", zap.String("data", d.DataDir()), zap.String("other", d.path(dataName)))
	} else if _, isMine := d.note.Files[d.dump()]; d.note.Served && !isMine {
		log.Warn("this instance claims the existing data, and any other instance in the directory will get its own",
			zap.String("data", d.DataDir()), zap.String("dbfilename", d.DumpName))
	}
	return d, d.updateNote(d.note.Served)
}

// readNotes returns the notes of all instances by their suffixes.
func (d *Dir) readNotes() (map[string]note, error) {
	names, err := fs.Glob(os.DirFS(d.Dir), noteName+"*.json")
	notes := map[string]note{}
	for _, name := range names {
		n, unreadable := readNote(d.path(name))
		notes[strings.TrimSuffix(strings.TrimPrefix(name, noteName), ".json")] = n
		err = errors.Join(err, unreadable)
	}
	return notes, err
}

func (d *Dir) chooseSuffix(notes map[string]note) string {
	me := d.owner()
	var similar []string
	for suffix, n := range notes {
		if n.Owner == me {
			return suffix
		}
		if n.Owner.is(me) {
			similar = append(similar, suffix)
		}
	}
	if _, err := os.Stat(d.path(dataName + me.suffix())); err == nil { // its note was deleted
		return me.suffix()
	}
	if len(similar) > 0 {
		return slices.Min(similar)
	}
	if first := notes[""]; first.Owner != (owner{}) || d.listsOtherFiles(first) {
		return me.suffix()
	}
	return ""
}

// listsOtherFiles reports whether a note without an owner, as 0.10.0 wrote it, names the files of another instance.
func (d *Dir) listsOtherFiles(n note) (other bool) {
	for name := range n.Files {
		isMine := name == d.dump() || strings.HasPrefix(filepath.Base(name), d.AppendName)
		if isMine && d.isLoaded(name) {
			return false
		}
		other = other || !isMine
	}
	return other
}
