package raftnode

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"
)

const (
	roleLeader    = "leader"
	roleFollower  = "follower"
	roleCandidate = "candidate"
)

func roleName(role raft.StateType) string {
	switch role {
	case raft.StateLeader:
		return roleLeader
	case raft.StateFollower:
		return roleFollower
	default: // only raft tells candidates and pre-candidates apart
		return roleCandidate
	}
}

// roleView publishes the role of this node and the leader that it knows, and counts and logs their changes. The
// loop updates it, and any goroutine may read it.
type roleView struct {
	time         *timing
	logger       *zap.Logger
	stats        *Stats
	changed      func()
	onLeaderless func(took time.Duration)

	current         atomic.Pointer[View]
	leaderlessSince atomic.Int64  // on the monotonic clock, in ns; 0 while a leader is known
	ledSince        atomic.Int64  // when the last leader became known, likewise
	leaderLost      time.Duration // when the last leader was lost; 0 before the first one
}

func (v *roleView) get() View { return *v.current.Load() }

// start publishes the view of a node that has just started.
func (v *roleView) start(term uint64) {
	v.leaderlessSince.Store(max(1, int64(v.time.now())))
	v.current.Store(&View{Role: roleFollower, Term: term})
}

func (v *roleView) update(view View) {
	was := v.get()
	if view.Role != was.Role && view.Role == roleLeader {
		v.stats.Elections.Add(1)
	}
	if view.Role != was.Role && view.Role == roleCandidate {
		v.stats.Campaigns.Add(1)
	}
	v.current.Store(&view)
	if view != was {
		v.changed()
	}
	switch now := v.time.now(); view.Leader {
	case was.Leader:
	case raft.None:
		v.leaderLost = now
		v.leaderlessSince.Store(max(1, int64(now)))
	default:
		v.stats.LeaderChanges.Add(1)
		v.ledSince.Store(int64(now))
		v.leaderlessSince.Store(0)
		if was.Leader == raft.None && v.leaderLost > 0 {
			v.onLeaderless(now - v.leaderLost)
		}
	}
	if view.Role != was.Role || view.Leader != was.Leader {
		v.logger.Info("role", zap.String("role", view.Role), zap.Uint64("term", view.Term),
			zap.Uint64("leader", view.Leader))
	}
}

// leaderless returns for how long this node has known no leader; 0 if it knows one.
func (v *roleView) leaderless() time.Duration {
	since := v.leaderlessSince.Load()
	if since == 0 {
		return 0
	}
	return max(1, v.time.now()-time.Duration(since))
}

// ledFor returns for how long this node has known its current leader; 0 if it knows none.
func (v *roleView) ledFor() time.Duration {
	if v.leaderless() > 0 {
		return 0
	}
	return v.time.now() - time.Duration(v.ledSince.Load())
}
