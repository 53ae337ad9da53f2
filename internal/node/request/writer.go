package request

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/memory"
	"redoubt/raftnode"
)

const (
	// largeWriteBytes is the payload size from which memory is freed before a write.
	largeWriteBytes = 1 << 20
	// reusedPayloadMax limits the capacity of payload buffers that are reused.
	reusedPayloadMax = 256 << 10
	// doubtsMax is the number of attempts after which a watched key counts as changed if the log is still in doubt.
	// Only incessant swaps of its database, or slot moves, cause more than one such attempt.
	doubtsMax = 16
)

// Writer proposes writes to the log. It applies no admission control.
type Writer struct {
	Group interface {
		Corrupt() string
		Leaderless() time.Duration
	}
	State interface {
		Version() uint32
		Released() <-chan struct{}
		Ownership() *fsm.Ownership
		OwnershipChanged() <-chan struct{}
	}
	Waits   Waits
	Closing context.Context // ends when the node closes
	Timeout time.Duration   // how long a request may wait

	proposals sync.Pool // of *raftnode.Proposal
}

// WriteChore executes maintenance writes, such as evictions, that the node has derived from its own state. A corrupt
// node can remain the leader for a while, and must not make such decisions for the cluster.
func (w *Writer) WriteChore(req *fsm.Request) error {
	if w.Group.Corrupt() != "" {
		return nodeinfo.ErrCorrupt
	}
	return w.write(req)
}

// write executes internal writes.
func (w *Writer) write(req *fsm.Request) error {
	return w.execute(req, func(req *fsm.Request) outcome { return attemptPart(req, len(req.Calls), nil, w.propose) })
}

// writeCall executes one internal write whose effect is invisible to clients. It therefore returns nodeinfo.ErrNoLeader
// even if the outcome is uncertain.
func (w *Writer) writeCall(call fsm.Call) (resp.Reply, error) {
	req := &fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}
	if w.write(req) != nil {
		return resp.Reply{}, nodeinfo.ErrNoLeader
	}
	return req.Replies[0], nil
}

// propose attempts a whole request in a single log entry.
func (w *Writer) propose(req *fsm.Request) outcome {
	if len(req.Watched) > 0 && len(req.Absent) > 0 && !w.checkAbsence(req) {
		return outcome{kind: stale}
	}
	p := w.encode(req)
	return w.finish(p, req, w.Waits.Propose(p))
}

// checkAbsence reports whether the watched keys that were missing have stayed so on this node, and leaves the rest of
// the check to the log.
func (w *Writer) checkAbsence(req *fsm.Request) bool {
	inLog := w.State.Version() >= gate.WatchedAbsence // first, so that no unseen version precedes the gate
	created, unseen := absentkeys.Check(req.Absent)
	if inLog {
		req.Absence.Unseen = unseen
	}
	return !created && req.Doubts < doubtsMax
}

// encode returns the proposal for a request.
func (w *Writer) encode(req *fsm.Request) *raftnode.Proposal {
	p, ok := w.proposals.Get().(*raftnode.Proposal)
	if !ok {
		p = newProposal()
	}
	version := w.State.Version() // read once, since it may rise
	together := req.Atomic && version >= gate.Bounds
	req.Clustered = req.Clustered && version >= gate.ClusterRules // this node executes req, the others the payload
	if version < gate.Allowances {
		req.Allowance = 0
	}
	p.Payload, p.Rest = fsm.SplitRequest(p.Payload[:0], req, together)
	p.Context = req
	p.Calls = len(req.Calls)
	p.LargeResult = command.MayDeliver(req.Calls)
	p.Awaited = nil
	if p.LargeResult {
		p.Awaited = awaited(req)
	}
	if len(p.Rest) > 0 || len(p.Payload) >= largeWriteBytes {
		memory.MakeRoom(p.Size())
	}
	return p
}

// finish returns the outcome of a proposal that has ended with err, and recycles the proposal.
func (w *Writer) finish(p *raftnode.Proposal, req *fsm.Request, err error) outcome {
	if errors.Is(err, raftnode.ErrNoLeader) {
		err = cmp.Or(dropError(req, p.WaitedForLeader()), err)
	}
	out := outcomeOf(req, ClientError(err))
	if out.kind == uncertain {
		return out // the Raft group may still use p
	}
	p.Context = nil
	p.Rest = nil
	p.Awaited = nil
	if cap(p.Payload) > reusedPayloadMax {
		p.Payload = nil
	}
	w.proposals.Put(p)
	return out
}

// unlessCorrupt returns the outcome of a proposal, unless the node has turned out to be corrupt. In that case the calls
// may have run, but the replies of this node may be wrong.
func (w *Writer) unlessCorrupt(req *fsm.Request, out outcome) outcome {
	if out.err != nil || w.Group.Corrupt() == "" {
		return out
	}
	req.Discard()
	return failure(nodeinfo.ErrUncertain)
}

// ClientError translates an error of the Raft group into the error that clients get.
func ClientError(err error) error {
	switch {
	case errors.Is(err, raftnode.ErrNoLeader):
		return nodeinfo.ErrNoLeader
	case errors.Is(err, raftnode.ErrBehind):
		return nodeinfo.ErrBehind
	case errors.Is(err, raftnode.ErrUncertain):
		return nodeinfo.ErrUncertain
	case errors.Is(err, raftnode.ErrClosed):
		return nodeinfo.ErrClosed
	}
	return err
}
