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

// tenurePoll is how often a waiting request checks whether the shard's ownership has been confirmed.
const tenurePoll = 10 * time.Millisecond

// Tenure reports whether this shard may have been replaced by another cluster that now serves its slots. See
// repair.Repairer for the methods.
type Tenure interface {
	Doubts() bool
	Awaited() string
	IsDownFor(d time.Duration) bool
}

func (e *Executor) lacksTenure() bool {
	return e.tenure != nil && (e.tenure.Doubts() || e.tenure.Awaited() != "" || e.tenure.IsDownFor(e.writer.Timeout))
}

// needsTenure reports whether a call requires confirmed ownership. Shard protocol steps are exempt, since they provide
// the confirmation.
func (e *Executor) needsTenure(c fsm.Call) bool {
	return e.isQuarantined(c) && (len(c.Args) == 0 || string(c.Args[0]) != shard.StepCommand)
}

// awaitTenure waits until the node is sure that its shard still owns its slots.
func (e *Executor) awaitTenure(req *fsm.Request) error {
	if !e.lacksTenure() || !slices.ContainsFunc(req.Calls, e.needsTenure) {
		return nil
	}
	if req.Client != 0 && e.tenure.IsDownFor(e.writer.Timeout) && e.needsConfirmation(req) {
		return nodeinfo.ErrNoLeader // a wait would hold up the client's calls for other shards
	}
	if e.tenure.Doubts() && e.needsConfirmation(req) {
		if err := e.awaitConfirmation(); err != nil {
			return err
		}
		if isAbandoned(req) {
			return nodeinfo.ErrNoLeader
		}
	}
	if what := e.tenure.Awaited(); what != "" && slices.ContainsFunc(req.Calls, e.isNoACL) {
		return nodeinfo.RestoringError{Awaited: what}
	}
	return nil
}

// isNoACL reports whether a call is anything but an ACL command. ACL commands are let through so that a new home shard
// can be given its users before it copies them to all shards.
func (e *Executor) isNoACL(c fsm.Call) bool {
	spec := e.table.Find(c.Args)
	return spec == nil || !strings.HasPrefix(spec.Name, "ACL ")
}

func (e *Executor) awaitConfirmation() error {
	w := e.writer
	if err := w.Waits.ReadBarrier(); err != nil { // the doubt lasts while there is no leader
		return ClientError(err)
	}
	for waited := time.Duration(0); e.tenure.Doubts(); waited += tenurePoll {
		switch {
		case e.closing.Err() != nil:
			return nodeinfo.ErrClosed
		case waited >= w.Timeout:
			return nodeinfo.ErrNoLeader
		}
		w.Waits.Receive(nil, tenurePoll)
	}
	return nil
}

// hadTenure reports whether an executed request's replies may be returned. Since admitting the request, the process may
// have been suspended, or may have learned from its log that it is a shard.
func (e *Executor) hadTenure(req *fsm.Request) bool {
	if e.tenure == nil || !e.tenure.Doubts() || !e.needsConfirmation(req) {
		return true
	}
	if e.awaitConfirmation() != nil {
		return false
	}
	o := e.writer.State.Ownership()
	return o == nil || !o.Suspended
}

// needsConfirmation reports whether a request must wait for ownership to be confirmed. Local reads are exempt, since
// they may be stale and must work without a leader.
func (e *Executor) needsConfirmation(req *fsm.Request) bool {
	return (hasWrite(req) || !e.reader.isLocal(req)) && slices.ContainsFunc(req.Calls, e.needsTenure)
}

// wroteBeforeSuspension reports whether a write has succeeded, and the node has since learned from its log that its
// shard was replaced.
func (e *Executor) wroteBeforeSuspension(req *fsm.Request) bool {
	if o := e.writer.State.Ownership(); e.tenure == nil || o == nil || !o.Suspended {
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

// unlessReplaced returns the outcome of a proposal, unless the shard turns out to have been replaced.
func (e *Executor) unlessReplaced(req *fsm.Request, out outcome) outcome {
	if out.err != nil || e.hadTenure(req) && !e.wroteBeforeSuspension(req) {
		return out
	}
	req.Discard()
	return failure(nodeinfo.ErrUncertain)
}
