package request

import (
	"slices"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/shard"
)

// A shard's tenure ends when SHARD REPAIR gives its slots to another cluster, such as one restored from its backup.
//
// # Problem
//
// A repair replaces a shard that has been silent, but such a shard may only have been down or frozen. When it returns,
// it has a leader and a log that says it owns the slots, so Raft alone would let it serve stale reads and acknowledge
// writes that nobody will see again. Package repair finds out by asking the other shards, and then logs a step that
// suspends this one. From then on, the state machine rejects keyspace calls. This file covers the time in between.
//
// # Invariant
//
// While the shard may have been replaced, the node neither starts a write or a linearizable read, nor returns its
// replies. The process can freeze at any point, so a request is checked twice:
//
//  1. Before each attempt, awaitOwnership waits for the Repairer's verdict. After an error, nothing was executed.
//  2. Afterwards, stillOwnsSlots does so again. If that fails, a read is discarded and may be retried, and the outcome
//     of a write is uncertain, since the successor may or may not have it.
//
// The non-blocking entry points cannot wait, and leave a request to Do if ownershipInDoubt holds.
//
// This is no lease: a shard that cannot reach the others keeps serving. docs/internals/design/sharding.md explains why.

// Repairer is the part of repair.Repairer that tells whether the node may serve its slots. Its methods do not block.
type Repairer interface {
	MayBeReplaced() bool
	PendingRepair() string
	IsLeaderlessFor(d time.Duration) bool
}

// verdictInterval is how often a waiting request polls the Repairer.
const verdictInterval = 10 * time.Millisecond

// ownershipInDoubt reports whether awaitOwnership may delay or reject a request.
func (e *Executor) ownershipInDoubt() bool {
	r := e.repairer
	return r != nil && (r.MayBeReplaced() || r.PendingRepair() != "" || r.IsLeaderlessFor(e.writer.Timeout))
}

// awaitOwnership is the check before an attempt. It returns an error if the request must not be executed.
func (e *Executor) awaitOwnership(req *fsm.Request) error {
	if !e.ownershipInDoubt() || !slices.ContainsFunc(req.Calls, e.needsOwnership) {
		return nil
	}
	// A client's calls for healthy shards would queue behind this request, so a shard that is down fails fast.
	if req.Client != 0 && e.repairer.IsLeaderlessFor(e.writer.Timeout) && e.needsVerdict(req) {
		return nodeinfo.ErrNoLeader
	}
	if e.repairer.MayBeReplaced() && e.needsVerdict(req) {
		if err := e.awaitVerdict(); err != nil {
			return err
		}
		if err := dropError(req, false); err != nil {
			return err
		}
	}
	// Other shards expect their home shard at this address, but this is another cluster: the home shard may have lost
	// its disks and started empty. It would report existing keys as missing, so it waits for an operator's repair.
	if repair := e.repairer.PendingRepair(); repair != "" && !e.onlyManagesUsers(req) {
		return nodeinfo.RestoringError{Awaited: repair}
	}
	return nil
}

// stillOwnsSlots is the check after an attempt, and reports whether the replies may be returned. Since the first check,
// the process may have been frozen. Or the node has just started, and has only now applied the entries that make its
// cluster one of several shards, so that the first check saw no reason for doubt.
func (e *Executor) stillOwnsSlots(req *fsm.Request) bool {
	if e.repairer == nil || !e.repairer.MayBeReplaced() || !e.needsVerdict(req) {
		return true
	}
	return e.awaitVerdict() == nil && !e.isSuspended()
}

// unlessReplaced returns the outcome of a proposal, or an uncertain one if the shard may have been replaced meanwhile.
func (e *Executor) unlessReplaced(req *fsm.Request, out outcome) outcome {
	if out.err != nil || e.stillOwnsSlots(req) && !e.wroteBeforeSuspension(req) {
		return out
	}
	req.Discard()
	return failure(nodeinfo.ErrUncertain)
}

// awaitVerdict waits until the shard is known either to own its slots or to be suspended.
func (e *Executor) awaitVerdict() error {
	w := e.writer
	if err := w.Waits.ReadBarrier(); err != nil { // there is no verdict without a leader
		return ClientError(err)
	}
	for waited := time.Duration(0); e.repairer.MayBeReplaced(); waited += verdictInterval {
		switch {
		case e.closing.Err() != nil:
			return nodeinfo.ErrClosed
		case waited >= w.Timeout:
			return nodeinfo.ErrNoLeader
		}
		w.Waits.Receive(nil, verdictInterval)
	}
	return nil
}

func (e *Executor) isSuspended() bool {
	o := e.writer.State.Ownership()
	return o != nil && o.Suspended
}

// wroteBeforeSuspension reports whether a client's write has succeeded on a shard that is now suspended. stillOwnsSlots
// misses this case if the suspension was applied right after the write, because that ends the doubt.
func (e *Executor) wroteBeforeSuspension(req *fsm.Request) bool {
	if e.repairer == nil || !e.isSuspended() {
		return false
	}
	for i := range req.Replies {
		spec := e.table.Find(req.Calls[i].Args)
		writes := req.Calls[i].Script || spec != nil && spec.Flags&(command.Write|command.Internal) == command.Write
		if writes && !req.Replies[i].IsError() {
			return true
		}
	}
	return false
}

// needsOwnership reports whether the checks apply to a call. The steps of the shard protocol are exempt, since the
// verdict itself is such a step.
func (e *Executor) needsOwnership(c fsm.Call) bool {
	return e.needsTrustedState(c) && (len(c.Args) == 0 || string(c.Args[0]) != shard.StepCommand)
}

// needsVerdict reports whether a request has to wait while the shard may have been replaced. Local reads do not, since
// they may be stale anyway and must work without a leader.
func (e *Executor) needsVerdict(req *fsm.Request) bool {
	return (hasWrite(req) || !e.reader.isLocal(req)) && slices.ContainsFunc(req.Calls, e.needsOwnership)
}

// onlyManagesUsers reports whether a request consists of ACL commands. They work before a pending repair, so that a new
// home shard can be given its users before it copies them to all shards.
func (e *Executor) onlyManagesUsers(req *fsm.Request) bool {
	for _, c := range req.Calls {
		if spec := e.table.Find(c.Args); spec == nil || !strings.HasPrefix(spec.Name, "ACL ") {
			return false
		}
	}
	return true
}
