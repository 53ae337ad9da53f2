package datadir

import "time"

// electionsFile lists the latest elections. It lets a node notice that leaders keep crashing, itself included.
const electionsFile = "ELECTIONS"

// Election says when a node first saw the leader of a term.
type Election struct {
	Term uint64    `json:"term"`
	At   time.Time `json:"at"`
}

// RecordElections replaces the stored elections.
func (d *Dir) RecordElections(elections []Election) error {
	return d.writeJSON(electionsFile, elections)
}

// Elections returns what RecordElections has stored. A damaged file counts as none.
func (d *Dir) Elections() (elections []Election) {
	if d.readJSON(electionsFile, &elections) != nil {
		return nil
	}
	return elections
}
