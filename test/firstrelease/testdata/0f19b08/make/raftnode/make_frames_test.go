package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"redoubt/internal/cluster/history"
)

// TestMakeFrames stores the frames that the fixtures of earlier releases lack. Other packages append to the file.
func TestMakeFrames(t *testing.T) {
	var text []byte
	add := func(name string, frame []byte) { text = fmt.Appendf(text, "%s %x\n", name, frame) }
	foreign := history.Event{Foreign: 77}
	add("entry-foreign", encodeJSON(entryHistory, foreign))
	add("ask-foreign", encodeJSON(frameRequest, request{ID: 7, History: &foreign}))
	members := membership{ClusterID: 5, Members: []Member{runningMember}, LastID: 4, Version: 6,
		History: history.State{Foreign: []history.ForkID{77, 78}}}
	add("membership-foreign", encodeJSON(0, members)[1:])
	if err := os.WriteFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), text, 0o644); err != nil {
		t.Fatal(err)
	}
}
