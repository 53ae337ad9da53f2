// Package harness builds on nodetest with setup steps and assertions shared by the cluster, membership, migrate,
// recovery, releases and security suites. A helper that only one suite needs belongs in that suite.
package harness

import (
	"os"
	"path/filepath"
	"testing"

	// Go reuses the result of a test until a package changes that the test imports.
	_ "redoubt/internal/operator/cli"

	"redoubt/test/nodetest"
)

// Main is the TestMain of a suite on processes. It builds Binary, and runs the tests.
func Main(m *testing.M) {
	nodetest.MostlyWaiting()
	RaiseRequestTimeout()
	dir, err := os.MkdirTemp("", "redoubt-test")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	Binary = nodetest.Build(dir, "")
	os.Setenv("REDOUBT_BIN", Binary) // for the test processes that partition.Inside starts
	m.Run()
}

// RaiseRequestTimeout changes the default of all nodes, which on a busy machine may lag or lack a leader for long.
// Tests that are about the request timeout set the flag, which takes precedence.
func RaiseRequestTimeout() { os.Setenv("REDOUBT_REQUEST_TIMEOUT", "30s") }

// Path returns the absolute path of a file of the repository.
func Path(name string) string { return filepath.Join(nodetest.Root(), name) }
