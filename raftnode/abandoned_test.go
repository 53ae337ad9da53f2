package raftnode_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/raftnode"
)

// TestAbandonedProposals loses the leader that proposals were sent to. The next one must not log those that nobody
// waits for any more, since their clients may have sent them again.
func TestAbandonedProposals(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 3, nil)
		old := c.leader()
		var follower uint64
		for id := range c.nodes {
			if id != old {
				follower = id
			}
		}
		var left atomic.Bool
		propose := func(payload string, abandoned func() bool) <-chan error {
			p, done := raftnode.NewProposal(), make(chan error, 1)
			p.Payload, p.Abandoned = []byte(payload), abandoned
			c.nodes[follower].ProposeAsync(p, func(err error) { done <- err })
			return done
		}
		c.net.isolate(old, true)
		given := propose("given up", left.Load)
		wanted := propose("wanted", func() bool { return false })
		left.Store(true)
		if err := <-given; !errors.Is(err, raftnode.ErrNoLeader) {
			t.Errorf("a proposal that was given up: %v", err)
		}
		if err := <-wanted; err != nil {
			t.Errorf("a proposal that somebody waits for: %v", err)
		}
		c.net.isolate(old, false)
		if items := c.agree(); !slices.Equal(items, []string{"wanted"}) {
			t.Errorf("logged: %q", items)
		}
	})
}

func proposeAwaited(n *node, payload string, awaited func() bool) <-chan error {
	p, done := raftnode.NewProposal(), make(chan error, 1)
	p.Payload = []byte(payload)
	p.Awaited = awaited
	n.ProposeAsync(p, func(err error) { done <- err })
	return done
}

func always() bool { return true }

// TestAwaitedProposalsOutlastTheirNeighbours cuts a follower off until every other proposal has timed out. The leader
// must not skip an awaited one along with the gaps, even if retransmissions are lost.
func TestAwaitedProposalsOutlastTheirNeighbours(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 3, nil)
		away := c.leader()%3 + 1
		c.agree()
		c.net.isolate(away, true)
		var awaited, others []<-chan error
		for i := range 100 {
			awaited = append(awaited, proposeAwaited(c.nodes[away], fmt.Sprint("pop ", i), always))
			others = append(others, proposeAwaited(c.nodes[away], "left", func() bool { return false }))
		}
		for _, done := range others {
			if err := <-done; !errors.Is(err, raftnode.ErrUncertain) {
				t.Errorf("a proposal that nobody awaits: %v", err)
			}
		}
		c.net.lossy(0.1, 0)
		c.net.isolate(away, false)
		for i, done := range awaited {
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("proposal %d: %v", i, err)
				}
			case <-time.After(time.Minute):
				t.Fatalf("proposal %d has no outcome", i)
			}
		}
	})
}

// TestAwaitedProposalGetsTheLog cuts a node off while the others log enough for many snapshots.
func TestAwaitedProposalGetsTheLog(t *testing.T) {
	for role, offset := range map[string]uint64{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T) {
				c := newCluster(t, 3, 8, func(c *cluster) { c.snap = 2 << 10 })
				away := (c.leader()+offset-1)%3 + 1
				c.agree()
				done := proposeAwaited(c.nodes[away], "pop", always)
				time.Sleep(latency * 3 / 2) // the proposal has arrived, and its commit has not
				c.net.isolate(away, true)
				others := maps.Clone(c.nodes)
				delete(others, away)
				for range 5 {
					load(others, 4, 50, nil)
					time.Sleep(2 * time.Second) // between two snapshots
				}
				c.net.isolate(away, false)
				c.agree()
				if snapshots := c.nodes[away].Status().Stats.SnapshotsReceived.Load(); snapshots > 0 {
					t.Errorf("%d snapshots were received", snapshots)
				}
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
