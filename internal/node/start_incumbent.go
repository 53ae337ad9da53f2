package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/start"
)

// incumbentGrace is how long a member that was seen at another address keeps its place, in election timeouts. It has to
// cover only the restart of a process, because a member answers while it loads.
const incumbentGrace = 16

// sighting says where and when a member last answered.
type sighting struct {
	addr string
	at   time.Time
}

// findIncumbent returns the value of start.Facts.Incumbent.
func (s *starter) findIncumbent(ctx context.Context, f start.Facts) string {
	if !f.Settings.SelfHeal {
		return ""
	}
	id := cmp.Or(f.Dir.NodeID, f.Settings.FounderID)
	clusterAt := map[string]uint64{}
	for _, p := range f.Peers {
		for _, m := range p.View.Members {
			if m.ID == id && m.Addr != f.Settings.Addr {
				clusterAt[m.Addr] = p.ClusterID
			}
		}
	}
	round := inquiry.Round{Raft: slices.Sorted(maps.Keys(clusterAt)), Limit: s.cfg.ElectionTimeout}
	for _, a := range s.agent.Ask(ctx, round) {
		hasData := a.State == inquiry.Member || a.State == inquiry.Loading
		if hasData && a.ClusterID == clusterAt[a.Addr] && a.NodeID == id {
			s.incumbent = sighting{a.Addr, time.Now()}
		}
	}
	if time.Since(s.incumbent.at) > incumbentGrace*s.cfg.ElectionTimeout {
		return ""
	}
	return s.incumbent.addr
}
