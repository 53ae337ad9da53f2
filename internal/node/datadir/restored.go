package datadir

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Quarantine lists the conditions that a restored cluster must meet before it serves keys: see package quarantine.
type Quarantine struct {
	// Founders are the IDs of the initial members, a majority of which must be voters.
	Founders []uint64 `json:"founders,omitempty"`
	// Voters is the required number of voters. It is used when no other initial member is configured.
	Voters int `json:"voters,omitempty"`
	// Base is set if the cluster must first archive a base snapshot.
	Base bool `json:"base,omitempty"`
}

// RestoredAlone reports whether the directory was restored or recovered, and is its cluster's only member.
func (id Identity) RestoredAlone() bool { return id.Restored && !id.HasPeers() }

// RestoredJointly reports whether the directory was restored as one of several voters, and has yet to apply the first
// announcement of a member. Such a node needs other initial members that were restored to the same state.
func (id Identity) RestoredJointly() bool { return id.Restored && id.Others && len(id.Peers) == 0 }

// RecordQuarantine persists the quarantine conditions. nil lifts the quarantine.
func (d *Dir) RecordQuarantine(quarantine *Quarantine) error {
	return d.amend(func(id *Identity) { id.Quarantine = quarantine })
}

// RecordLine records that a restored node's cluster has a timeline in an archive.
func (d *Dir) RecordLine() error {
	if id := d.Identity(); id.HasLine || !id.Restored {
		return nil
	}
	return d.amend(func(id *Identity) { id.HasLine = true })
}

// amend stores a change of the identity. After an error the identity is unchanged, so that the caller can try again.
func (d *Dir) amend(change func(*Identity)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.id
	change(&d.id)
	err := d.saveIdentity()
	if err != nil {
		d.id = before
	}
	return err
}

// SetQuarantine sets Identity.Quarantine after BeginRestore.
func (d *Dir) SetQuarantine(quarantine *Quarantine) { d.id.Quarantine = quarantine }

// ReplaceAs is like Replace, but for a replacement that has only its log and FirstState. The directory gets the given
// identity, and keeps BeforeRecovery.
func (d *Dir) ReplaceAs(id Identity) error {
	next := d.Sub(replacementDir)
	next.id = id
	if !d.Missing(BeforeRecovery) {
		_, err := vfs.Clone(d.fs, d.fs, d.Path(BeforeRecovery), next.Path(BeforeRecovery),
			vfs.CloneTryLink, vfs.CloneSync)
		if err != nil {
			return err
		}
	}
	if err := errors.Join(next.SetCurrentState(FirstState), next.saveIdentity()); err != nil {
		return err
	}
	return d.Replace()
}

// Discard deletes the files of a node that has never held an entry. It first clears Initialized and deletes NODE last,
// so that an interruption does not look like damage.
func (d *Dir) Discard() error {
	if err := d.amend(func(id *Identity) { id.Initialized = false }); err != nil {
		return err
	}
	names, err := d.content()
	if err != nil {
		return err
	}
	for _, name := range slices.Concat([]string{stateFile, markFile}, names, []string{identityFile}) {
		if err := errors.Join(d.empty(name), d.Sync()); err != nil {
			return err
		}
	}
	return nil
}
