package redisdata

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/redis/words"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/failpoint"
)

// IsCurrent reports whether there are files, and Redis would start from them with the state at the given position.
func (d *Dir) IsCurrent(at Position, appendOnly bool) bool {
	equals := d.note.Equals
	if equals.Format == 0 && d.choice() == d.path(d.manifest()) {
		return false // unlike the node's manifest, Redis's own would not show that Redis has run again
	}
	now, err := d.fingerprints(d.note.Files)
	return err == nil && len(now) > 0 && equals.Position == at && d.isIntact(now) &&
		equals.covers(Kinds{Dump: !appendOnly, AppendOnly: appendOnly})
}

// Save replaces files by the RDB file that write produces, which must have every write up to the given position. After
// a crash at any point, Redis loads either the old or the new state.
func (d *Dir) Save(at Position, kinds Kinds, write func(io.Writer) (Content, error)) error {
	defer d.removeTemporary()
	steps, err := d.plan(kinds)
	if err != nil {
		return err
	}
	written, content, err := d.writeTemporary(steps[0], write)
	if err = failpoint.SaveWritten.After(err); err != nil {
		return err
	}
	equals := equality{Position: at, Kinds: kinds, Content: content}
	if err := d.replace(steps[0], written, equals); err != nil {
		return err
	}
	for _, l := range steps[1:] {
		if written, _, err = d.writeTemporary(l, nil); err == nil {
			err = d.replace(l, written, equals)
		}
		if err != nil {
			return err
		}
	}
	if content != d.warned {
		d.warned = content
		d.warnOf(content)
	}
	return nil
}

// replace makes temporary files the next generation.
func (d *Dir) replace(l layout, written Files, equals equality) error {
	old, err := d.fingerprints(d.note.Files, d.note.Next.Files)
	if err != nil {
		return err
	}
	if err := failpoint.SaveKept.After(d.keep(old, l)); err != nil {
		return err
	}
	next := generation{Files: maps.Clone(old), Equals: equals}
	maps.DeleteFunc(next.Files, func(name string, _ fingerprint) bool { return slices.Contains(l.obsolete, name) })
	maps.Copy(next.Files, written)
	d.note.Files = old
	d.note.Next = next
	if err := failpoint.SaveNoted.After(d.writeNote()); err != nil {
		return err
	}
	if err := d.commit(l); err != nil {
		return err
	}
	d.note.generation = next
	d.note.Next = generation{}
	d.note.Ignored = false
	return d.writeNote()
}

// layout lists the files of one step of a save.
type layout struct {
	files    []newFile // in the order of their renames
	obsolete []string
}

type newFile struct {
	name  string
	isRDB bool
	text  string // of other files
}

func (l *layout) replaces(name string) bool {
	return slices.Contains(l.obsolete, name) ||
		slices.ContainsFunc(l.files, func(f newFile) bool { return f.name == name })
}

// plan chooses the files. The base is a copy of the dump rather than a link, since cp over one would alter both.
func (d *Dir) plan(kinds Kinds) ([]layout, error) {
	var l layout
	if kinds.Dump {
		l.files = []newFile{{name: d.DumpName, isRDB: true}}
	}
	switch {
	case kinds == Kinds{}:
		return nil, errors.New("dbfilename is empty")
	case !kinds.AppendOnly:
		return []layout{l}, nil
	case d.choice() == d.path(d.AppendName): // Redis 6 would ignore a directory, and silently load the old file
		l.files = append(l.files, newFile{name: d.AppendName, isRDB: true})
		return []layout{l}, nil
	}
	if err := os.MkdirAll(d.path(d.AppendDir), 0o755); err != nil {
		return nil, err
	}
	names, err := d.names()
	sequence := 1
	for _, name := range names {
		if part, ok := strings.CutPrefix(name, filepath.Join(d.AppendDir, d.AppendName)); ok && name != d.manifest() {
			l.obsolete = append(l.obsolete, name)
			number, _ := strconv.Atoi(partSuffix.FindStringSubmatch(part)[1]) // 0 for a file without one
			sequence = max(sequence, number+1)
		}
	}
	// The manifest lists only the base. Redis adds an increment at startup, which shows that it has run.
	base, baseLine := d.part(sequence, "base.rdb")
	manifest := newFile{name: d.manifest(), text: baseLine}
	l.files = append(l.files, newFile{name: base, isRDB: true})
	if first, _ := d.part(1, "incr.aof"); !slices.Contains(l.obsolete, first) {
		l.files = append(l.files, manifest)
		return []layout{l}, err
	}
	// Redis would append to that obsolete file and replay it later, so an empty increment stands in until it is gone.
	standIn, standInLine := d.part(sequence, "incr.aof")
	l.files = append(l.files, newFile{name: standIn}, newFile{name: d.manifest(), text: baseLine + standInLine})
	return []layout{l, {files: []newFile{manifest}, obsolete: []string{standIn}}}, err
}

// part returns the name of a file in the append-only directory, and its line in the manifest.
func (d *Dir) part(sequence int, extension string) (name, line string) {
	name = fmt.Sprintf("%s.%d.%s", d.AppendName, sequence, extension)
	line = fmt.Sprintf("file %s seq %d type %.1s\n", words.QuoteIfNeeded(name), sequence, extension)
	return filepath.Join(d.AppendDir, name), line
}

// temporaryPrefix begins the names of a save's files until they are renamed. Each is in the directory of its final
// name, which may be a mount point.
func (d *Dir) temporaryPrefix() string { return "temp-redoubt" + d.suffix + "." }

func (d *Dir) temporary(name string) string {
	return d.path(filepath.Join(filepath.Dir(name), d.temporaryPrefix()+filepath.Base(name)+".tmp"))
}

// removeTemporary removes what a failed or interrupted save has left.
func (d *Dir) removeTemporary() {
	for _, dir := range []string{d.Dir, d.path(d.AppendDir)} {
		entries, _ := os.ReadDir(dir) // the next save tries again
		for _, entry := range entries {
			if strings.HasPrefix(entry.Name(), d.temporaryPrefix()) {
				_ = os.Remove(filepath.Join(dir, entry.Name()))
			}
		}
	}
}

// writeTemporary writes and syncs the files under their temporary names.
func (d *Dir) writeTemporary(l layout, write func(io.Writer) (Content, error)) (_ Files, c Content, err error) {
	var all []*output
	var copies []io.Writer
	mode := fs.FileMode(0o666)
	if info, err := os.Stat(d.choice()); err == nil { // Redis may have run with a stricter umask
		mode = info.Mode().Perm() | 0o600
	}
	for _, f := range l.files {
		file, err := os.OpenFile(d.temporary(f.name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
		if err != nil {
			return nil, c, err
		}
		defer file.Close()
		out := &output{file: file, hash: sha256.New()}
		all = append(all, out)
		if f.isRDB {
			copies = append(copies, out)
		} else if _, err := io.WriteString(out, f.text); err != nil {
			return nil, c, err
		}
	}
	if copies != nil {
		if c, err = write(io.MultiWriter(copies...)); err != nil {
			return nil, c, err
		}
	}
	written := Files{}
	for i, out := range all {
		if written[l.files[i].name], err = out.finish(); err != nil {
			return nil, c, err
		}
	}
	return written, c, nil
}

// syncBytes is how much a save writes between syncs. One large sync at the end would stall those of the log.
const syncBytes = 8 << 20

// output is a file that is being written.
type output struct {
	file     *os.File
	hash     hash.Hash
	unsynced int
}

func (o *output) Write(b []byte) (int, error) {
	o.hash.Write(b)
	n, err := o.file.Write(b)
	o.unsynced += n
	if err == nil && o.unsynced >= syncBytes {
		o.unsynced = 0
		err = o.file.Sync()
	}
	return n, err
}

func (o *output) finish() (fingerprint, error) {
	if err := o.file.Sync(); err != nil {
		return fingerprint{}, err
	}
	info, err := o.file.Stat()
	if err != nil {
		return fingerprint{}, err
	}
	return fingerprintOf(info, hex.EncodeToString(o.hash.Sum(nil))), nil
}

// commit moves the files into place. Each rename is durable before the next, so the manifest never names a missing
// file.
func (d *Dir) commit(l layout) error {
	for _, f := range l.files {
		if err := os.Rename(d.temporary(f.name), d.path(f.name)); err != nil {
			return err
		}
		if err := failpoint.SaveRenamed.After(syncParent(d.path(f.name))); err != nil {
			return err
		}
	}
	for _, name := range l.obsolete {
		if err := failpoint.SavePruned.After(os.RemoveAll(d.path(name))); err != nil {
			return err
		}
	}
	if l.obsolete == nil {
		return nil
	}
	return syncParent(d.path(d.manifest())) // a file that reappeared after the note has dropped it would look changed
}

func syncParent(path string) error { return atomicfile.SyncDir(vfs.Default, filepath.Dir(path)) }

// The subdirectories of keptName.
const (
	keptOriginals = "original"
	// keptUnknown has only the latest version of each file, since a backup job may overwrite the dump every night.
	keptUnknown = "unrecognized"
)

func (d *Dir) keptPath(subdirectory string) string {
	return d.path(filepath.Join(keptName+d.suffix, subdirectory))
}

// keep preserves the files that the node has not written: all of them before the first save, and later those that a
// save would destroy.
func (d *Dir) keep(old Files, l layout) error {
	names := old.changed(d.note.Files, d.note.Next.Files)
	if slices.ContainsFunc(names, d.isLoaded) {
		d.note.Equals = equality{}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !l.replaces(name) })
	to := d.keptPath(keptUnknown)
	if !d.note.Kept {
		names = slices.Sorted(maps.Keys(old))
		to = d.keptPath(keptOriginals)
		if _, err := os.Stat(to); err == nil { // the note was deleted, or the first save was interrupted
			to = d.keptPath(time.Now().UTC().Format("20060102T150405Z"))
		}
	}
	for _, name := range names {
		if err := d.link(name, filepath.Join(to, name)); err != nil {
			return fmt.Errorf("keep %s: %w", name, err)
		}
	}
	if len(names) > 0 {
		d.log.Warn("files that this node has not written were kept before the save; delete them when you no longer "+
			"need them", zap.Strings("files", names), zap.String("directory", to))
	}
	d.note.Kept = true
	return nil
}

// link durably gives a file a second path, or copies it where there are no hard links.
func (d *Dir) link(name, to string) error {
	from, err := filepath.EvalSymlinks(d.path(name))
	if err == nil {
		err = os.MkdirAll(filepath.Dir(to), 0o755)
	}
	if err != nil {
		return err
	}
	if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if os.Link(from, to) != nil {
		if err := vfs.Copy(vfs.Default, from, to); err != nil {
			return errors.Join(err, os.RemoveAll(to))
		}
	}
	for ; len(to) > len(d.Dir) && err == nil; to = filepath.Dir(to) {
		err = syncParent(to)
	}
	return err
}
