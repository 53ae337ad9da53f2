package node

import (
	"fmt"
	"testing"
	"time"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/raftnode"
)

func TestRecentFaultsExpire(t *testing.T) {
	r := newRecentFaults(nil)
	now := time.Unix(1e9, 0)
	sample := func(view raftnode.View, faults ...health.Fault) {
		now = now.Add(time.Second)
		var findings []health.Finding
		for _, f := range faults {
			findings = append(findings, health.Finding{Fault: f})
		}
		r.noteLeader(now, view)
		r.noteOutages(now, 1, view, findings)
	}
	check := func(want string) {
		t.Helper()
		if got := fmt.Sprint(r.count()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	link := health.Fault{Cause: health.LinkDown, Node: 2, Peer: 3}
	for term := range uint64(3) {
		led := raftnode.View{Term: term + 1, Leader: 2}
		sample(led, link)
		sample(led, link)
		sample(raftnode.View{Term: term + 100}, health.Fault{Cause: health.NodeDown, Node: 2})
	}
	check("{2 [{2 3 3}]}")
	now = now.Add(nodeinfo.RecentWindow)
	sample(raftnode.View{Term: 3, Leader: 2})
	check("{0 []}")
}
