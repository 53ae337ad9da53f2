package start

import (
	"cmp"
	"slices"

	"redoubt/internal/cluster/history"
)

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
