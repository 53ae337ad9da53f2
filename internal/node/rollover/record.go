package rollover

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"

	"redoubt/internal/storage/atomicfile"
)

// Record is the rollover state that a node persists across restarts.
type Record struct {
	Secrets    []string // see wire.Secrets.Used
	TLSSettled bool     // see transport.SettleTLS
}

// storedRecord is the file format. Secrets are byte slices because they need not be valid UTF-8.
type storedRecord struct {
	Secrets    [][]byte `json:"secrets,omitempty"`
	TLSSettled bool     `json:"tls_settled,omitempty"`
}

// Read loads a record, treating a missing file as empty. On error it fails closed: the returned record requires TLS and
// accepts no old secret.
func Read(file string) (Record, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, nil
	}
	var stored storedRecord
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil {
		return Record{TLSSettled: true}, err
	}
	r := Record{TLSSettled: stored.TLSSettled}
	for _, secret := range stored.Secrets {
		r.Secrets = append(r.Secrets, string(secret))
	}
	return r, nil
}

func (r Record) equal(other Record) bool {
	return r.TLSSettled == other.TLSSettled && slices.Equal(r.Secrets, other.Secrets)
}

// write replaces the file. An empty record removes it, so that an outdated secret cannot return at a later start.
func (r Record) write(file string) error {
	if r.equal(Record{}) {
		return os.RemoveAll(file)
	}
	stored := storedRecord{TLSSettled: r.TLSSettled}
	for _, secret := range r.Secrets {
		stored.Secrets = append(stored.Secrets, []byte(secret))
	}
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, 0o600, bytes.NewReader(text))
}
