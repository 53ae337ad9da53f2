package start

import (
	"cmp"
	"slices"

	"redoubt/internal/cluster/history"
)

// Fate describes what an overwriting restore does to a directory, according to the archive.
type Fate int

// The fates of a directory.
const (
	FateUnknown Fate = iota // the archive cannot be read, or has no history
	Kept                    // the restore time is spent, and did not replace the directory's cluster
	Overwritten             // the restore replaces that cluster, or has replaced it
	Unarchived              // the restore time is not spent, and that cluster is not in the archive
)

// Reasons to wait that are specific to an overwriting restore.
const (
	OldClusterRuns Reason = "{peer} still runs the cluster that the restore replaces: " +
		"restart all nodes with the same settings"
	NotInArchive Reason = "the archive has no timeline of the cluster of this data directory: correct " +
		"Config.Archive, or run `redoubt recover --plan`"
)

// MayOverwrite reports whether the settings allow a restore to replace the directory's contents. Whether it actually
// does depends on the archive: see Fate.
func MayOverwrite(dir Directory, s Settings) bool {
	return s.Over != 0 && !s.Future && dir.Condition != Empty && dir.Spent != s.Over && dir.Refused != s.Over
}

// IsRefused reports whether a member of the cluster rejected the restore time for being in the future. The rejection
// stands even after that time has passed.
func IsRefused(cluster uint64, peers []Peer) bool {
	return slices.ContainsFunc(peers, func(p Peer) bool { return p.Refused && p.ClusterID == cluster })
}

// restoreOver decides for a directory for which MayOverwrite is true. A directory that is to be overwritten is treated
// as empty, but may only become part of the restored cluster. Its contents stay in place until the node has restored
// that cluster or been admitted to it.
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
	if witness != nil && (!witness.SameRestoreTime || witness.ClusterID == f.Dir.ClusterID) {
		return wait(OldClusterRuns, witness)
	}
	f.Dir = Directory{Condition: Empty, Pending: f.Dir.Pending}
	f.Timeline = history.Timeline{}
	f.Settings.Restore = true
	return Decide(f)
}

// Reasons to wait that protect writes made before the restore time.
const (
	PeerReads   Reason = "{peer} has yet to read its log and its archive, which may have more writes"
	LosesWrites Reason = "the restore would lose writes from before the restore time"
)

// Mark locates a history.Write in a cluster, in the form in which releases up to 0.10.0 exchange it.
type Mark struct {
	Cluster       uint64 `json:"cluster"`
	history.Write        // Index is 0 if unknown
	// AtMost is set if Index and Time are only upper bounds.
	AtMost bool `json:"at_most,omitempty"`
}

// MarkAt returns an exact Mark.
func MarkAt(cluster, index uint64, ms int64) Mark {
	return Mark{Cluster: cluster, Write: history.Write{Index: index, Time: ms}}
}

// AsBound returns the mark with AtMost set.
func (w Mark) AsBound() Mark {
	w.AtMost = true
	return w
}

// isMissingFrom reports whether an archive that ends at end lacks the write. Releases up to 0.10.0 report no more than
// a Mark, so there are no epochs to compare.
func (w Mark) isMissingFrom(end Mark) bool {
	switch {
	case w.Cluster != end.Cluster, w.Index == 0: // there is no common log, so only the time is comparable
		return w.Time > end.Time
	case w.AtMost && (w.Index <= end.Index || w.Time <= end.Time): // a bound within the archive settles it
		return false
	}
	return !history.Lost(end.asCopy(), w.asCopy()).IsEmpty()
}

func (w Mark) asCopy() history.Copy { return history.Copy{}.UpTo(w.Index, w.Write) }

// Holding describes how much of the history up to the restore time a node holds. Nodes exchange it as JSON.
type Holding struct {
	Addr      string `json:"addr"`
	FounderID uint64 `json:"founder_id"`
	Shard     uint32 `json:"shard"`
	// Read is set once the node has read its log and its archive.
	Read bool `json:"read"`
	// End is the end of the node's archive, on the timeline that was in service at the restore time.
	End Mark `json:"end,omitzero"`
	// Archived and Logged are the last writes up to the restore time in the node's archive and data directory.
	Archived Mark `json:"archived,omitzero"`
	Logged   Mark `json:"logged,omitzero"`
	// Truncated is the last entry that the node can no longer ship.
	Truncated uint64 `json:"truncated"`
}

// Span is the interval from the end of an archive to a later write, in Unix milliseconds.
type Span struct{ From, To int64 }

// String formats the span as an ISO 8601 interval.
func (s Span) String() string { return history.FormatTime(s.From) + "/" + history.FormatTime(s.To) }

// Shortfall is what the restore of one shard would lose.
type Shortfall struct {
	Span
	Archive string   // the address of the initial member whose archive is restored
	Holders []string // the addresses of the nodes that hold later writes
}

// Shortfalls compares each shard's holdings with the archive that is restored. The tail of a log counts even though it
// may be uncommitted, because it may equally have been acknowledged.
func Shortfalls(all []Holding) (found []Shortfall) {
	byShard := func(a, b Holding) int { return cmp.Compare(a.Shard, b.Shard) }
	for _, source := range slices.SortedStableFunc(slices.Values(all), byShard) {
		precedes := func(h Holding) bool {
			return h.Shard == source.Shard && h.FounderID != 0 && h.FounderID < source.FounderID
		}
		if source.FounderID == 0 || source.End.Cluster == 0 || slices.ContainsFunc(all, precedes) {
			continue
		}
		end := source.End
		s := Shortfall{Span: Span{end.Time, end.Time}, Archive: source.Addr}
		for _, h := range all {
			if h.Shard == source.Shard && (h.Archived.isMissingFrom(end) || h.Logged.isMissingFrom(end)) {
				s.To = max(s.To, h.Archived.Time, h.Logged.Time)
				s.Holders = append(s.Holders, h.Addr)
			}
		}
		if len(s.Holders) > 0 {
			found = append(found, s)
		}
	}
	return found
}

// lossObjection returns why the restore must wait to avoid losing writes, or "". All shards wait together: if one went
// ahead, the restore time would be spent for those that first resume to archive their remaining writes.
func (f Facts) lossObjection() (Reason, *Peer) {
	for _, h := range f.Holdings {
		if !h.Read {
			return PeerReads, &Peer{Addr: h.Addr}
		}
	}
	for _, loss := range Shortfalls(f.Holdings) {
		// Accepting a loss takes a restart. If a holder stays down afterwards the loss shrinks, and is still accepted.
		if !slices.ContainsFunc(f.Accepted, func(s Span) bool { return s.From == loss.From && s.To >= loss.To }) {
			return LosesWrites, nil
		}
	}
	return "", nil
}
