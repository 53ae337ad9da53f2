//go:build e2e

// Package recovery_test tests backups, restores and recovery from divergence, including the procedures in the manual.
package recovery_test

import (
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

func TestMain(m *testing.M) {
	harness.RaiseRequestTimeout()
	scenario.Main(m)
}
