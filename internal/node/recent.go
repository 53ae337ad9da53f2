package node

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// recentInterval is shorter than the life of any health finding, so that none is missed.
const recentInterval = 500 * time.Millisecond

// recentFaults remembers the elections and outages of the last nodeinfo.RecentWindow. It is safe for concurrent use.
type recentFaults struct {
	mu        sync.Mutex
	term      uint64 // of the last leader
	elections []datadir.Election
	down      map[location]bool        // at the last sample
	outages   map[location][]time.Time // when they began
}

// location is a node, or the link between two nodes.
type location struct{ node, peer uint64 }

func newRecentFaults(stored []datadir.Election) *recentFaults {
	r := &recentFaults{elections: stored, outages: map[location][]time.Time{}}
	if len(stored) > 0 {
		r.term = stored[len(stored)-1].Term
	}
	return r
}

// sampleFaults runs every recentInterval.
func (n *Node) sampleFaults() {
	now := n.group.TimeOfDay()
	view := n.group.View()
	n.recent.noteOutages(now, n.id.NodeID, view, n.group.Health().Findings)
	if elections := n.recent.noteLeader(now, view); len(elections) > 1 { // a stable cluster needs no file
		_ = n.dir.RecordElections(elections) // without it, a restart only resets the count
	}
}

func isOld(at, now time.Time) bool { return now.Sub(at).Abs() > nodeinfo.RecentWindow }

// noteLeader returns the recent elections if there is a new one, and otherwise nil.
func (r *recentFaults) noteLeader(now time.Time, view raftnode.View) []datadir.Election {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.elections = slices.DeleteFunc(r.elections, func(e datadir.Election) bool { return isOld(e.At, now) })
	if view.Leader == 0 || view.Term == r.term {
		return nil
	}
	r.term = view.Term
	r.elections = append(r.elections, datadir.Election{Term: view.Term, At: now})
	return slices.Clone(r.elections)
}

func (r *recentFaults) noteOutages(now time.Time, self uint64, view raftnode.View, findings []health.Finding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	down := map[location]bool{}
	for _, f := range findings {
		at := location{f.Node, f.Peer}
		isOutage := f.Cause == health.NodeDown || f.Cause == health.LinkDown || f.Cause == health.LinkStalled
		// To a node that is cut off from the leader, the healthy majority seems to be down.
		if isOutage && (view.Leader != 0 || f.Node == self || f.Peer == self || r.down[at]) {
			down[at] = true
		}
	}
	for at := range down {
		if !r.down[at] {
			r.outages[at] = append(r.outages[at], now)
		}
	}
	r.down = down
	for at, times := range r.outages {
		r.outages[at] = slices.DeleteFunc(times, func(began time.Time) bool { return isOld(began, now) })
	}
	maps.DeleteFunc(r.outages, func(_ location, times []time.Time) bool { return len(times) == 0 })
}

func (r *recentFaults) count() nodeinfo.Recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The first entry may be a leader that was already in office when this node started.
	recent := nodeinfo.Recent{LeaderChanges: max(0, len(r.elections)-1)}
	for at, times := range r.outages {
		recent.Outages = append(recent.Outages, nodeinfo.Outages{Node: at.node, Peer: at.peer, Count: len(times)})
	}
	slices.SortFunc(recent.Outages, func(a, b nodeinfo.Outages) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Peer, b.Peer))
	})
	return recent
}
