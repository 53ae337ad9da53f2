// Package redisdata lets a node and a Redis server take turns in one directory without silently losing writes.
//
// The directory holds two data sets: Redis's files, and the node's data directory. The node loads the files on its
// first start, and rewrites them at each save. In between it is ahead of them. After a rollback, Redis is ahead of the
// node, and if the node's last writes were never saved, each side has writes that the other lacks. Timestamps cannot
// tell these cases apart, so a marker file (the note) records the fingerprints of the files, and the position in the
// node's log that they equal. The node is "saved" if no write follows that position. At startup:
//
//	files      node's data   result
//	unchanged  present       the node wins; deleted files count as unchanged
//	changed    saved         the files win, and the node's data is set aside
//	changed    unsaved       refuse, and keep both
//	any        missing       load the files, but refuse if the node has served before
//
// The note maintains three invariants:
//
//   - Every file that the node has loaded or written has its fingerprint in the note. A load or a save first records
//     its result as the next generation, then commits, and only then drops the previous generation. After a crash, the
//     files may be any mixture of the two.
//   - The files hold every write up to the recorded position. An interrupted save keeps the older position.
//   - Before the node serves any client, the note records that it has started serving.
//
// Every startup calls Claim. If the node has data it calls Resolve, and otherwise ToLoad. After a load it calls Record,
// and commits the data directory. It calls Confirm before it serves, and Save from then on. To resolve a conflict, the
// operator deletes the note, which keeps the node's data.
package redisdata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"redoubt/internal/interop/redisconf"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/system/fault"
)

// Dir is one instance's part of Redis's working directory. It is not safe for concurrent use.
type Dir struct {
	redisconf.Persistence
	log    *zap.Logger
	suffix string  // of the node's names in the directory
	others []owner // the other instances in the directory

	note   note
	loaded bool    // this process has built the data from the files
	warned Content // of the last save
}

// Position identifies a state of a node.
type Position struct {
	Incarnation uint64 `json:"incarnation"` // of the data directory; every load and restore makes a new one
	Index       uint64 `json:"index"`       // in the log
}

// Source is what a load reads.
type Source struct {
	Path  string // of the file that Redis would load, or "" if there is nothing to load
	files Files  // when the load began
}

// Resolve returns the files that must replace the node's data, if any, and fails if both have changed. lastWrite
// returns an index at or after the last write in the node's log, and is only called if the files have changed. The
// caller must hold the lock of the data directory.
func (d *Dir) Resolve(incarnation uint64, lastWrite func() (uint64, error), hasArchive bool) (Source, error) {
	d.removeTemporary()
	now, changed, err := d.survey(incarnation)
	if err != nil || changed == nil {
		return Source{}, err
	}
	why := ""
	switch index, err := lastWrite(); {
	case err != nil:
		why = fmt.Sprintf("the node's log cannot be read (%v)", err)
	case !d.isSaved(Position{Incarnation: incarnation, Index: index}):
		why = "the node has writes that it never saved"
	case d.ignores(changed):
		why = "Redis would ignore that file with this value of appendonly"
	case hasArchive:
		why = "loading it would orphan the node's archive, so choose a new one if you do"
	default:
		why = d.whyIncomplete(d.note.Equals.Content)
	}
	if why != "" {
		return Source{}, d.conflict(changed, why)
	}
	return Source{Path: d.choice(), files: now}, nil
}

// isSaved reports whether the node has loaded or saved, since its last write, the files that Redis would load.
func (d *Dir) isSaved(lastWrite Position) bool {
	at := d.note.Equals
	return at.Incarnation == lastWrite.Incarnation && at.Index >= lastWrite.Index && at.covers(d.loadedKind())
}

// ignores reports whether Redis would load none of these files with this configuration.
func (d *Dir) ignores(names []string) bool {
	return !slices.ContainsFunc(names, d.isLoaded) || d.choice() == ""
}

func (d *Dir) conflict(changed []string, why string) error {
	then := ""
	if d.ignores(changed) {
		then = ", and start once with the other value of appendonly"
	}
	return fault.Remedyf("%s has changed since this node last loaded or saved it, and %s. Redis and this node may "+
		"each have writes that the other lacks. To keep the data of this node, delete %s. "+
		"To load Redis's files instead, delete that file and rename %s, which keeps the writes of this node%s",
		d.path(changed[0]), why, d.notePath(), d.DataDir(), then)
}

// survey reads the note. It returns the current files, and the sorted names of those that something else has written.
func (d *Dir) survey(incarnation uint64) (now Files, changed []string, err error) {
	if err := d.readNote(); err != nil {
		return nil, nil, err
	}
	n := &d.note
	if n.Next.Equals.Incarnation != incarnation { // a load that never committed
		n.Next = generation{}
	}
	if now, err = d.fingerprints(n.Files, n.Next.Files); err != nil {
		return nil, nil, err
	}
	if n.Files == nil && n.Next.Files == nil { // there is no note
		return now, nil, nil
	}
	for _, name := range now.changed(n.Files, n.Next.Files) {
		if !d.isShared(name) {
			changed = append(changed, name)
		}
	}
	return now, changed, nil
}

// isIntact reports whether the files that Redis would load are those of the note.
func (d *Dir) isIntact(now Files) bool {
	return !slices.ContainsFunc(slices.Concat(now.changed(d.note.Files), d.note.Files.changed(now)), d.isLoaded)
}

// ToLoad returns the files for a node without data. It fails if the node has lost its data, which may be newer.
func (d *Dir) ToLoad() (Source, error) {
	if err := d.readNote(); err != nil {
		return Source{}, err
	}
	file := d.choice()
	if file != "" && d.note.Served {
		return Source{}, fault.Remedyf("%s is missing or empty, and %s lacks any writes since the last save. "+
			"Restore that directory, or delete %s to load Redis's files anyway, or move them away to start empty",
			d.DataDir(), file, d.notePath())
	}
	if d.note.Served {
		d.log.Warn("the data of an earlier run is gone, and the node starts empty", zap.String("data", d.DataDir()))
	}
	files, err := d.fingerprints()
	return Source{Path: file, files: files}, err
}

// Record notes that a data directory was built from a source, and is about to be committed. The incarnation is 0 if the
// node starts empty. Record fails if the files have changed since the load began.
func (d *Dir) Record(loaded Source, incarnation uint64) error {
	now, err := d.fingerprints(loaded.files)
	if err != nil {
		return err
	}
	if changed := now.changed(loaded.files); changed != nil {
		return fault.Remedyf("%s has changed during the load: stop Redis first", changed[0])
	}
	next := generation{Files: now, Equals: equality{Position: Position{Incarnation: incarnation}}}
	d.note.Ignored = d.choice() == ""
	d.note.Next = next
	if d.note.Ignored {
		d.note.generation = next
	}
	d.loaded = true
	return d.writeNote()
}

// Confirm notes that the node is about to serve from the given position, and reports whether the files are current. No
// key may have changed between the index lastWrite and that position. Confirm fails if Redis has written files since
// Resolve or Record. Without a note, it accepts the files as they are.
func (d *Dir) Confirm(at Position, lastWrite uint64) (saved bool, _ error) {
	now, changed, err := d.survey(at.Incarnation)
	if err != nil {
		return false, err
	}
	if changed != nil {
		return false, d.conflict(changed, "the node has other data")
	}
	n := &d.note
	n.Origin = cmp.Or(d.readOrigin(), n.Origin)
	switch was := n.Equals; {
	case d.loaded:
		saved = true
		n.Equals = equality{Kinds: d.loadedKind()}
	case was.Index != 0 && (was.Incarnation != at.Incarnation || was.Index > at.Index):
		n.Kept = false // the data directory was restored, so the files may have writes that it lacks
	case d.isSaved(Position{Incarnation: at.Incarnation, Index: lastWrite}):
		saved = d.isIntact(now)
	case n.Next.Files == nil && d.wasRewritten(now):
		n.Kept = false // the operator may have put the last save back, and expects the node to load it
	}
	// The node logs its configuration at every start, so the position moves on although the data is the same.
	n.Equals.Position = at
	if !saved {
		n.Equals = equality{}
	}
	n.Files = now
	n.Next = generation{}
	wasServed := n.Served
	n.Served = true
	d.logState(saved)
	d.markData()
	return saved, d.updateNote(wasServed && !d.loaded)
}

// wasRewritten reports whether a file that Redis would load has another modification time than in the note.
func (d *Dir) wasRewritten(now Files) bool {
	for name, f := range now {
		if d.isLoaded(name) && !d.isShared(name) && f != d.note.Files[name] {
			return true
		}
	}
	return false
}

// SaveBytes estimates the space that a save needs, from the size of the present files.
func (d *Dir) SaveBytes() (size int64) {
	for _, f := range d.note.Files {
		size += f.Size
	}
	return size
}

func (d *Dir) logState(saved bool) {
	paths := []zap.Field{zap.String("note", d.notePath()), zap.String("data", d.DataDir())}
	switch files := slices.Sorted(maps.Keys(d.note.Files)); {
	case d.note.Ignored && files != nil:
		d.log.Warn("files of Redis were NOT loaded, because Redis would have ignored them too at the first start. "+
			"To replace the data of this node with them, correct appendonly, delete the note and rename the data",
			append(paths, zap.Strings("files", files))...)
	case !saved && d.choice() != "":
		d.log.Warn("the node uses its own data, which may differ from Redis's files until the next save. "+
			"To load the files instead, stop the node with SHUTDOWN NOSAVE, delete the note and rename the data",
			paths...)
	}
	if o := d.note.Origin; !o.loads(rdb.Redis70) {
		d.log.Warn("a rollback needs Redis 7.0 or later: "+o.String()+" cannot load the files that this node saves",
			zap.String("originals", d.keptPath(keptOriginals)))
	}
}
