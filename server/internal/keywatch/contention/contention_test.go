package contention

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const hop = time.Millisecond

// newNodes returns three tables, of which the first leads. A message takes one hop, and the share loss of them never
// arrives.
func newNodes(loss float64) []*Table {
	nodes := make([]*Table, 3)
	for from := range nodes {
		var mu sync.Mutex
		var sent time.Duration // keeps the messages of one instant in order
		random := rand.New(rand.NewPCG(1, uint64(from)))
		broadcast := func(data []byte) {
			mu.Lock()
			defer mu.Unlock()
			sent++
			for to, node := range nodes {
				if to != from && random.Float64() >= loss {
					time.AfterFunc(hop+sent, func() { node.Heard(data) })
				}
			}
		}
		nodes[from] = New(broadcast, func() bool { return from == 0 })
	}
	return nodes
}

// watch returns how long a WATCH of the keys, which are separated by spaces, has waited.
func watch(t *testing.T, c *Client, keys string) time.Duration {
	start := time.Now()
	c.AwaitTurn(t.Context(), uint64(reflect.ValueOf(c).Pointer()), 0, bytes.Fields([]byte(keys)), func() {})
	return time.Since(start)
}

func exec(c *Client, written string, lost bool) {
	c.Executed(slices.Values([]Key{KeyOf(0, []byte(written))}), lost)
	c.Unwatch()
}

func TestClientsOfAllNodesWin(t *testing.T) {
	for _, loss := range []float64{0, 0.01} {
		synctest.Test(t, func(t *testing.T) {
			nodes := newNodes(loss)
			var version, losses atomic.Int64
			var clients sync.WaitGroup
			wins := make([]int, 12)
			for i := range wins {
				clients.Go(func() {
					c := nodes[i%3].NewClient()
					for version.Load() < 3000 {
						watch(t, &c, "k")
						seen := version.Load()
						time.Sleep(time.Duration(2+i%3*4) * hop)
						won := version.CompareAndSwap(seen, seen+1)
						exec(&c, "k", !won)
						if won {
							wins[i]++
						} else {
							losses.Add(1)
						}
					}
				})
			}
			clients.Wait()
			if slices.Max(wins) > 2*slices.Min(wins) || losses.Load() > 300 {
				t.Errorf("with %v of the messages lost: wins %v, %d losses", loss, wins, losses.Load())
			}
			time.Sleep(time.Second)
			for i, n := range nodes {
				n.arbiter.mu.Lock()
				if left := len(n.waiting) + len(n.arbiter.turns) + len(n.arbiter.queues); left > 0 {
					t.Errorf("node %d keeps %d entries", i, left)
				}
				n.arbiter.mu.Unlock()
			}
		})
	}
}

func TestWaits(t *testing.T) {
	onlyWatch := func(t *testing.T, c *Client) {
		for range idleWatchesMax {
			watch(t, c, "a")
			c.Unwatch()
		}
	}
	for name, test := range map[string]struct {
		before func(t *testing.T, other *Client)
		want   time.Duration
	}{
		"a turn that is never released": {func(*testing.T, *Client) {}, turnMax},
		"an old conflict":               {func(*testing.T, *Client) { time.Sleep(contendedFor) }, 0},
		"a second WATCH":                {func(t *testing.T, other *Client) { watch(t, other, "b") }, 0},
		"a slow client": {func(t *testing.T, other *Client) {
			watch(t, other, "a")
			time.Sleep(2 * turnMax)
			exec(other, "a", true)
		}, 0},
		"readers": {func(t *testing.T, other *Client) {
			readers := slices.Repeat([]Client{other.table.NewClient()}, idleTurnsMax)
			for i := range readers {
				watch(t, &readers[i], "a")
				exec(&readers[i], "b", false)
			}
		}, 0},
		"a client that only watches": {onlyWatch, 0},
		"a client that writes again": {func(t *testing.T, other *Client) {
			onlyWatch(t, other)
			watch(t, other, "a")
			exec(other, "a", false)
		}, turnMax},
		"no leader": {func(_ *testing.T, other *Client) { other.table.isLeader = func() bool { return false } },
			waitMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader := newNodes(1)[0]
			c, other := leader.NewClient(), leader.NewClient()
			exec(&c, "a", true)
			exec(&c, "b", true)
			test.before(t, &other)
			watch(t, &other, "b a a")
			if waited := watch(t, &c, "c a"); waited != test.want {
				t.Errorf("%s: waited %v, want %v", name, waited, test.want)
			}
		})
	}
}

func TestTruncatedMessages(t *testing.T) {
	data := message{kind: requested, ticket: 7, watched: []Key{1, 2}}.encode()
	for size := range len(data) + 1 {
		if _, ok := decode(data[:size]); ok != (size == len(data)) {
			t.Errorf("%d of %d bytes are decoded: %v", size, len(data), ok)
		}
	}
}
