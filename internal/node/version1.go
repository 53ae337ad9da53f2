package node

import (
	"context"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/system/await"
	"redoubt/raftnode/raftlog"
)

// A cluster with several initial members starts at cluster version 1. This file keeps requests from executing under
// that version's rules: see docs/internals/design/versions.md.

// bootstrapPoll is the interval at which a new cluster checks whether its first writes may proceed.
const bootstrapPoll = 5 * time.Millisecond

// beginBootstrap holds back writes if the cluster is new, and reports whether it did. That includes a restored cluster:
// under an older backup's rules, its keys would get versions that the parent cluster has already used.
func (v *versions) beginBootstrap() bool {
	isNew := v.group.Status().LastIndex == raftlog.InitialPosition.Index || v.id.Restored
	v.bootstrapping.Store(isNew && v.lacksKnownVersions())
	return v.bootstrapping.Load()
}

// endBootstrap is the task that releases the first writes.
func (v *versions) endBootstrap(ctx context.Context) {
	defer v.bootstrapping.Store(false)
	leaderless, elected := v.clock(), false
	for range await.Every(ctx, bootstrapPoll) {
		elected = elected || v.group.View().Leader != 0
		if !elected {
			leaderless = v.clock()
		}
		// Custom commands are not enabled while an initial member is missing. Time out, so that a majority can serve
		// without it.
		if !v.lacksKnownVersions() || v.group.Err() != nil || v.clock()-leaderless > v.timeout/2 {
			return
		}
	}
}

// mayDivideTransactions reports whether a transaction proposed now could be mistaken for a pipeline if the version
// rises before it is applied: see fsm.SplitRequest.
func (v *versions) mayDivideTransactions() bool { return v.state.Version() < gate.Bounds }
