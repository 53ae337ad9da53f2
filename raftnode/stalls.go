package raftnode

import (
	"time"

	"redoubt/internal/cluster/phase"
)

// Stalls returns for how much of a wait that ends now this node was held up by its disk, its applier, or an election.
func (g *Internal) Stalls(wait time.Duration) (t phase.Times) {
	t[phase.Disk] = g.appender.history.Stalled(wait)
	t[phase.Applier] = g.applier.history.Stalled(wait)
	// The former leader was lost some time before this node noticed, so an election explains all that precedes its end.
	t[phase.Leader] = max(0, wait-g.view.ledFor()-t[phase.Disk]-t[phase.Applier])
	return t
}
