package redisdata

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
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
	Dump string `json:"dump"`
	// Source is the file that the instance both writes and loads. It is empty for a cache that saves nothing.
	Source  string `json:"source,omitempty"`
	Address string `json:"address"`
}

func (d *Dir) owner() owner {
	o := owner{Dump: d.dump(), Address: d.Address}
	switch {
	case d.AppendOnly:
		o.Source = d.manifest()
	case len(d.Rules) > 0:
		o.Source = d.DumpName
	}
	return o
}

// likeness is 0 for different instances, and otherwise higher the surer it is that two are the same. An instance stays
// the same if it changes either its address or its kind of persistence.
func (o owner) likeness(other owner) int {
	switch {
	case o == other:
		return 3
	case o.Source != "" && o.Source == other.Source:
		return 2
	case o.Dump == other.Dump && o.Address == other.Address:
		return 1
	}
	return 0
}

// suffix returns a suffix that is readable, and unique even if the names are unusual.
func (o owner) suffix() string {
	sum := sha256.Sum256(fmt.Append(nil, o))
	return fmt.Sprintf("-%.40s-%x", strings.TrimSuffix(o.Dump, ".rdb"), sum[:3])
}

// instanceName captures the suffix of a note or a data directory. It also matches some backups, such as
// redoubt-data-20270105-132400, so each records the name that it was written under.
var instanceName = regexp.MustCompile(`^(?:` + noteName + `|` + dataName + `)(-.*-[0-9a-f]{6})?(?:\.json)?$`)

// label says whose a note or a data directory is.
type label struct {
	Owner owner  `json:"owner,omitzero"`
	Data  string `json:"data,omitempty"` // the name of the data directory
}

func (d *Dir) label() label { return label{Owner: d.owner(), Data: dataName + d.suffix} }

// ownerName is a note in the data directory that has only the label, because operators delete the other one.
const ownerName = "redis-server.json"

func (d *Dir) markData() {
	path := filepath.Join(d.DataDir(), ownerName)
	if n, err := readNote(path); err == nil && n.label == d.label() {
		return
	}
	if err := writeJSON(path, d.label()); err != nil {
		d.log.Warn("the data directory does not name its instance", zap.Error(err))
	}
}

// isShared reports whether another instance may write a file, so that a change says nothing about this one.
func (d *Dir) isShared(name string) bool {
	if !d.isLoaded(name) {
		return len(d.others) > 0
	}
	return d.owner().Source == "" &&
		slices.ContainsFunc(d.others, func(o owner) bool { return o.Dump == name && o.Source != "" })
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
	for suffix, n := range notes {
		if suffix != d.suffix {
			d.others = append(d.others, n.Owner)
		}
	}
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
	entries, err := os.ReadDir(d.Dir)
	if err != nil {
		return nil, err
	}
	notes := map[string]note{}
	for _, entry := range entries {
		match := instanceName.FindStringSubmatch(entry.Name())
		if match == nil {
			continue
		}
		instance := Dir{Persistence: d.Persistence, suffix: match[1]}
		if err := instance.readNote(); err != nil {
			return nil, err
		}
		marked, _ := readNote(filepath.Join(instance.DataDir(), ownerName)) // it may belong to another user
		n := instance.note
		n.label = cmp.Or(n.label, marked.label)
		if isBackup := instance.suffix != "" && n.Data != "" && n.Data != instance.label().Data; !isBackup {
			notes[instance.suffix] = n
		}
	}
	return notes, nil
}

func (d *Dir) chooseSuffix(notes map[string]note) (suffix string) {
	me, best := d.owner(), 0
	for _, s := range slices.Sorted(maps.Keys(notes)) {
		if likeness := notes[s].Owner.likeness(me); likeness > best {
			suffix = s
			best = likeness
		}
	}
	if best > 0 {
		return suffix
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
