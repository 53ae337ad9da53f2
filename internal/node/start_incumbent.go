package node

import (
	"context"
	"fmt"
	"time"

	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/start"
)

// incumbentGrace is how long a member that was seen at another address keeps its place, in election timeouts.
const incumbentGrace = 50

// yieldToIncumbent returns notYet if the member has lately answered at another address. The leader waits for only one election
// timeout of silence, so a node with a mistaken id would otherwise displace a sound member at its first pause or restart.
func (s *starter) yieldToIncumbent(ctx context.Context, d start.Decision) error {
	if d.Member.Addr == s.settings.Addr {
		return nil
	}
	for _, a := range s.desk.Ask(ctx, inquiry.Round{Raft: []string{d.Member.Addr}, Limit: s.cfg.ElectionTimeout}) {
		hasData := a.State == inquiry.Member || a.State == inquiry.Loading
		if hasData && a.ClusterID == d.Peer.ClusterID && a.NodeID == d.Member.ID {
			s.incumbentSeen = time.Now()
		}
	}
	grace := incumbentGrace * s.cfg.ElectionTimeout
	if time.Since(s.incumbentSeen) > grace {
		return nil
	}
	return notYet{fmt.Errorf("node %d still runs with its data at %s, or did within the last %v: stop one of the two processes",
		d.Member.ID, d.Member.Addr, grace)}
}
