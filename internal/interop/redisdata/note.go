package redisdata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"go.uber.org/zap"

	"redoubt/internal/storage/atomicfile"
)

// Warning is shown to operators of a node that has taken over Redis's files.
const Warning = "Redis's files hold the last save only: before you switch the image back, stop the writers and " +
	"send SAVE"

// note is the content of the marker file. Release 0.10.0 knows only Served, Ignored and Files.
type note struct {
	Warning string `json:"warning"`
	label
	Origin  origin `json:"origin,omitzero"`
	Served  bool   `json:"served"`
	Ignored bool   `json:"ignored,omitempty"` // the node has started empty, and has not saved since
	Kept    bool   `json:"kept,omitempty"`    // the original files were kept before the first save
	generation
	Next generation `json:"next,omitzero"`
}

// generation describes Redis's files after one load or save.
type generation struct {
	Files  Files    `json:"files"` // nil: unknown
	Equals equality `json:"equals,omitzero"`
}

// equality says which state of the node the files hold. It is zero if that is unknown.
type equality struct {
	Position
	Kinds
	Content // zero for files that Redis has written
}

// Kinds is a set of Redis's two kinds of files.
type Kinds struct {
	Dump       bool `json:"dump,omitempty"`
	AppendOnly bool `json:"append_only,omitempty"`
}

func (k Kinds) covers(other Kinds) bool {
	return (k.Dump || !other.Dump) && (k.AppendOnly || !other.AppendOnly)
}

// loadedKind returns the kind that Redis loads with this configuration.
func (d *Dir) loadedKind() Kinds { return Kinds{Dump: !d.AppendOnly, AppendOnly: d.AppendOnly} }

func (d *Dir) readNote() (err error) {
	d.note, err = readNote(d.notePath())
	return err
}

// readNote returns the zero note if there is none.
func readNote(path string) (n note, _ error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err != nil {
		return n, err
	}
	if err := json.Unmarshal(text, &n); err != nil {
		return n, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return n, nil
}

// updateNote ignores a failure if the old note is still true, so that a node starts on a full volume.
func (d *Dir) updateNote(stillTrue bool) error {
	err := d.writeNote()
	if err != nil && stillTrue {
		d.log.Warn("the note on Redis's files was not updated", zap.Error(err))
		return nil
	}
	return err
}

func (d *Dir) writeNote() error {
	d.note.Warning = Warning
	d.note.label = d.label()
	return writeJSON(d.notePath(), d.note)
}

func writeJSON[T note | label](path string, content T) error {
	text, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(path, 0o644, bytes.NewReader(append(text, '\n')))
}
