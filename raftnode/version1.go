package raftnode

import (
	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/raftlog"
)

// This file collects the special cases for cluster version 1: see docs/internals/design/versions.md.

// version returns the cluster version. Version 1 is stored as 0.
func (ms membership) version() uint32 { return max(ms.Version, gate.First) }

// version returns the newest version that a member is known to support.
func (m Member) version() uint32 { return max(m.Version, gate.First) }

// applyVersion enables the log features that the cluster version allows. At version 1, entry data is stored inline.
func applyVersion(log *raftlog.Log, ms membership) {
	if ms.version() >= gate.LogPieces {
		log.AllowPieces()
	}
}

// hasOwnTime reports whether the cluster version supports log time. A node may receive log time from the leader before
// it applies the entry that raises the version.
func (c *logClock) hasOwnTime() bool { return c.known.Load() || c.peers.version() >= gate.LogTime }

// recordsRuns reports whether announcements identify their process. The first release would drop those fields, and so
// store another membership.
func (ms membership) recordsRuns() bool { return ms.version() >= gate.MemberRuns }

// supportsFarewell reports whether all peers understand a farewell.
func (p *peerSet) supportsFarewell() bool { return p.version() >= gate.Farewell }
