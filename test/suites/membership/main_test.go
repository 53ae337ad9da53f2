// Package membership_test checks how whole nodes found a cluster, join and leave it, change their addresses, and heal
// after they have lost their data.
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
