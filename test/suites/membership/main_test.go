// Package membership_test tests cluster bootstrap, joining and leaving, address changes, and healing after data loss.
package membership_test

import (
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

func TestMain(m *testing.M) {
	harness.RaiseRequestTimeout()
	scenario.Main(m)
}
