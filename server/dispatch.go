package server

import (
	"errors"
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/recorder"
)

// dispatch executes the first segment of a pipeline. A segment is a bounded run of keyspace calls, a run of short
// handler calls, or a single slow call. Between MULTI and EXEC, dispatch queues the calls instead.
//
// It returns the number of calls consumed. Zero means that the calls must be admitted again, because the users changed,
// the session waited for memory, or a blocking call was suspended.
func (s *session) dispatch(calls []redcon.Command) int {
	args := calls[0].Args
	first := s.admitFirst(args)
	if first == nil {
		return 1
	}
	if s.Conn.Out.Discards() { // the client has left, and only its writes still matter
		if s.isExpendable(first, args) {
			return 1
		}
		calls = untilPop(calls)
	}
	s.pauses.Pause(s.Life.Ctx, s.queues)
	if s.queues.AnyProducers() { // clients that wait for what this one has just written go first
		s.queues.Yield(s.Life.Ctx, s.AuthorID(), s.Out.Flush)
	}
	if s.isPaused(first) && !s.passesPause(first, args) && !s.awaitUnpaused(first, args) {
		return 1
	}
	n := 1
	switch what, waits := first.Waits(args); {
	case s.Multi.Open && s.planTransaction(calls):
		n = s.runRequest()
		s.work.alone = n == 0
	case s.Multi.Open && !first.NeverQueued:
		return s.enqueue(first, calls)
	case len(what.Keys) > blockedKeysMax:
		s.refuse(args, errBlockedKeys)
		return 1
	case !waits:
		n = s.dispatchNow(first, calls)
	case !s.blockUnlessStopping(first, args, what):
		s.dismissWorker()
		return 1
	case s.handback.Requeue(&calls[0]):
		return 0
	}
	if n > 0 {
		s.record()
	}
	return n
}

// isExpendable reports whether a call may be skipped once its client has left.
func (s *session) isExpendable(e *commands.Entry, args [][]byte) bool {
	return !s.Multi.Open && e.Spec.IsExpendable(args)
}

// untilPop returns the first call, and those after it that can share its request without taking a job.
func untilPop(calls []redcon.Command) []redcon.Command {
	n := 1
	for n < min(len(calls), requestCallsMax) && !command.IsPop(calls[n].Args) {
		n++
	}
	return calls[:n]
}

// dispatchNow is the part of dispatch for calls that are not queued and do not wait for keys.
func (s *session) dispatchNow(first *commands.Entry, calls []redcon.Command) int {
	if !first.Handled {
		s.planRequest(first, calls, true)
		return s.runRequest()
	}
	if s.Subs.Active() && !first.Slow {
		s.Out.HoldPushes()
		defer s.ReleasePushes()
	}
	if s.isForwarded(first) {
		return s.forward(first, calls)
	}
	defer s.confirm()
	s.runHandler(first, &calls[0].Args)
	n := 1
	alone := first.Slow || s.Subs.Monitoring.Load() // MONITOR shows each call after its reply
	for ; !alone && n < len(calls) && !s.Leaving && !s.IsKilled() && !s.Multi.Open; n++ {
		next, _ := s.admit(calls[n].Args)
		if next == nil || !next.Handled || next.Slow || next.Subscribes != first.Subscribes || s.isPaused(next) ||
			s.isForwarded(next) {
			break
		}
		if !next.Publishes {
			s.confirmMessages() // the call may change how replies are written
		}
		s.runHandler(next, &calls[n].Args)
	}
	return n
}

// runRequest executes a planned request, and returns how many commands were answered.
func (s *session) runRequest() int {
	if s.Subs.Active() && !s.work.Calls[0].Entry.Slow {
		s.Out.HoldPushes()
		defer s.ReleasePushes()
	}
	s.lendArguments()
	return s.endRequest(s.exec.Run(s.backend, &s.work.Segment, nil))
}

// lendArguments marks the request as not retaining its arguments after it succeeds, so that their memory can be reused.
func (s *session) lendArguments() {
	p := s.work
	p.Request.Borrowed = p.memory.inUse() && s.Backends.IsDirect() &&
		p.Interleave == nil && !slices.ContainsFunc(p.Calls, func(c recorder.Call) bool { return !c.Entry.Borrows })
}

// endRequest cleans up after a request built by the planner, and returns how many commands were answered. The rest
// were not executed and must be dispatched again.
func (s *session) endRequest(err error) int {
	s.misplaced = s.misplaced || errors.Is(err, nodeinfo.ErrBehind) ||
		errors.Is(err, nodeinfo.ErrUncertain) && s.engine.Behind()
	if err == nil && s.work.Request.Borrowed && s.Backends.WasDirect() {
		s.work.memory.returned += len(s.work.Calls)
	}
	n := len(s.work.Calls)
	if s.work.Interleave != nil {
		n = s.endPlan()
	}
	s.resetRequest(err)
	return n
}

// resetRequest prepares the pipeline's request for reuse once its replies have been written.
func (s *session) resetRequest(err error) {
	s.Cache.End(err)
	s.work.ResetRequest(err)
}

// answer replies to a call that is not part of the segment's request.
func (s *session) answer(e *commands.Entry, args *[][]byte, reply resp.Reply) {
	s.exec.AddAnswered(&s.work.Segment, recorder.Call{Entry: e, Args: args, Index: recorder.NoIndex}, reply)
}

// record adds the calls of the current segment to the statistics, and ends the segment.
func (s *session) record() {
	s.exec.Record(&s.work.Segment)
	s.work.forgetChecks()
	s.Backends.Release()
	s.Account.Release()
	s.Out.EndSpool()
}
