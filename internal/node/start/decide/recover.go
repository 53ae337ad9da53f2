package decide

import (
	"slices"

	"redoubt/internal/cluster/history"
)

// Reasons to wait that concern a copy or a replaced cluster.
const (
	IsCopy Reason = "this data directory is a copy, or its cluster was renamed, so the node contacts neither its " +
		"members nor its archive. Run `redoubt recover --plan` to make it a separate cluster or to confirm the new name"
	Replaced Reason = "the cluster of {peer} has replaced that of this data directory, whose writes it has " +
		"kept or given up. Run `redoubt recover --plan` for a token with which this node joins it"
	WasReplaced Reason = "another cluster has replaced that of this data directory, but does not answer now. " +
		"Start it, or restart this node if it is gone for good"
	ReplacedInArchive Reason = "the archive shows that another cluster has replaced that of this data directory, " +
		"which would serve outdated data. Use that cluster, or run `redoubt recover --plan` to choose between the two"
)

// recover decides for a node that takes part in a Step, or that has seen its cluster replaced.
func (f Facts) recover() Decision {
	successor := f.find(f.isSuccessor)
	switch {
	case successor != nil:
		return f.follow(successor)
	case f.Step != nil && f.Step.Source.Kind == history.InPlace:
		return wait(NoCluster, nil)
	case f.Step != nil:
		return Decision{Action: Recover}
	case f.isReplacedInArchive():
		return wait(ReplacedInArchive, nil)
	case !f.Overdue:
		return wait(WasReplaced, nil)
	}
	f.Dir.Superseded = false
	return Decide(f)
}

// isReplacedInArchive reports whether a successor began after the last write of the directory's cluster. If that
// cluster has written since, or still serves, the successor may be a drill, which must not stop it.
func (f Facts) isReplacedInArchive() bool {
	hasLaterWrite := func(c history.Copy) bool { return c.Newest().Time > f.SuccessorBegan }
	isInUse := func(p *Peer) bool {
		return p.Copy.Cluster == f.Dir.ClusterID && (p.View.HasLeader || hasLaterWrite(p.Copy))
	}
	hasSuccessor := f.SuccessorBegan != 0 && f.Dir.ClusterID != 0 // follow may have emptied it
	return hasSuccessor && !hasLaterWrite(f.Copy) && f.find(isInUse) == nil
}

// isSuccessor reports whether a peer belongs to the cluster that takes the place of this node's.
func (f Facts) isSuccessor(p *Peer) bool {
	switch {
	case p.State != Running:
		return false
	case f.Step == nil:
		return p.Supersedes
	case f.Step.Source.Kind == history.InPlace:
		return p.View.HasLeader && f.Step.Source.IsIn(p.Copy)
	case p.Copy.Descent.Consent.Choice == f.Choice:
		return true
	}
	// The token may be left over from before a later recovery.
	isLater := p.Copy.Parent.Cluster != 0 && !slices.Contains(f.Step.Consent.Replaces, p.ClusterID)
	return isLater && (p.Supersedes || f.Dir.Condition == Empty)
}

// follow treats the directory as empty if the successor makes it dispensable. Its contents stay in place until the node
// has been admitted.
func (f Facts) follow(successor *Peer) Decision {
	var consent history.Consent
	if f.Step != nil && f.Step.Source.Kind == history.InPlace {
		consent = f.Step.Consent
	}
	hasToken := f.Choice != 0 && successor.Copy.Descent.Consent.Choice == f.Choice
	switch {
	case !successor.Copy.MayDiscard(f.Copy, consent):
		return wait(HasLostWrites, successor)
	case !f.Settings.SelfHeal && !hasToken:
		return wait(Replaced, successor)
	}
	f.Dir = Directory{Condition: Empty, Pending: f.Dir.Pending}
	f.Timeline = history.Timeline{}
	f.Step = nil
	f.successor = successor
	return Decide(f)
}

// isObsolete reports whether a node without data should ignore a running peer, because another peer's cluster has
// replaced that one. The parent may have returned to service after the restore. In that case only an operator may
// discard its writes in favour of a child that has not yet served.
func (f Facts) isObsolete(p *Peer) bool {
	if f.successor != nil {
		return p.ClusterID != f.successor.ClusterID || !history.Related(p.Copy, f.successor.Copy)
	}
	return f.find(func(child *Peer) bool {
		replaces := child.Copy.Parent.Cluster == p.ClusterID ||
			slices.Contains(child.Copy.Descent.Consent.Replaces, p.ClusterID)
		return replaces && (!child.Quarantined || child.Copy.MayDiscard(p.Copy))
	}) != nil
}
