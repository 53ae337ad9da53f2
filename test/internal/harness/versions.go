package harness

import (
	"fmt"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode"
	"redoubt/test/nodetest"
)

// NewestVersion is the cluster version that a cluster of this build comes to.
var NewestVersion = fmt.Sprint(raftnode.VersionMax)

// ReleasedVersion is the cluster version of the last release.
var ReleasedVersion = fmt.Sprint(gate.Released)

// CapAt returns the environment of a node that caps the version.
func CapAt(version string) []string { return []string{"REDOUBT_MAX_CLUSTER_VERSION=" + version} }

// AwaitVersion waits until all nodes are at a cluster version.
func (c Nodes) AwaitVersion(t *testing.T, version string) {
	t.Helper()
	for _, p := range c {
		nodetest.Eventually(t, "the cluster is at version "+version, func() bool {
			return p.RaftField("version") == version
		})
	}
}

// AwaitNewestVersion waits until the states of all nodes are at the newest cluster version.
func (c Nodes) AwaitNewestVersion(t *testing.T) {
	t.Helper()
	c.AwaitVersion(t, NewestVersion)
}

// AwaitCap waits until all nodes are at a version and know who caps it.
func (c Nodes) AwaitCap(t *testing.T, version, cappedBy string) {
	t.Helper()
	for _, p := range c {
		nodetest.Eventually(t, fmt.Sprintf("version %s is capped by %q", version, cappedBy), func() bool {
			status := p.RaftStatus()
			return status["version"] == version && status["version_held_by"] == cappedBy
		})
	}
}
