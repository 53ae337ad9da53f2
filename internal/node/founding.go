package node

import (
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// A new cluster of several nodes begins at version 1, since a founder may run the first release. Its first writes wait
// until it has the version that its founders know. Otherwise they would be executed by older rules: the wall clock of
// the leader, for one, would end their keys.

// founding is the time in which writes wait for that.
type founding struct {
	lasts atomic.Bool
	over  chan struct{}
}

// watchFounding begins that time if the log is new, and ends it.
func (n *Node) watchFounding() {
	if n.group.Status().LastIndex != raftlog.InitialPosition.Index || n.hasFoundersVersion() {
		return
	}
	f := &n.founding
	f.over = make(chan struct{})
	f.lasts.Store(true)
	n.stopped.Go(func() {
		defer close(f.over)
		defer f.lasts.Store(false)
		leaderless, elected := n.clock(), false
		for range n.every(settleLook) {
			if elected = elected || n.group.View().Leader != 0; !elected {
				leaderless = n.clock()
			}
			// A founder may be missing for long, and a majority works without it.
			if n.hasFoundersVersion() || n.group.Err() != nil || n.clock()-leaderless > n.cfg.RequestTimeout/2 {
				return
			}
		}
	})
}

// hasFoundersVersion says whether the state has the newest version that all members know. One that has not announced itself
// may know the same as this node.
func (n *Node) hasFoundersVersion() bool {
	known := uint32(raftnode.VersionMax)
	for _, m := range n.group.Members() {
		if m.Version != 0 {
			known = min(known, m.Version)
		}
	}
	return n.state.Version() >= known
}

// awaitFounded lets a write wait while a new cluster takes none. It fails as a proposal does that waits for a leader.
func (n *Node) awaitFounded(req *fsm.Request) error {
	if !n.founding.lasts.Load() {
		return nil
	}
	limit := time.NewTimer(n.cfg.RequestTimeout)
	defer limit.Stop()
	select {
	case <-n.founding.over:
	case <-limit.C:
		if n.group.View().Leader == 0 {
			return command.ErrNoLeader
		}
		<-n.founding.over
	}
	if req.Abandoned != nil && req.Abandoned() {
		return command.ErrNoLeader
	}
	return nil
}
