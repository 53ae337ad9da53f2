package topology

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// trio runs the trackers of three nodes. Node n has the port n.
type trio struct {
	t                     *testing.T
	view                  atomic.Pointer[nodeinfo.View]
	trackers              [4]atomic.Pointer[Tracker]
	stop                  [4]context.CancelFunc
	draining, idle, muted [4]atomic.Bool
	crashed               atomic.Uint64

	mu       sync.Mutex
	switches []string // of node 3
}

type trioEngine struct {
	*fakeEngine
	view *atomic.Pointer[nodeinfo.View]
}

func (e trioEngine) View() nodeinfo.View { return *e.view.Load() }

func (c *trio) start(id uint64) {
	e := trioEngine{fakeEngine: &fakeEngine{}, view: &c.view}
	for _, n := range []uint64{1, 2, 3} {
		m := nodeinfo.Member{ID: n, Voter: true, Self: n == id, Active: true, ClientAddr: fmt.Sprint("h:", n)}
		e.members = append(e.members, m)
	}
	tracker := New(Config{
		NodeID: id, MasterName: "m", Started: time.Now(), Draining: c.draining[id].Load,
		KeepsClients: func() bool { return !c.idle[id].Load() },
		Unreached:    func() []uint64 { return []uint64{c.crashed.Load()} },
		Broadcast: func(message []byte) {
			for to := range c.trackers {
				if other := c.trackers[to].Load(); other != nil && uint64(to) != id && !c.muted[id].Load() {
					other.Heard(id, message[1:])
				}
			}
		},
		Publish: func(string, string) {},
		Switch: func(text string, ofLeader bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if id == 3 && !ofLeader {
				c.switches = append(c.switches, text)
			}
		},
	}, e)
	c.trackers[id].Store(tracker)
	ctx, stop := context.WithCancel(c.t.Context())
	c.stop[id] = stop
	go tracker.Run(ctx)
}

func (c *trio) elect(id uint64) {
	c.view.Store(&nodeinfo.View{Leader: id, Term: c.view.Load().Term + 1})
}

// want checks the steady master at node 3, and the events since the last call.
func (c *trio) want(steady uint64, switches ...string) {
	c.t.Helper()
	got := c.trackers[3].Load().Steady(c.t.Context(), false).Nodes.Master().ID
	c.mu.Lock()
	defer c.mu.Unlock()
	if got != steady || !slices.Equal(c.switches, switches) {
		c.t.Errorf("the steady master is %d after %q, want %d after %q", got, c.switches, steady, switches)
	}
	c.switches = nil
}

func TestSteadyMaster(t *testing.T) {
	const long, moment, switched = 3 * downAfter, 2 * leaderInterval, "m h 1 h 2"
	for name, test := range map[string]func(c *trio){
		"restarted Sentinel": func(c *trio) {
			c.stop[3]()
			c.start(3)
			c.want(1)
		},
		"drain": func(c *trio) {
			c.draining[1].Store(true)
			time.Sleep(long)
			time.AfterFunc(downAfter/2, c.stop[1])
			c.want(2, switched)
		},
		"crash": func(c *trio) {
			c.muted[1].Store(true)
			c.crashed.Store(1)
			time.Sleep(progressInterval + moment)
			c.want(2, switched)
		},
		"freeze": func(c *trio) {
			c.muted[1].Store(true)
			time.Sleep(downAfter + moment)
			c.want(2, switched)
		},
		"no more clients": func(c *trio) {
			c.idle[1].Store(true)
			time.Sleep(long)
			c.idle[1].Store(false)
			time.Sleep(long)
			c.want(2, switched)
		},
		"stop of a later leader": func(c *trio) { // some clients only follow the events
			c.elect(3)
			c.stop[2]()
			time.Sleep(moment)
			c.want(1, "m h 2 h 1")
		},
		"question during an election": func(c *trio) {
			c.elect(0)
			time.AfterFunc(electionGrace/2, func() { c.elect(3) })
			if leader := c.trackers[3].Load().Settled(c.t.Context(), false).View.Leader; leader != 3 {
				c.t.Errorf("the leader is %d", leader)
			}
			c.want(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &trio{t: t}
				c.view.Store(&nodeinfo.View{Leader: 1, Term: 1})
				for _, id := range []uint64{1, 2, 3} {
					c.start(id)
				}
				time.Sleep(long)
				c.elect(2)
				time.Sleep(long)
				c.want(1)
				test(c)
			})
		})
	}
}
