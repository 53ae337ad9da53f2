package trunk

import (
	"bytes"
	"testing"

	"redoubt/test/firstrelease"
)

// TestReleasedFrames also pins the window, which the accepting end assumes without being told.
func TestReleasedFrames(t *testing.T) {
	trunk := &Trunk{streams: map[uint64]*Stream{}}
	trunk.queue(frameOpen, 7, []byte("about"))
	trunk.grant(7, window)
	trunk.queue(frameData, 7, []byte("hello"))
	trunk.queue(frameEnd, 7, nil)
	trunk.queue(frameClose, 7, []byte("reason"))
	trunk.queue(framePing, 0, nil)
	trunk.queue(framePong, 0, nil)
	if released := firstrelease.Frame(t, "trunk"); !bytes.Equal(trunk.filling, released) {
		t.Errorf("the record is %x, releases send %x", trunk.filling, released)
	}
}
