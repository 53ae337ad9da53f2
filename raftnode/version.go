package raftnode

import (
	"encoding/json"
	"fmt"

	"redoubt/internal/cluster/gate"
)

// The cluster version governs everything that nodes exchange or store: frames, log entries and state. A binary runs at
// any version up to VersionMax, and announces that unless Config.VersionLimit is lower. Once all members have announced
// a newer version, the leader logs an entry that raises the cluster version. New features are only used from that entry
// on, which makes rolling upgrades possible. The version never decreases, and a binary that does not support it will
// not run.
//
// The handshake always carries VersionMax, since it only determines whether two processes can communicate. Anything
// that outlives a process must depend on the cluster version instead, because the node may restart with an older
// binary.

const (
	// VersionMin is the cluster version that the build of a peer must support. It does not apply to stored data, which
	// opens at any version.
	VersionMin = gate.Released
	// VersionMax is the newest cluster version that this build supports.
	VersionMax = gate.Next + upgradeTest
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
	if version > VersionMax {
		return &VersionError{version, VersionMax}
	}
	return nil
}

// commonVersion returns the newest version that all members know. A member that has not announced itself
// counts as version 1.
func (ms membership) commonVersion() uint32 {
	version := ms.Members[0].version()
	for _, m := range ms.Members {
		version = min(version, m.version())
	}
	return version
}

// agreedVersion returns the newest version, up to limit, that all members except the missing ones support. A missing
// member is a silent voter that has never announced itself. Only an initial member can be in that state, because later
// ones join as learners.
//
// A missing member is rejected if it turns up with an older binary, so the remaining voters must form a majority.
func (ms membership) agreedVersion(limit uint32, isSilent func(id uint64) bool) (version uint32, missing []Member) {
	version = limit
	for _, m := range ms.Members {
		if m.Incarnation == 0 && !m.Learner && isSilent(m.ID) {
			missing = append(missing, m)
		} else {
			version = min(version, m.version())
		}
	}
	if 2*len(missing) >= ms.voters(everyMember) {
		return ms.version(), nil
	}
	return version, missing
}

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
