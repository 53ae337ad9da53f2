package behaviour

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/internal/system/await"
	"redoubt/test/nodetest"
)

// slotMover moves the slots of the tests back and forth between the shards 1 and 2.
type slotMover struct {
	moves atomic.Int64 // how often all slots have changed their owner
	turn  await.Mutex  // held during a move
}

// moveCall returns the call that gives the slots of the tests to a shard.
func moveCall(target int64) []string {
	return []string{"SHARD", "MOVE", fmt.Sprint(firstSlot), fmt.Sprint(lastSlot), fmt.Sprint(target)}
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
			m.turn.Lock()
			_, err := nodetest.Do(addr, nodetest.Patience, moveCall(target)...)
			m.turn.Unlock()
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

// awaitMove waits until the keys have changed their shard, if the shape has moves. A test calls it where it has state
// that must survive a move, such as a blocked client.
func (d *deployment) awaitMove(t testing.TB) {
	t.Helper()
	if d.mover == nil {
		return
	}
	enough := d.mover.moves.Load() + 2 // the first may have been decided already
	nodetest.Eventually(t, "the slots move", func() bool { return d.mover.moves.Load() >= enough })
}

// betweenMoves calls f while no slots move.
func (d *deployment) betweenMoves(f func()) {
	if d.mover != nil {
		d.mover.turn.Lock()
		defer d.mover.turn.Unlock()
	}
	f()
}

// acrossMove runs a test. If the shape has moves, it repeats the test with new keys until a whole move has happened
// meanwhile.
func (d *deployment) acrossMove(t *testing.T, body func(t *testing.T, d *deployment)) {
	if d.mover == nil {
		body(t, d)
		return
	}
	enough, rounds := d.mover.moves.Load()+2, 0
	nodetest.Eventually(t, "the slots move", func() bool {
		rounds++
		d.run(t, fmt.Sprint(rounds), body)
		return d.mover.moves.Load() >= enough
	})
}
