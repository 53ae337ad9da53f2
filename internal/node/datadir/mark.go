package datadir

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/damage"
)

// markFile passes a Mark to the next startup. Open removes it, since a node that resumes will rediscover any remaining
// damage.
const markFile = "DAMAGE"

// Mark describes damage that a node found in its directory.
type Mark struct {
	Why      string `json:"why"`
	Corrupt  bool   `json:"corrupt,omitempty"`  // see Findings.Corrupt
	Unusable bool   `json:"unusable,omitempty"` // the node must not resume

	Abandoned bool             `json:"abandoned,omitempty"` // see damage.ErrAbandoned
	Timeline  history.Timeline `json:"timeline,omitzero"`   // the log's epoch history, if the log was open
}

type storedMark struct {
	Mark
	Incarnation uint64 `json:"incarnation"`
	Fingerprint string `json:"fingerprint,omitempty"` // set only if the files were closed
}

// MarkOpen stores a mark while the files may still change. Without a fingerprint a later repair cannot be detected, so
// this mark only ever makes the directory Suspect.
func (d *Dir) MarkOpen(m Mark) error {
	m.Unusable = false
	return d.writeMark(m, "")
}

// MarkClosed stores a mark after the log and the state have been closed. Changing any file invalidates it.
func (d *Dir) MarkClosed(m Mark) error {
	fingerprint, err := d.fingerprint()
	if err != nil {
		return err
	}
	return d.writeMark(m, fingerprint)
}

func (d *Dir) writeMark(m Mark, fingerprint string) error {
	if d.Missing(identityFile) { // the loss is evident, and an emptied directory has to stay empty
		return nil
	}
	return d.writeJSON(markFile, storedMark{m, d.Identity().Incarnation, fingerprint})
}

// inspectMark adds the stored mark to the findings, if it still applies to the current files.
func (d *Dir) inspectMark(f *Findings) error {
	var m storedMark
	if err := d.readJSON(markFile, &m); err != nil {
		return err
	}
	if m.Incarnation == 0 || m.Incarnation != d.id.Incarnation {
		return nil
	}
	if m.Fingerprint != "" {
		now, err := d.fingerprint()
		if err != nil || now != m.Fingerprint {
			return err
		}
	}
	f.Condition = Suspect
	f.Damage = damage.Errorf("%s", m.Why)
	f.Corrupt = m.Corrupt
	f.Abandoned = m.Abandoned
	f.Timeline = m.Timeline
	if m.Unusable {
		f.Condition = Damaged
	}
	return nil
}

// fingerprint returns a hash of the names, sizes and times of the node's files.
func (d *Dir) fingerprint() (string, error) {
	names, err := d.lastingContent()
	sum := sha256.New()
	for _, name := range names {
		err = errors.Join(err, d.walk(name, func(name string, info os.FileInfo) {
			fmt.Fprintln(sum, name, info.Size(), changeTime(info).UnixNano())
		}))
	}
	return hex.EncodeToString(sum.Sum(nil)), err
}

// readJSON reads a small optional file. If the file is missing or damaged, v is left unchanged.
func (d *Dir) readJSON(name string, v any) error {
	body, err := d.read(name)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, damage.Err) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

func (d *Dir) writeJSON(name string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return d.write(name, body)
}
