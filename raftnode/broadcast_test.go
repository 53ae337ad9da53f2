package raftnode_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/raftnode"
)

// audience records what it receives from each node, with "lost" for each reported loss.
type audience struct {
	mu    sync.Mutex
	heard map[uint64][]string

	misses atomic.Int32 // calls of Config.Missed
	passed sync.Map     // by node, the number of its next message
}

func (a *audience) Heard(from uint64, messages [][]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range messages {
		a.heard[from] = append(a.heard[from], string(m))
	}
}

func (a *audience) HeardNumbered(from, _, first uint64, messages [][]byte) {
	a.passed.Store(from, int(first)+len(messages))
}

func (a *audience) Lost(from uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.heard[from] = append(a.heard[from], "lost")
}

func (a *audience) of(from uint64) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.heard[from])
}

// listening lets the nodes of a cluster handle broadcasts.
func listening(c *cluster) { c.listen = true }

// heardAll reports whether a node has received exactly these messages from another one since the last reported
// loss.
func (c *cluster) heardAll(at, from uint64, want []string) bool {
	heard := c.nodes[at].audience.of(from)
	if i := slices.Index(heard, "lost"); len(want) > 0 && i >= 0 {
		for i := range heard {
			if heard[len(heard)-1-i] == "lost" {
				heard = heard[len(heard)-i:]
				break
			}
		}
	}
	return slices.Equal(heard, want)
}

func TestBroadcast(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, listening)
		c.leader()
		const messages = 500
		var want []string
		for i := range messages {
			want = append(want, fmt.Sprint(i))
		}
		var publishers sync.WaitGroup
		for _, n := range c.nodes {
			publishers.Go(func() {
				for _, m := range want {
					n.Broadcast([]byte(m))
				}
			})
		}
		publishers.Wait()
		for _, at := range c.ids {
			for _, from := range c.ids {
				if at != from {
					c.eventually(fmt.Sprintf("node %d hears node %d", at, from), func() bool {
						return c.heardAll(at, from, want)
					})
				}
				c.eventually(fmt.Sprintf("node %d knows the numbers of node %d", at, from), func() bool {
					next, _ := c.nodes[at].audience.passed.Load(from)
					return next == messages
				})
			}
		}
	})
}

// Lost messages are noticed, even if no others follow.
func TestBroadcastLost(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 2, listening)
		leader := c.leader()
		from, at := c.ids[leader%3], c.ids[(leader+1)%3]
		c.nodes[from].Broadcast([]byte("first"))
		c.eventually("the first", func() bool { return slices.Contains(c.nodes[at].audience.of(from), "first") })
		losses := func() (n int) {
			for _, what := range c.nodes[at].audience.of(from) {
				if what == "lost" {
					n++
				}
			}
			return n
		}
		before := losses()
		c.net.isolate(from, true)
		c.nodes[from].Broadcast([]byte("second"))
		c.eventually("silence is noticed", func() bool { return losses() > before })
		before = losses()
		c.net.isolate(from, false)
		c.eventually("the gap is noticed", func() bool { return losses() > before })
		before = losses()
		c.net.isolate(from, true) // as in a crash, there is no farewell
		c.stop(from)
		c.net.isolate(from, false)
		c.start(from)
		c.eventually("the restart is noticed", func() bool { return losses() > before })
		c.eventually("it is heard again", func() bool {
			c.nodes[from].Broadcast([]byte("third"))
			return slices.Contains(c.nodes[at].audience.of(from), "third")
		})
	})
}

// Two followers that do not hear each other get each other's messages through the leader, and notice no change when
// they hear each other again.
func TestBroadcastThroughLeader(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 5, listening)
		leader := c.leader()
		from, at := c.ids[leader%3], c.ids[(leader+1)%3]
		cut := func(is bool) {
			c.net.mu.Lock()
			defer c.net.mu.Unlock()
			c.net.cut[[2]uint64{from, at}], c.net.cut[[2]uint64{at, from}] = is, is
		}
		sent := 0
		// handleReport sends messages until so many of them have arrived.
		handleReport := func(what string, count int) {
			last := sent + count
			c.eventually(what, func() bool {
				sent++
				c.nodes[from].Broadcast([]byte(fmt.Sprint(sent)))
				heard := c.nodes[at].audience.of(from)
				if len(heard) == 0 {
					return false
				}
				newest, _ := strconv.Atoi(heard[len(heard)-1])
				return newest >= last
			})
		}
		handleReport("the follower is heard", 1)
		cut(true)
		handleReport("messages come through the leader", 1)
		before := len(c.nodes[at].audience.of(from))
		handleReport("many do", 100)
		cut(false)
		handleReport("they still come", 100)
		if slices.Contains(c.nodes[at].audience.of(from)[before:], "lost") {
			t.Error("messages were lost while the direct route opened again")
		}
	})
}

// The last messages of a node that is removed may be lost, and nothing that it sends could tell.
func TestBroadcastOfRemoved(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 4, listening)
		leader := c.leader()
		gone, at := c.ids[leader%3], c.ids[(leader+1)%3]
		c.nodes[gone].Broadcast([]byte("first"))
		c.eventually("the first", func() bool { return slices.Contains(c.nodes[at].audience.of(gone), "first") })
		c.net.isolate(gone, true)
		c.nodes[gone].Broadcast([]byte("second"))
		c.eventually("the leader has heard from the other one lately, and removes it", func() bool {
			err := c.change(leader, raftnode.OpRemove, raftnode.Member{ID: gone})
			if err != nil && !strings.Contains(err.Error(), "would be active") {
				t.Fatal(err)
			}
			return err == nil
		})
		c.eventually("the loss is noticed", func() bool {
			heard := c.nodes[at].audience.of(gone)
			return heard[len(heard)-1] == "lost"
		})
	})
}

// A node that is cut off notices it.
func TestBroadcastCutOff(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 3, listening)
		away := c.ids[c.leader()%3]
		c.net.isolate(away, true)
		c.eventually("the isolated node notices", func() bool {
			return slices.Contains(c.nodes[away].audience.of(0), "lost")
		})
	})
}

var _ raftnode.BroadcastHandler = (*audience)(nil)
