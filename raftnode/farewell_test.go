package raftnode_test

import (
	"slices"
	"testing"
	"time"

	"redoubt/raftnode"
)

// TestFarewell: who has heard all messages of a node learns of no loss when that node is stopped, and started again.
func TestFarewell(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 5, listening)
		leader := c.leader()
		from, at := c.ids[leader%3], c.ids[(leader+1)%3]
		c.eventually("all nodes use the newest version", func() bool {
			return c.nodes[from].Version() == raftnode.VersionMax && c.nodes[at].Version() == raftnode.VersionMax
		})
		before := len(c.nodes[at].audience.of(from))
		say := func(what string) {
			c.nodes[from].Broadcast([]byte(what))
			c.eventually(what, func() bool { return slices.Contains(c.nodes[at].audience.of(from)[before:], what) })
		}
		say("before")
		c.stop(from)
		c.start(from)
		say("after")
		if got := c.nodes[at].audience.of(from)[before:]; !slices.Equal(got, []string{"before", "after"}) {
			t.Errorf("with a restart in between: %q", got)
		}
	})
}

// TestLostNotice: a Notify that nobody hears is no loss, as when a node starts.
func TestLostNotice(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 7, listening)
		leader := c.leader()
		from, at := c.ids[leader%3], c.ids[(leader+1)%3]
		c.eventually("all nodes use the newest version", func() bool {
			return c.nodes[from].Version() == raftnode.VersionMax && c.nodes[at].Version() == raftnode.VersionMax
		})
		heard := func() []string { return c.nodes[at].audience.of(from) }
		before := len(heard())
		c.eventually("a notice", func() bool {
			c.nodes[from].Notify([]byte("notice"))
			return slices.Contains(heard()[before:], "notice")
		})
		c.stop(from)
		time.Sleep(tick) // the frames in flight arrive
		before = len(heard())
		c.net.isolate(from, true)
		c.start(from)
		c.nodes[from].Notify([]byte("to nobody"))
		c.net.isolate(from, false)
		c.eventually("it is heard again", func() bool {
			c.nodes[from].Broadcast([]byte("after"))
			return slices.Contains(heard()[before:], "after")
		})
		if got := slices.Compact(heard()[before:]); !slices.Equal(got, []string{"after"}) {
			t.Errorf("after the restart: %q", got)
		}
	})
}

// TestFarewellBeforeLostRun: a farewell says nothing about a later run, of which nothing was heard.
func TestFarewellBeforeLostRun(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 6, listening)
		leader := c.leader()
		from, at := c.ids[leader%3], c.ids[(leader+1)%3]
		c.eventually("all nodes use the newest version", func() bool {
			return c.nodes[from].Version() == raftnode.VersionMax && c.nodes[at].Version() == raftnode.VersionMax
		})
		heard := func() []string { return c.nodes[at].audience.of(from) }
		c.nodes[from].Broadcast([]byte("before"))
		c.eventually("it is heard", func() bool { return slices.Contains(heard(), "before") })
		c.stop(from)
		before := len(heard())
		c.net.isolate(from, true)
		c.start(from)
		c.nodes[from].Broadcast([]byte("to nobody"))
		c.stop(from)
		c.net.isolate(from, false)
		c.start(from)
		c.eventually("it is heard again", func() bool {
			c.nodes[from].Broadcast([]byte("after"))
			return slices.Contains(heard()[before:], "after")
		})
		if got := heard()[before:]; !slices.Contains(got, "lost") {
			t.Errorf("a whole run was missed, and nobody noticed: %q", got)
		}
	})
}
