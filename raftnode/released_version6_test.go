package raftnode

import (
	"testing"

	"redoubt/internal/cluster/history"
)

// TestReleasedVersion6 compares the frames and entries that came with cluster version 6.
func TestReleasedVersion6(t *testing.T) {
	checkReleasedJSON[history.Event](t, "entry-foreign", entryHistory)
	checkReleasedJSON[request](t, "ask-foreign", frameRequest)
	checkReleasedJSON[membership](t, "membership-foreign")
}
