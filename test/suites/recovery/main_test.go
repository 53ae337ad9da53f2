// Package recovery_test checks backups, restores and the repair of diverged states, and executes the commands of the
// pages that describe them.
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
