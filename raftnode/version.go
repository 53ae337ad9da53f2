package raftnode

import (
	"encoding/json"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"redoubt/raftnode/transport"
)

// The cluster version covers everything that nodes exchange and write: frames, log entries, state. A build
// knows the versions from VersionMin to VersionMax, and announces VersionMax. As soon as all members know a
// newer version, the leader raises the cluster version by a log entry. Features of a version are used from
// that entry on, so that nodes can be upgraded one at a time. The version never goes back: a build that does
// not know the version of its cluster refuses to work.

// VersionMin and VersionMax are the oldest and the newest cluster version that this build supports. Version 1 is
// that of the first release.
const (
	VersionMin = 1
	VersionMax = 2 + upgradeTest
)

// VersionError reports that a build does not know the version of its cluster.
type VersionError struct {
	Cluster, Max uint32 // Max is the newest version that the build knows
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("the cluster is at version %d, and this build knows versions up to %d: a cluster does not go "+
		"back to an older version. Run a newer build on this node", e.Cluster, e.Max)
}

func checkVersion(version uint32) error {
	if version < VersionMin || version > VersionMax {
		return &VersionError{version, VersionMax}
	}
	return nil
}

// Version returns the cluster version, as of the last applied entry.
func (g *Group) Version() uint32 { return g.members.Load().version() }

// versionOfPieces is the version from which on logs keep the data of entries in their write-ahead logs.
const versionOfPieces = 2

// applyVersion tells the log of the cluster version.
func (g *Group) applyVersion(ms membership) {
	if ms.version() >= versionOfPieces {
		g.cfg.Log.AllowPieces()
	}
}

func (ms membership) version() uint32 { return max(ms.Version, 1) }

// common returns the newest version that all members know. A member that has not announced itself
// counts as version 1.
func (ms membership) commonVersion() uint32 {
	version := ms.Members[0].version()
	for _, m := range ms.Members {
		version = min(version, m.version())
	}
	return version
}

func (m Member) version() uint32 { return max(m.Version, 1) }

// versionEntry is the body of an entryVersion.
type versionEntry struct {
	Version uint32 `json:"version"`
}

// withVersion returns the membership after an entry that raises the version. The entry has no effect if a
// member with an older build was added after the leader's decision.
func (ms membership) withVersion(data []byte) (membership, bool, error) {
	var e versionEntry
	if err := json.Unmarshal(data[1:], &e); err != nil {
		return ms, false, fmt.Errorf("%w: version: %w", errEntry, err)
	}
	if e.Version <= ms.version() || e.Version > ms.commonVersion() {
		return ms, false, nil
	}
	ms.Version = e.Version
	return ms, true, checkVersion(e.Version)
}

// tickVersion raises the version when all members know a newer one, as the leader.
func (g *Group) tickVersion() {
	l := &g.loop
	if l.role != raft.StateLeader || g.cfg.Clock() < l.raiseAt {
		return
	}
	ms := g.members.Load()
	common := ms.commonVersion()
	if common <= ms.version() || !g.ownTermApplied() {
		return
	}
	l.raiseAt = g.cfg.Clock() + g.cfg.RequestTimeout/4
	if err := l.rn.Propose(encodeJSON(entryVersion, versionEntry{common})); err != nil { // the next tick tries again
		g.logger.Debug("version not raised", zap.Error(err))
	}
}

// admitVersion refuses a node whose build has no version in common with this build, or does not know the
// cluster's.
func (g *Group) admitVersion(h transport.Hello) error {
	switch version := g.Version(); {
	case h.Version < VersionMin || h.VersionMin > VersionMax:
		return transport.Refuse(transport.RefusedVersion, h.From, "node %d knows versions %d to %d, node %d versions %d to %d",
			h.From, h.VersionMin, h.Version, g.cfg.NodeID, VersionMin, VersionMax)
	case h.Version < version:
		return transport.Refuse(transport.RefusedVersion, h.From,
			"the cluster is at version %d, and the build of node %d knows versions up to %d",
			version, h.From, h.Version)
	}
	return nil
}
