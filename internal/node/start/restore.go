package start

import (
	"cmp"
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

// The reasons to wait that concern the writes before the moment.
const (
	PeerReads   Reason = "{peer} has yet to read its log and its archive, which may have more writes"
	LosesWrites Reason = "the restore would lose writes from before its moment"
)

// Write is a position in the history of a cluster.
type Write struct {
	Cluster uint64 `json:"cluster"`
	Index   uint64 `json:"index"` // 0 if unknown
	Time    int64  `json:"time"`  // the time of day, in ms since the epoch
	// AtMost says that Index and Time are only upper bounds.
	AtMost bool `json:"at_most,omitempty"`
}

// Exceeds reports whether a history that ends at end lacks the write, or may lack it. The index alone would miss a
// fork, and the time alone would miss the writes of the same millisecond.
func (w Write) Exceeds(end Write) bool {
	switch {
	case w.Cluster != end.Cluster:
		return w.Time > end.Time
	case w.AtMost:
		return w.Time > end.Time && w.Index > end.Index
	}
	return w.Time > end.Time || w.Index > end.Index
}

// Holding is what a node has of the history up to the moment to restore. Nodes exchange it as JSON.
type Holding struct {
	Addr      string `json:"addr"`
	FounderID uint64 `json:"founder_id"`
	Shard     uint32 `json:"shard"`
	// Read says that the node has read its log and its archive.
	Read bool `json:"read"`
	// End is where the node's archive ends, in the line that was in service at the moment.
	End Write `json:"end,omitzero"`
	// Archived and Logged are the last writes at or before the moment in its archive and in its data directory.
	Archived Write `json:"archived,omitzero"`
	Logged   Write `json:"logged,omitzero"`
	// Truncated is the last entry that the node can no longer ship.
	Truncated uint64 `json:"truncated"`
}

// Span names the writes from the end of an archive to a later time, in ms since the epoch.
type Span struct{ From, To int64 }

// String returns the span as an interval of ISO 8601.
func (s Span) String() string { return history.FormatTime(s.From) + "/" + history.FormatTime(s.To) }

// Loss is what the restore of one shard would lose.
type Loss struct {
	Span
	Source  Holding   // the founder that restores its archive
	Holders []Holding // the nodes that have more
}

// Losses returns the loss of each shard that has one. The end of a log counts although it may be uncommitted, because
// it may as well have been acknowledged.
func Losses(all []Holding) (losses []Loss) {
	for _, source := range all {
		precedes := func(h Holding) bool {
			return h.Shard == source.Shard && h.FounderID != 0 && h.FounderID < source.FounderID
		}
		if source.FounderID == 0 || source.End.Cluster == 0 || slices.ContainsFunc(all, precedes) {
			continue
		}
		loss := Loss{Span: Span{source.End.Time, source.End.Time}, Source: source}
		for _, h := range all {
			if h.Shard == source.Shard && (h.Archived.Exceeds(source.End) || h.Logged.Exceeds(source.End)) {
				loss.To = max(loss.To, h.Archived.Time, h.Logged.Time)
				loss.Holders = append(loss.Holders, h)
			}
		}
		if len(loss.Holders) > 0 {
			losses = append(losses, loss)
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return cmp.Compare(a.Source.Shard, b.Source.Shard) })
	return losses
}

// lossObjection returns why a restore has to wait for the sake of earlier writes, or "". It covers all shards, because
// a shard that went ahead would spend the moment for those that resume to ship their writes.
func (f Facts) lossObjection() (Reason, *Peer) {
	for _, h := range f.Holdings {
		if !h.Read {
			return PeerReads, &Peer{Addr: h.Addr}
		}
	}
	for _, loss := range Losses(f.Holdings) {
		// The loss shrinks if a holder stays down after the restart that brings the consent.
		if !slices.ContainsFunc(f.Accepted, func(s Span) bool { return s.From == loss.From && s.To >= loss.To }) {
			return LosesWrites, nil
		}
	}
	return "", nil
}
