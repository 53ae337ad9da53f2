package node

import (
	"context"
	"errors"
	"time"

	"redoubt/fsm"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/request"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// WaitReplicas waits until everything committed before the call is durable on at least count other members, or until
// ctx ends. It returns the number of such members.
func (n *Node) WaitReplicas(ctx context.Context, count int) (int, error) {
	goal := uint64(0)
	if n.state.Settings().Fsync != fsm.FsyncDefault { // writes may have been acknowledged before they were on disk
		var err error
		if goal, err = n.syncAll(ctx); err != nil || goal == 0 {
			return 0, request.ClientError(err)
		}
	}
	for {
		commit, members, err := n.group.Progress(timeoutOf(ctx, n.cfg.RequestTimeout))
		if err != nil && !errors.Is(err, raftnode.ErrNoLeader) && !errors.Is(err, raftnode.ErrTimeout) {
			return 0, request.ClientError(err)
		}
		if goal == 0 {
			goal = commit
		}
		// An acknowledged write is on a majority, even if the leader is too new or too busy to say on which nodes.
		have, others := n.voters()/2, 0
		for id, p := range members {
			if id != n.id.NodeID && p.Match >= goal {
				others++
			}
		}
		have = max(have, others)
		if have >= count || !await.Sleep(ctx, n.cfg.HeartbeatInterval/4) {
			return have, nil
		}
	}
}

// Synced returns a function that reports whether everything applied before the call is durable on this node. That is
// guaranteed once WaitReplicas has returned without its context ending.
func (n *Node) Synced() func() bool {
	applied, _ := n.state.State()
	return func() bool { return n.log.Synced() >= applied.Index }
}

// Durable is raftnode.Group.Durable.
func (n *Node) Durable() uint64 { return n.group.Durable() }

// Published returns the last entry that readers see, and the highest key version after it.
func (n *Node) Published() (index, version uint64) { return n.state.Machine().Published() }

// LastWrite returns the last write in the log, but at least after and the last entry that was truncated.
func (n *Node) LastWrite(after uint64) uint64 {
	first, _ := n.log.FirstIndex() // both are in memory
	last, _ := n.log.LastIndex()
	after = max(after, first-1)
	return max(offline.LastLogged(n.log, after, last).Index, after)
}

// PaceBulk is bulk.Budget.Take.
func (n *Node) PaceBulk(bytes int64) { n.bulk.Take(bytes) }

// syncAll waits until everything acknowledged before the call is durable on a majority. It returns a log index that
// covers those writes, or 0 if ctx ends first.
func (n *Node) syncAll(ctx context.Context) (index uint64, err error) {
	for ctx.Err() == nil {
		index, err = n.group.SyncAll(timeoutOf(ctx, n.cfg.RequestTimeout))
		if !errors.Is(err, raftnode.ErrNoLeader) && !errors.Is(err, raftnode.ErrTimeout) {
			return index, err
		}
	}
	return 0, nil
}

// timeoutOf returns the time until the deadline of ctx, but at most limit.
func timeoutOf(ctx context.Context, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(limit, max(0, time.Until(end)))
	}
	return limit
}
