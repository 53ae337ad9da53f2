package request

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// A client may leave while its request waits: for a turn, a locked key, a leader or the log.
//
// # Problem
//
// A closed connection does not say why it was closed. A writer that wants no reply relies on its write. A worker that
// has gone must not take a job. A client that has timed out in an election may have sent its write to another node.
//
// # Rules
//
//   - Reads and pops are skipped, and the writes behind them still run (nodeinfo.ErrSkipped).
//   - A write is dropped only if its client was killed, or has given up while the write waited for a leader. The rest
//     of its pipeline may depend on it, and is dropped too (nodeinfo.ErrAbandoned).
//   - A request that may be in the log, and whose replies hold what it has removed, waits for its outcome for as long
//     as its client is there.
//
// Package lane applies the first two rules to its queues, and bounds what departed clients hold there.

// dropError returns the error with which a request that has waited is dropped, or nil if it has to be executed.
func dropError(req *fsm.Request, waitedForLeader bool) error {
	origin := req.Origin
	attention := load.Waiting
	if origin != nil {
		attention = origin.Attention() // also while the client is connected, to learn that it waits
	}
	switch {
	case req.Abandoned == nil || !req.Abandoned():
		return nil
	case origin == nil:
		return nodeinfo.ErrNoLeader
	case attention == load.Killed:
		return nodeinfo.ErrAbandoned
	case command.AreExpendable(req.Calls[len(req.Replies):]):
		return nodeinfo.ErrSkipped
	case attention == load.GaveUp && waitedForLeader:
		return nodeinfo.ErrAbandoned
	}
	return nil
}

// skipToWrite answers the reads and pops before the next write of a request with nodeinfo.ErrSkipped. It reports
// whether there were any, and a write follows.
func skipToWrite(req *fsm.Request) bool {
	rest := req.Calls[len(req.Replies):]
	n := command.CountExpendable(rest)
	if n == 0 || n == len(rest) || req.Atomic {
		return false
	}
	for _, c := range rest[:n] {
		req.Replies = append(req.Replies, c.Unit.Failure(resp.Skipped))
	}
	return true
}

// newProposal returns a proposal for the request in its Context.
func newProposal() *raftnode.Proposal {
	p := raftnode.NewProposal()
	p.Abandoned = func() bool { return dropError(p.Context.(*fsm.Request), p.WaitedForLeader()) != nil }
	return p
}

// awaited returns the Proposal.Awaited of a request.
func awaited(req *fsm.Request) func() bool {
	abandoned := req.Abandoned
	switch {
	case !command.ReturnsRemoved(req.Calls), req.Origin == nil && abandoned == nil:
		return nil
	case req.Origin == nil, abandoned == nil:
		// A batch of blocked clients counts as abandoned once one of them has left or timed out. The others still wait.
		return func() bool { return true }
	}
	return func() bool { return !abandoned() }
}
