package server

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/recorder"
)

// loopRequest performs the steps of session.dispatch for an event loop. It uses the same admission and reply path, but
// none of its methods blocks, except for writeOwedReplies.
type loopRequest struct {
	session *session
	async   execute.Async
	input   []byte // a copy of the request; it outlives drop, which does not recycle unexecuted commands
	popping bool   // the request is a blocking call: see beginPop
}

// prepare turns the input of the client into a request. It returns false unless the input consists of complete
// quick calls.
func (r *loopRequest) prepare(input []byte) (ok bool) {
	s := r.session
	defer func() {
		if recover() != nil { // the session's goroutine will panic again, and report it: see survivePanic
			r.endPop()
			s.work = nil
			s.Out.Buffer = nil
			ok = false
		}
	}()
	if s.misplaced || s.Conn.Draining() || !s.Conn.BeginExecuting() {
		return false
	}
	s.acquirePipeline()
	if !r.makeRequest(input) {
		r.drop()
		return false
	}
	return true
}

func (r *loopRequest) makeRequest(input []byte) bool {
	s := r.session
	p := s.work
	p.memory.input = append(p.memory.input, input...)
	if !p.parse(p.memory.input) {
		return false
	}
	if s.proxy != nil {
		if len(p.commands) < 2 || !s.proxy.TryBegin(p.commands[0].Args) {
			return false
		}
		s.proxy.UnwrapPops(p.commands)
		p.commands = slices.Delete(p.commands, 0, 1)
	}
	if s.Conn.Out.IsWriting() || s.queues.MustYield(s.AuthorID()) {
		return false
	}
	s.beginPipeline(p.commands)
	first, _ := s.admit(p.commands[0].Args)
	if !first.IsQuick() || s.isPaused(first) || s.Leaving || s.IsKilled() {
		return false
	}
	s.planRequest(first, p.commands, false)
	if len(p.Calls) < len(p.commands) || slices.ContainsFunc(p.Calls, isSlow) || !s.Backends.PlanAsync(&p.Segment) {
		return false
	}
	s.lendArguments()
	writes := slices.ContainsFunc(p.Calls, isWrite) && slices.ContainsFunc(p.Request.Calls, isLogged)
	if !s.exec.Prepare(&r.async, &p.Segment, writes) {
		return false
	}
	if what, waits := first.Waits(p.commands[0].Args); waits {
		if !first.Write || !s.Backends.IsDirect() || !r.beginPop(what) {
			return false
		}
		r.async.ExpectChange()
	}
	return !writes || s.Conn.In.TryChargeCopies(quota.WriteCharge(len(input)))
}

// beginPop reports whether the loop may attempt a blocking call. The call is then logged like any write, and never
// enters the wait queues. If it finds nothing, the session's goroutine executes it from the start.
func (r *loopRequest) beginPop(what command.Waiting) bool {
	s := r.session
	if !s.JobStreak.IsBusy() || len(s.work.commands) > 1 || s.RemainingWait != 0 {
		return false
	}
	r.popping = true
	s.stop.jobs.taking.Add(1) // first, so that a stop that begins now waits for this call
	return !s.isStopping() && s.queues.MayTakeAtOnce(s.SelectedDB(), what)
}

func (r *loopRequest) endPop() {
	s := r.session
	if r.popping {
		r.popping = false
		s.stop.jobs.taking.Add(-1)
	}
}

// finishPop completes beginPop, and reports whether the outcome can be sent to the client. It returns false for a
// blocking call that took nothing because it must wait, its key has moved, or the node is stopping.
func (r *loopRequest) finishPop(err error) (answered bool) {
	s := r.session
	if !r.popping {
		return true
	}
	defer r.endPop()
	if err != nil {
		s.JobStreak.Note(false)
		return nodeinfo.ErrorReply(err).Cause != resp.CauseClosing
	}
	replies := s.work.Request.Replies
	if len(replies) != 1 { // finish reports the fault of the engine
		return true
	}
	s.JobStreak.Note(isJob(&replies[0]))
	if replies[0].IsNull() || !backend.IsFinal(replies) {
		if s.Life.HasLeft() { // the attempt may have waited for an election, and a client that has left gets no other
			s.Desert()
		}
		return false
	}
	s.noteJob(&replies[0])
	return true
}

func isLogged(c fsm.Call) bool     { return !c.Read }
func isSlow(c recorder.Call) bool  { return !c.Entry.Quick || c.IsAudited() }
func isWrite(c recorder.Call) bool { return c.Entry.Write }

// begin submits a prepared request.
func (r *loopRequest) begin() nodeinfo.Progress {
	r.input = r.session.work.memory.input
	return r.session.Backends.Advance(&r.async, &r.session.work.Segment)
}

// resume continues the request after the engine has called async.Done with err.
func (r *loopRequest) resume(err error) nodeinfo.Progress {
	return r.session.Backends.Resume(&r.async, &r.session.work.Segment, err)
}

// hasShortReplies reports whether finish can write the replies of the engine without blocking.
func (r *loopRequest) hasShortReplies() bool {
	s := r.session
	replies := s.work.Request.Replies
	return clientstate.ReplyBytes(replies) <= clientstate.ShortReplyMax &&
		s.Backends.HasAllReplies(&s.work.Segment, clientstate.ShortReplyMax)
}

// finish writes the replies to a request that has ended with err, and returns how many calls it has answered.
func (r *loopRequest) finish(err error) int {
	s := r.session
	n := s.endRequest(s.Backends.Finish(s.backend, &s.work.Segment, err))
	if n > 0 {
		s.record()
	}
	return n
}

// drop forgets a request that was not executed.
func (r *loopRequest) drop() {
	s := r.session
	r.endPop()
	s.resetRequest(nil)
	s.work.Restart(0)
	s.Backends.Release()
	s.releasePipeline()
}

// writeOwedReplies writes, in the session's goroutine, the replies for which hasShortReplies was false.
func (r *loopRequest) writeOwedReplies() {
	s := r.session
	defer s.survivePanic()
	n := r.finish(nil)
	s.executePipeline(s.work.commands[n:]) // the reads that got no memory for their replies
	s.releasePipeline()
}
