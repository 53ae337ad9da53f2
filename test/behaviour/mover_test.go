package behaviour

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/internal/await"
	"redoubt/test/nodetest"
)

// slotMover moves the slots of the tests back and forth between the shards 1 and 2.
type slotMover struct {
	moves atomic.Int64 // how often all slots have changed their owner
}

// startMover moves slots until the test ends. They must be at shard 2.
func startMover(t *testing.T, addr string) *slotMover {
	m := new(slotMover)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		reported := ""
		for await.Sleep(t.Context(), 10*time.Millisecond) {
			target := 1 + m.moves.Load()%2
			_, err := nodetest.Do(addr, nodetest.Patience, "SHARD", "MOVE", fmt.Sprint(firstSlot), fmt.Sprint(lastSlot), fmt.Sprint(target))
			if err == nil {
				m.moves.Add(1)
			} else if err.Error() != reported {
				reported = err.Error()
				t.Logf("SHARD MOVE: %s", reported)
			}
		}
	})
	return m
}

// awaitMove waits until the keys have changed their shard, if the shape has moves. A test calls it where it has state that must
// survive a move, such as a blocked client.
func (d *deployment) awaitMove(t testing.TB) {
	t.Helper()
	if d.mover == nil {
		return
	}
	enough := d.mover.moves.Load() + 2 // the first may have been decided already
	nodetest.Eventually(t, "the slots move", func() bool { return d.mover.moves.Load() >= enough })
}
