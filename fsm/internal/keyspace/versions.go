package keyspace

import "redoubt/internal/cluster/gate"

// Key versions serve as fencing tokens, so they must never decrease, even if the cluster loses acknowledged writes. See
// docs/internals/design/clients.md#key-versions-and-sessions.
const (
	// lostVersions exceeds the number of changes that a cluster makes in a second.
	lostVersions = 1 << 30
	// forgottenVersions is the assumed upper bound on the writes between a backup and the loss of its cluster. It
	// allows for a million per second for seven weeks.
	forgottenVersions = 1 << 42

	// Clock-based versions start at versionsEpoch (the start of 2020) and advance faster than any cluster can write.
	// They stay below 2^53 until 2091, so Lua and JavaScript numbers represent them exactly.
	versionsPerMilli = 4000
	versionsEpoch    = 1_577_836_800_000
)

// versionsFollowClock reports whether the cluster was restored as another cluster's successor. The same backup may have
// been restored any number of times before, and only the clock can order this cluster's versions after theirs.
func (ks *State) versionsFollowClock() bool {
	return ks.Version >= forgottenVersions && ks.Settings.Version >= gate.ClockVersions
}

// BeginTerm is called before a new leader's first entry. With deferred log syncs, a power failure may have lost writes,
// so it skips any versions that those writes could have used.
func (ks *State) BeginTerm() {
	switch {
	case ks.Settings.Fsync == FsyncDefault: // FsyncAlways is not safe: a later change of the setting may be lost, too
	case ks.versionsFollowClock():
		ks.Version += 1000 * versionsPerMilli
	default:
		ks.Version += lostVersions
	}
}

// NextVersion returns the version for a row written by the entry with the given index and time. This is the index or,
// if that is already taken, the highest version plus one. Versions thus increase with every change, even within an
// entry or when a key is deleted and recreated, and can be used to order a lock's successive holders.
func (ks *State) NextVersion(index uint64, now int64) uint64 {
	ks.Version = max(ks.Version+1, index)
	// A restore that lets keys keep their TTLs leaves log time behind the time of day.
	now -= min(ks.Ahead, 0)
	if ks.versionsFollowClock() && now > versionsEpoch {
		ks.Version = max(ks.Version, uint64(now-versionsEpoch)*versionsPerMilli)
	}
	return ks.Version
}

// Succeed skips the versions that a previous cluster may have assigned to changes which this cluster lacks.
func (ks *State) Succeed(index uint64) {
	// Clock-based versions must not run ahead of the clock, or the next successor's versions would be lower.
	if !ks.versionsFollowClock() {
		ks.Version = max(ks.Version, index) + forgottenVersions
	}
}

// BumpVersions gives all keys of a database a new version, in the entry with the given index and time.
func (ks *State) BumpVersions(d *Database, index uint64, now int64) {
	if d.Keys != 0 && ks.Settings.Version >= gate.SwapVersions {
		d.Arrived = ks.NextVersion(index, now)
	}
}
