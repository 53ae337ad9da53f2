//go:build e2e

package recovery_test

import (
	"fmt"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

// The log and the obsolete rows of a cache must not fill a volume that is several times larger than its data.
func TestOverwritesOnASmallVolume(t *testing.T) {
	const keys, valueBytes = 1000, 1000
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		for round := range 3 * smallVolume / (keys * valueBytes) {
			executed := pipelineUntilFull(t, p, keys, func(i int) []string {
				return []string{"SET", fmt.Sprint(i), harness.Incompressible(uint64(round*keys+i), valueBytes)}
			})
			if executed != keys {
				t.Fatalf("round %d: %d of %d writes were executed", round, executed, keys)
			}
		}
	})
}
