package server

import (
	"errors"
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/recorder"
)

// These limits keep requests, and therefore log entries, small. A single call may exceed them.
const (
	requestCallsMax = 4096
	requestBytesMax = 1 << 20
	requestScansMax = 16 // they share a snapshot, and each may take long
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
	s.pauses.Pause(s.Life.Ctx, s.queues)
	if s.queues.AnyProducers() { // clients that wait for what this one has just written go first
		s.queues.Yield(s.Life.Ctx, s.AuthorID(), s.Out.Flush)
	}
	if s.isPaused(first) && !s.passesPause(first, args) && !s.awaitUnpaused(first) {
		s.Leaving = true
		return 1
	}
	if s.Multi.Open && !first.NeverQueued {
		return s.enqueue(first, calls)
	}
	n := 1
	switch what, waits := first.Waits(args); {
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

// dispatchNow is the part of dispatch for calls that are not queued and do not wait for keys.
func (s *session) dispatchNow(first *commands.Entry, calls []redcon.Command) int {
	if s.Subs.Active() && !first.Slow {
		s.Out.HoldPushes()
		defer s.ReleasePushes()
	}
	if !first.Handled {
		s.makeRequest(first, calls)
		s.lendArguments()
		return s.endRequest(s.exec.Run(s.backend, &s.work.Segment, nil))
	}
	if s.publishesAtHome(first) {
		return s.forwardMessages(first, calls)
	}
	defer s.confirm()
	s.work.following = calls[1:]
	s.runHandler(first, &calls[0].Args)
	n := len(calls) - len(s.work.following)
	alone := first.Slow || s.Subs.Monitoring.Load() // MONITOR shows each call after its reply
	for ; !alone && n < len(calls) && !s.Leaving && !s.Multi.Open; n++ {
		next, _ := s.admit(calls[n].Args)
		if next == nil || !next.Handled || next.Slow || next.Subscribes != first.Subscribes || s.isPaused(next) ||
			s.publishesAtHome(next) {
			break
		}
		if !next.Publishes {
			s.confirmMessages() // the call may change how replies are written
		}
		s.runHandler(next, &calls[n].Args)
	}
	return n
}

// makeRequest fills the segment with the longest prefix of calls that can be executed together.
func (s *session) makeRequest(first *commands.Entry, calls []redcon.Command) {
	db := s.SelectedDB()
	size := len(calls[0].Raw)
	s.backend.Begin(first, db, calls[0].Args)
	s.exec.Add(&s.work.Segment, first, db, &calls[0].Args)
	if len(calls) == 1 || s.runsAlone(first, calls[0].Args) {
		return
	}
	for n := 1; n < min(len(calls), requestCallsMax); n++ {
		args := calls[n].Args
		size += len(calls[n].Raw)
		next, _ := s.check(args) // not admit: one version of the users must permit all calls of a request
		if next == nil || next.Handled || !mayFollow(first, next, n) || s.runsAlone(next, args) || s.isPaused(next) ||
			next.MayWait(args) || size > requestBytesMax || !s.backend.Joins(next, db, args) {
			break
		}
		s.exec.Add(&s.work.Segment, next, db, &calls[n].Args)
	}
	s.splitForWaiters()
}

func (s *session) runsAlone(e *commands.Entry, args [][]byte) bool {
	return e.Slow && !e.IsScan() && !e.SetsOtherUser(args, s.Who.Name())
}

// mayFollow reports whether next may join a request of n calls. A slow command shares a request only with itself.
func mayFollow(first, next *commands.Entry, n int) bool {
	return !first.Slow && !next.Slow || next == first && (!first.IsScan() || n < requestScansMax)
}

// lendArguments marks the request as not retaining its arguments after it succeeds, so that their memory can be reused.
// Only the built-in engine guarantees this; an application's wrapper might keep them.
func (s *session) lendArguments() {
	p := s.work
	p.Request.Internal.Borrowed = p.memory.inUse() && s.exec.Config.Encodes && s.Backends.IsDirect() &&
		!slices.ContainsFunc(p.Calls, func(c recorder.Call) bool { return !c.Entry.Borrows })
}

// endRequest cleans up after a request built by makeRequest, and returns how many calls were answered. The rest were
// not executed and must be dispatched again.
func (s *session) endRequest(err error) int {
	s.misplaced = s.misplaced || errors.Is(err, nodeinfo.ErrBehind) ||
		errors.Is(err, nodeinfo.ErrUncertain) && s.engine.Behind()
	if err == nil && s.work.Request.Internal.Borrowed && s.Backends.WasDirect() {
		s.work.memory.returned += len(s.work.Calls)
	}
	s.resetRequest(err)
	return len(s.work.Calls)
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
