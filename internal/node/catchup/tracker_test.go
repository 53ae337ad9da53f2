package catchup

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/raftnode"
)

// fakeGroup is a member with one reachable peer. Its leader is at the index commit.
type fakeGroup struct {
	commit, applied atomic.Uint64
	leaderless      atomic.Bool
}

func (g *fakeGroup) ReadIndex() (uint64, error) {
	if g.leaderless.Load() {
		return 0, raftnode.ErrNoLeader
	}
	return g.commit.Load(), nil
}

func (g *fakeGroup) Lacks(index uint64) bool { return g.Backlog(index) > 0 }

// largeBacklog is the number of entries that a fakeGroup applies in startGrace.
const largeBacklog = 2000

func (g *fakeGroup) Backlog(index uint64) time.Duration {
	index = max(index, g.commit.Load())
	return time.Duration(index-min(index, g.applied.Load())) * startGrace / largeBacklog
}

func (g *fakeGroup) Peers() map[uint64]raftnode.Peer {
	var up raftnode.Peer
	up.Up = true
	return map[uint64]raftnode.Peer{2: up}
}

func (g *fakeGroup) WaitApplied(index uint64) error {
	if g.Lacks(index) {
		return raftnode.ErrBehind
	}
	return nil
}

func TestCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const heartbeat, timeout = 100 * time.Millisecond, 5 * time.Second
		var g fakeGroup
		start := time.Now().Add(-time.Hour)
		tracker := NewTracker(func() time.Duration { return time.Since(start) }, timeout)
		expect := func(after time.Duration, what string, behind, loading, current bool) {
			t.Helper()
			synctest.Sleep(after)
			b := tracker.Behind()
			l := tracker.Loading()
			c := tracker.Current()
			if b != behind || l != loading || c != current {
				t.Errorf("%s: behind %v, loading %v, current %v", what, b, l, c)
			}
		}
		g.commit.Store(2 * largeBacklog)
		go tracker.Run(t.Context(), &g, heartbeat)
		expect(startGrace/8, "just started", false, false, false)
		expect(startGrace/4, "with a large backlog", true, true, false)
		g.applied.Store(g.commit.Load())
		expect(heartbeat, "caught up", false, false, true)
		if age := tracker.Staleness(); !tracker.AwaitLoaded(t.Context()) || age < 0 || age > heartbeat {
			t.Errorf("the state is %v old", age)
		}
		g.commit.Add(1)
		expect(timeout/2, "lagging briefly", false, false, true)
		expect(timeout, "lagging for long", true, false, false)
	})
}

// TestLoadingEndsOnce keeps a node from accepting clients between two backlogs. Without a leader, a node that has
// applied all it knows of serves its clients.
func TestLoadingEndsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const heartbeat = 100 * time.Millisecond
		var g fakeGroup
		start := time.Now()
		tracker := NewTracker(func() time.Duration { return time.Since(start) }, 5*time.Second)
		g.commit.Store(2 * largeBacklog)
		go tracker.Run(t.Context(), &g, heartbeat)
		time.Sleep(2*startGrace + heartbeat/2)
		g.applied.Store(g.commit.Load())
		if !tracker.Loading() {
			t.Error("loading has ended before the leader was asked for later writes")
		}
		g.leaderless.Store(true)
		time.Sleep(heartbeat)
		if tracker.Loading() {
			t.Error("loading continues without a leader")
		}
	})
}

// TestFirstElection has a node that serves clients before there is a leader. The node then lacks at least the leader's
// first entry, which must not make it answer LOADING.
func TestFirstElection(t *testing.T) {
	const heartbeat = 100 * time.Millisecond
	for _, c := range []struct {
		name    string
		backlog uint64
		after   time.Duration
		silent  bool // the leader sends entries, but answers no question
		loading bool
	}{
		{name: "before the leader has answered", backlog: 1},
		{name: "with a short lag", backlog: 1, after: startGrace / 2},
		{name: "with a lasting lag", backlog: 1, after: 2 * startGrace, loading: true},
		{name: "without an answer", backlog: 1, after: 2 * startGrace, silent: true, loading: true},
		{name: "with a large backlog", backlog: 2 * largeBacklog, after: heartbeat, loading: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var g fakeGroup
			start := time.Now()
			tracker := NewTracker(func() time.Duration { return time.Since(start) }, 5*time.Second)
			g.leaderless.Store(true)
			go tracker.Run(t.Context(), &g, heartbeat)
			time.Sleep(3*startGrace + heartbeat/2)
			g.commit.Store(c.backlog)
			g.leaderless.Store(c.silent)
			time.Sleep(c.after)
			if tracker.Loading() != c.loading {
				t.Errorf("%s: loading is %v", c.name, !c.loading)
			}
		})
	}
}

// TestClosingNodeIsNotLoaded keeps a closing node from starting long work, such as warming its cache.
func TestClosingNodeIsNotLoaded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	tracker := NewTracker(func() time.Duration { return 1 }, time.Second)
	tracker.Run(ctx, new(fakeGroup), time.Second)
	if tracker.AwaitLoaded(ctx) {
		t.Error("AwaitLoaded returns true")
	}
}

func TestTooStale(t *testing.T) {
	tracker := NewTracker(func() time.Duration { return time.Second }, time.Second)
	for _, c := range []struct {
		name           string
		freshAt, limit time.Duration
		want           bool
	}{
		{"never confirmed", 0, time.Second, true},
		{"confirmed now", time.Second, time.Second, false},
		{"as old as allowed", time.Millisecond, 999 * time.Millisecond, false},
		{"older than allowed", time.Millisecond - 1, 999 * time.Millisecond, true},
		{"no limit", 0, 0, false},
	} {
		tracker.SetMaxStaleness(c.limit)
		if tracker.TooStale(c.freshAt) != c.want {
			t.Errorf("%s: got %v", c.name, !c.want)
		}
	}
}
