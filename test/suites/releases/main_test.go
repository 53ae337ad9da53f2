//go:build e2e

// Package releases_test runs this build on the data and beside the nodes of earlier releases, and upgrades it to the
// next cluster version.
package releases_test

import (
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
