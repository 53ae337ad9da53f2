package nodeinfo

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
)

// Errors of an engine that can't answer a request. ErrorReply has the texts for clients.
var (
	// ErrNoLeader means that the request was not executed and may be sent again.
	ErrNoLeader = errors.New("no leader was found in time")
	// ErrBehind wraps ErrNoLeader: there is a leader, but this node fails to catch up with it.
	ErrBehind = fmt.Errorf("%w that this node keeps up with", ErrNoLeader)
	// ErrHalted wraps ErrNoLeader: the cluster has lost acknowledged writes, and waits for the operator.
	ErrHalted = fmt.Errorf("%w that has all acknowledged writes: the cluster is halted", ErrNoLeader)
	// ErrLocked means that calls had no effect because they would write to locked keys: see fsm.Request.SkipHeld.
	ErrLocked = errors.New("keys are held")
	// ErrUncertain means that a write may have been executed, or may still be.
	ErrUncertain = errors.New("outcome unknown")
	// ErrClosed means that this node is stopping; the request was not executed.
	ErrClosed = errors.New("node is closing")
	// ErrCorrupt means that this node's state has diverged from the log; nothing was executed.
	ErrCorrupt = errors.New("the state of this node is corrupt")
	// ErrUsersChanged means that nothing was executed, since the users were changed after the permissions for
	// the calls had been checked: see fsm.Request.
	ErrUsersChanged = errors.New("the users were changed")
	// ErrStale means that a local read was refused, since this node's state may be older than max-staleness.
	ErrStale = errors.New("the state of this node may be too old")
	// ErrBusy means that a costly request was not executed, since too many others are waiting.
	ErrBusy = errors.New("too many costly requests are waiting")
	// ErrAbandoned means that a request was not executed, since its client was killed or had given up on the leader.
	// The client's later calls must not be executed either.
	ErrAbandoned = errors.New("the client has stopped waiting")
	// ErrSkipped means that reads or pops were not executed, since their client had left. Its later writes still run.
	ErrSkipped = errors.New("the client has left")
)

// RestoringError means that a restored cluster serves no keys yet. It wraps ErrNoLeader, since the request may be sent
// again.
type RestoringError struct{ Awaited string }

func (e RestoringError) Error() string { return "the restored cluster waits for " + e.Awaited }

func (RestoringError) Unwrap() error { return ErrNoLeader }

// Refusal reports that an atomic request was not executed, because one of its calls was rejected with this reply.
type Refusal struct{ Reply resp.Reply }

func (r Refusal) Error() string { return r.Reply.Text }

// ErrorReply converts an engine error to a reply. Retrying a write whose outcome is unknown could execute it twice, so
// such errors use the code UNCERTAIN, which client libraries do not retry automatically.
func ErrorReply(err error) resp.Reply {
	var refusal Refusal
	var restoring RestoringError
	switch {
	case errors.As(err, &refusal):
		return refusal.Reply
	case errors.As(err, &restoring):
		return resp.NewFailure(resp.CauseClusterDown,
			"CLUSTERDOWN The restored cluster waits for "+restoring.Awaited+"; nothing was executed")
	case errors.Is(err, ErrHalted):
		return resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN The cluster is halted because it has lost "+
			"acknowledged writes: see redoubt status; nothing was executed")
	case errors.Is(err, ErrBehind):
		return resp.NewFailure(resp.CauseClusterDown,
			"CLUSTERDOWN This node is behind the leader and does not catch up; nothing was executed")
	case errors.Is(err, ErrNoLeader):
		return resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN The cluster has no leader; nothing was executed")
	case errors.Is(err, ErrUncertain):
		return resp.NewFailure(resp.CauseUncertain, "UNCERTAIN outcome unknown: the write may or may not take effect")
	case errors.Is(err, ErrUsersChanged): // only returned for the remaining calls of a long request
		return resp.NewError("ERR The users were changed meanwhile; this call was not executed")
	case errors.Is(err, ErrStale):
		return resp.NewFailure(resp.CauseTryAgain,
			"MASTERDOWN This node has not heard from the leader within max-staleness; "+
				"the read was not executed")
	case errors.Is(err, ErrBusy):
		return resp.Busy
	case errors.Is(err, ErrAbandoned):
		return resp.Abandoned
	case errors.Is(err, ErrSkipped):
		return resp.Skipped
	case errors.Is(err, ErrClosed):
		return resp.Closing
	case errors.Is(err, ErrCorrupt):
		return resp.NewError("CORRUPT this node's state differs from that of others; nothing was executed. " +
			"Use another node. INFO raft has the reason: keep the data directory until you know it")
	}
	return resp.NewFailure(resp.CauseInternal, "ERR "+strings.Trim(fmt.Sprint(err), "\r\n"))
}

// UnitReply adapts the reply that reports err to a call that may be part of a transaction.
func UnitReply(mark unit.Mark, reply resp.Reply, err error) resp.Reply {
	if _, refused := errors.AsType[Refusal](err); refused {
		return mark.Refusal(reply)
	}
	return mark.Failure(reply)
}
