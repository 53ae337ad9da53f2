package harness

import (
	"os"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// InNamespaces is partition.Inside for a test on processes in a suite of scenarios.
func InNamespaces(t *testing.T) bool {
	t.Helper()
	os.Setenv("REDOUBT_BIN", nodetest.Program()) // saves the nested run a build
	return partition.Inside(t, "-processes")
}

// NewNodeOnHost prepares a node on a host of package partition, or on a simulated machine with that host's address.
func NewNodeOnHost(t *testing.T, id, host int, args ...string) *Node {
	t.Helper()
	p := NewNodeAt(t, id, partition.Host(host)+":6379", args...)
	if !nodetest.Simulated() {
		p.Prefix = partition.Command(host)
	}
	return p
}
