package start

import (
	"slices"

	"redoubt/internal/cluster/history"
)

// Fate is what a restore over data means for a directory, according to the archive.
type Fate int

// The fates of a directory.
const (
	FateUnknown Fate = iota // the archive cannot be read, or has no history
	Kept                    // the moment is spent, and no restore of it has replaced the cluster of the directory
	Overwritten             // the restore replaces that cluster, or has replaced it
	Unarchived              // the moment is not spent, and the archive has no line of that cluster
)

// The reasons to wait that only a restore over data has.
const (
	OldClusterRuns Reason = "{peer} still runs the cluster that the restore replaces: " +
		"restart all nodes with the same settings"
	NotInArchive Reason = "the archive has no line of the cluster of this data directory: correct Config.Archive, " +
		"or use an empty directory"
)

// MayOverwrite reports whether a restore may replace the content of a directory. Only the archive can tell whether it
// does.
func MayOverwrite(dir Directory, s Settings) bool {
	return s.Over != 0 && !s.Future && dir.Condition != Empty && dir.Spent != s.Over && dir.Refused != s.Over
}

// IsRefused reports whether a member of a cluster has refused the moment, which may have passed since.
func IsRefused(cluster uint64, peers []Peer) bool {
	return slices.ContainsFunc(peers, func(p Peer) bool { return p.Refused && p.ClusterID == cluster })
}

// restoreOver decides for a directory for which MayGiveUp holds. A directory that is given up counts as empty, but only
// toward the restored cluster. Its content stays in place until the node has restored that cluster, or is admitted by
// it.
func (f Facts) restoreOver() Decision {
	f.Settings.Over = 0
	switch {
	case f.Fate == Kept, IsRefused(f.Dir.ClusterID, f.Peers):
		return Decide(f)
	case f.Fate == FateUnknown:
		return wait(ArchiveObjects, nil)
	case f.Fate == Unarchived:
		return wait(NotInArchive, nil)
	}
	witness, _ := f.witnesses()
	if witness != nil && (!witness.SameMoment || witness.ClusterID == f.Dir.ClusterID) {
		return wait(OldClusterRuns, witness)
	}
	f.Dir = Directory{Condition: Empty, Pending: f.Dir.Pending}
	f.Timeline = history.Timeline{}
	f.Settings.Restore = true
	d := Decide(f)
	if witness == nil && (d.Action == Join || d.Action == TakePlace) { // an earlier release does not tell its settings
		return wait(OldClusterRuns, d.Peer)
	}
	return d
}
