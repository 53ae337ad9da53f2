package server

import (
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/socket/connection"
)

var errPauseIsFull = resp.NewFailure(resp.Busy.Cause, "BUSY Closed connections that wait for the end of CLIENT PAUSE "+
	"hold a tenth of maxclients or maxmemory-clients; nothing was executed")

// isPaused reports whether CLIENT PAUSE applies to a command. passesPause may still exempt a particular call.
func (s *session) isPaused(e *commands.Entry) bool {
	writes := e.Replicates || e.Spec.Name == "EXEC" &&
		slices.ContainsFunc(s.Multi.Queue, func(q execute.Queued) bool { return q.Entry.Replicates })
	return s.pause.Holds(writes) && (s.Class != clientstate.Proxied || s.pause.HoldsRouted())
}

// passesPause reports whether a paused call may run all the same, because it is an inspection, or because its scripts
// declare that they do not write. It reads the state, so event loops must not call it.
func (s *session) passesPause(e *commands.Entry, args [][]byte) bool {
	s.inspects = s.inspects || e.ShowsNode && strings.HasPrefix(e.Spec.Name, "RAFT ")
	if s.isInspection(e, args) {
		return true
	}
	calls := []execute.Queued{{Entry: e, Args: args}}
	if e.Spec.Name == "EXEC" {
		calls = s.Multi.Queue
	}
	return s.pause.Mode() != pause.All && !slices.ContainsFunc(calls, s.mayReplicate)
}

// isInspection reports whether a call may come from redoubt status, which has to work in order to reveal a forgotten
// pause. Redis pauses diagnostics such as INFO too, so those only pass after a RAFT command that Redis clients never
// send.
func (s *session) isInspection(e *commands.Entry, args [][]byte) bool {
	return e.Spec.Name == "AUTH" || isDiagnostic(e, args) && (s.inspects || command.ProvesSecret(e.Spec, args))
}

// mayReplicate refines Entry.Replicates for a specific call.
func (s *session) mayReplicate(q execute.Queued) bool {
	if !q.Entry.Replicates || !q.Entry.Script {
		return q.Entry.Replicates
	}
	req := &fsm.Request{Calls: []fsm.Call{command.NoWritesCall(q.Entry.Spec, q.Args)}, Users: fsm.Unchecked}
	return s.requests.ForNode(req) != nil || req.Replies[0].Int == 0
}

// awaitUnpaused waits until a call may be executed. It returns false if the call is refused, if it is a read or a pop
// whose client has left, or if the server drains while the call is paused.
func (s *session) awaitUnpaused(e *commands.Entry, args [][]byte) bool {
	expendable := s.isExpendable(e, args)
	// Clients that time out and retry would take all connections.
	if !expendable && s.HasTooManyDeparted() && !s.Backlog().Admitted {
		s.refuse(args, errPauseIsFull)
		s.Leaving = !e.Replicates // later writes must not run without their SELECT or MULTI
		return false
	}
	s.Out.Flush()
	defer s.Wait.Begin()()
	client := connection.NewParking(s.Life.Ctx, s.Conn)
	for s.isPaused(e) {
		switch connected := s.pause.Park(s.Life.Ctx, client); {
		case connected:
		case expendable:
			s.Desert()
			return false
		default:
			end := s.CountDeparted()
			s.pause.AwaitEnd(s.Life.Ctx)
			end()
		}
		if s.IsKilled() || s.Life.Ctx.Err() != nil && s.isPaused(e) {
			s.Leaving = true
			return false
		}
	}
	s.work.Begun = s.clock.now()
	return true
}
