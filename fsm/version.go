package fsm

import "redoubt/internal/cluster/gate"

// During an upgrade, different releases execute the same log, and every node replays old entries at startup. Any change
// to a logged command's result, error text, cost, stored bytes or hash must therefore be gated on the cluster version,
// which is part of the state: see docs/internals/design/versions.md.

// Version returns the cluster version at the current log position. The lowest version is 1.
func (tx *Txn) Version() uint32 { return max(tx.ks.Settings.Version, 1) }

// Version returns the cluster version as of the last applied entry.
func (m *Machine) Version() uint32 { return max(m.memory.settings.Load().Version, 1) }

// ProgramVersion returns the version of the embedding application's custom commands at the current log position.
func (tx *Txn) ProgramVersion() uint32 { return uint32(tx.ks.Settings.Commands) }

// SetVersion raises the cluster version. It does nothing if the version is not higher.
func (tx *Txn) SetVersion(version uint32) {
	before := tx.Version()
	if !tx.mayChange() || version <= before {
		return
	}
	tx.ks.Settings.Version = version
	if before < gate.IndexStructures && version >= gate.IndexStructures {
		// A new multi-node cluster starts at the first version, and is raised before any client writes.
		tx.ks.Settings.Approximates = before == gate.First && !tx.HasKeys()
		tx.scheduleIndexSteps()
	}
}

// Succeed records that the cluster succeeds another cluster, whose last changes it may lack. The versions of those
// changes are not assigned again.
// A shard may have given slots away meanwhile, so its ownership is suspended.
func (tx *Txn) Succeed() {
	tx.ks.Succeed(tx.entry.index)
	tx.replication().EndLineage()
	tx.changeOwnership(func(o *Ownership) { o.Suspended = true })
}

// VersionOf returns the client-visible version of a row in the current database.
func (tx *Txn) VersionOf(row *Row) uint64 { return tx.ks.DBs[tx.db].VersionOf(row) }

// noteArrival bumps every key's version in db after its entire contents have arrived from another database.
func (tx *Txn) noteArrival(db int) {
	tx.ks.BumpVersions(tx.changeDB(db), tx.entry.index, tx.clock.now)
	tx.noteSwapped(db)
}

// HighestVersion returns an upper bound on all key versions.
func (tx *Txn) HighestVersion() uint64 { return tx.ks.Version }

// RaiseVersion makes all later versions of keys higher than version.
func (tx *Txn) RaiseVersion(version uint64) {
	if tx.mayChange() {
		tx.ks.Version = max(tx.ks.Version, version)
	}
}
