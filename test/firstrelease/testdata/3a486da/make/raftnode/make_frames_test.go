package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestMakeFrames stores the frames that the fixtures of earlier releases lack. The values are those in the tests of later
// builds. Package transport appends its records to the file.
func TestMakeFrames(t *testing.T) {
	var text []byte
	add := func(name string, frame []byte) { text = fmt.Appendf(text, "%s %x\n", name, frame) }
	add("bid", encodeNumbers(frameBid, 8, 5, 302))
	add("chosen", encodeNumbers(frameChosen, 9))
	add("synced", encodeNumbers(frameSynced, 302, 8))
	add("gossip", append([]byte{frameGossip}, "hello"...))
	add("tail-voters", encodeNumbers(frameTail, 1, 1, 302, 8, 7, 299, 8, 1, 2, 3))
	if err := os.WriteFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), text, 0o644); err != nil {
		t.Fatal(err)
	}
}
