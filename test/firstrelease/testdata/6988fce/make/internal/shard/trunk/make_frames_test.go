package trunk

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestMakeFrames appends to the file of package raftnode.
func TestMakeFrames(t *testing.T) {
	file, err := os.OpenFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	trunk := &Trunk{streams: map[uint64]*Stream{}}
	trunk.queue(frameOpen, 7, []byte("about"))
	trunk.grant(7, window)
	trunk.queue(frameData, 7, []byte("hello"))
	trunk.queue(frameEnd, 7, nil)
	trunk.queue(frameClose, 7, []byte("reason"))
	trunk.queue(framePing, 0, nil)
	trunk.queue(framePong, 0, nil)
	fmt.Fprintf(file, "trunk %x\n", trunk.filling)
}
