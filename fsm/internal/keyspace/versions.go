package keyspace

import "redoubt/internal/cluster/gate"

// The versions of keys are fencing tokens. The version of a key must never decrease, even if the cluster has lost
// changes that it has acknowledged. See docs/adr/0018-sessions.md.
const (
	// lostVersions exceeds the number of changes that a cluster makes in a second.
	lostVersions = 1 << 30
	// forgottenVersions exceeds the number of changes between a backup and the loss of its cluster: a million a second
	// for seven weeks.
	forgottenVersions = 1 << 42

	// Versions that follow the clock start at versionsEpoch, the beginning of 2020, and grow faster than any cluster
	// writes. Until 2091 they stay below 2^53, and so are exact as numbers of Lua and JavaScript.
	versionsPerMilli = 4000
	versionsEpoch    = 1_577_836_800_000
)

// versionsFollowClock reports whether the cluster was restored as the successor of another cluster. Any number of
// clusters may have been restored from the same backup before, and only the time orders it after them.
func (ks *State) versionsFollowClock() bool {
	return ks.Version >= forgottenVersions && ks.Settings.Version >= gate.ClockVersions
}

// BeginTerm is called before the first entry of a new leader. If the nodes sync their logs late, a power failure may
// have lost changes, so it skips the versions that those changes may have had.
func (ks *State) BeginTerm() {
	switch {
	case ks.Settings.Fsync == FsyncDefault: // FsyncAlways is not safe: a later change of the setting may be lost, too
	case ks.versionsFollowClock():
		ks.Version += 1000 * versionsPerMilli
	default:
		ks.Version += lostVersions
	}
}

// NextVersion returns the version of a row that the entry with the given index and time writes. The version is the
// index or, if that was used before, one more than the highest version. So versions grow with every change, even within
// an entry and when a key is deleted and created again, and the holders of a lock can be ordered by them.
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
	// Versions that follow the clock must not get ahead of it, or the versions of the next successor would be lower.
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
