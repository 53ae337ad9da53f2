// Package shards_test tests sharded clusters end to end, on a fake clock unless -processes is given.
package shards_test

import (
	"sync"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

func TestMain(m *testing.M) { scenario.Main(m) }

// failpointProgram returns the path of a build with failpoints.
var failpointProgram = sync.OnceValue(func() string { return nodetest.Build(nodetest.BuildDir, "failpoints") })

// runCase runs a scenario as a subtest, on a cluster of its own.
func runCase[C any](t *testing.T, name string, start func(*testing.T) C, body func(C, *testing.T)) {
	t.Run(name, func(t *testing.T) {
		scenario.Run(t, func(t *testing.T) { body(start(t), t) })
	})
}

// start starts a cluster, and waits until all shards have joined.
func start(t *testing.T, shards, nodes int, flags ...string) *shardtest.Shards {
	t.Helper()
	return shardtest.StartShards(t, "", shards, nodes, flags...)
}
