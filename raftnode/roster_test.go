package raftnode

import (
	"fmt"
	"slices"
	"testing"

	"redoubt/internal/cluster/gate"
)

// Founders of different releases must restore the same membership.
func TestAncestorsBeginWithTheirGate(t *testing.T) {
	for version, want := range map[int][]uint64{gate.Ancestors - 1: nil, gate.Ancestors: {7}} {
		old := fmt.Appendf(nil, `{"cluster_id":7,"members":[{"id":1}],"version":%d}`, version)
		meta, err := SucceedingMembership(old, 9, []Member{{ID: 1}})
		if err != nil {
			t.Fatal(err)
		}
		if roster, err := DecodeRoster(meta); err != nil || !slices.Equal(roster.Ancestors, want) {
			t.Errorf("version %d: %s, %v", version, meta, err)
		}
	}
}
