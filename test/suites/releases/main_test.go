//go:build e2e

// Package releases_test runs the current build on data from earlier releases and in mixed-version clusters, and tests
// upgrading it to the next cluster version.
package releases_test

import (
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
