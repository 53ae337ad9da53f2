package server

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/poller"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/recorder"
)

// This file has the steps of dispatch as an event loop takes them. None of them blocks, except for writeOwedReplies.

// prepareQuick turns the input of the client into a request. It returns false unless the input consists of complete
// quick calls.
func (s *session) prepareQuick(async *execute.Async, input []byte) (ok bool) {
	defer func() {
		if recover() != nil { // the goroutine of the session will panic again, and report it: see survivePanic
			s.endTaking()
			s.work = nil
			s.out.Buffer = nil
			ok = false
		}
	}()
	if s.misplaced || s.conn.Draining() || !s.conn.BeginExecuting() {
		return false
	}
	s.acquirePipeline()
	if !s.makeQuickRequest(async, input) {
		s.dropQuick()
		return false
	}
	return true
}

func (s *session) makeQuickRequest(async *execute.Async, input []byte) bool {
	p := s.work
	p.memory.input = append(p.memory.input, input...)
	if !p.parse(p.memory.input) || !s.takePreamble() {
		return false
	}
	if s.conn.Out.IsWriting() || s.queues.MustYield(s.authorID()) {
		return false
	}
	s.beginPipeline(p.commands)
	first, _ := s.admit(p.commands[0].Args)
	if !first.IsQuick() || s.isPaused(first) || s.leaving || s.life.killed.Load() {
		return false
	}
	s.makeRequest(first, p.commands)
	if len(p.Calls) < len(p.commands) || slices.ContainsFunc(p.Calls, isSlow) || !s.backends.PlanAsync(&p.Segment) {
		return false
	}
	s.lendArguments()
	writes := slices.ContainsFunc(p.Calls, isWrite) && slices.ContainsFunc(p.Request.Calls, isLogged)
	if !s.exec.Prepare(async, &p.Segment, writes) {
		return false
	}
	if what, waits := first.Waits(p.commands[0].Args); waits {
		if !first.Write || !s.backends.IsDirect() || !s.beginTaking(what) {
			return false
		}
		async.ExpectChange()
	}
	return !writes || s.conn.In.TryChargeCopies(quota.WriteCharge(len(input)))
}

// quickInput returns the copy of the input that prepareQuick has accepted. It stays valid after dropQuick, because no
// command was returned then.
func (s *session) quickInput() []byte { return s.work.memory.input }

// beginTaking reports whether the loop may attempt a blocking call. The call is then logged like any write, and never
// enters the wait queues. If it finds nothing, the goroutine of the session executes it from the start.
func (s *session) beginTaking(what command.Waiting) bool {
	if !s.jobStreak.isBusy() || len(s.work.commands) > 1 || s.restOfWait != 0 {
		return false
	}
	s.taking = true
	s.stop.jobs.taking.Add(1) // first, so that a stop that begins now waits for this call
	return !s.isStopping() && s.queues.MayTakeAtOnce(int(s.options.db.Load()), what)
}

func (s *session) endTaking() {
	if s.taking {
		s.taking = false
		s.stop.jobs.taking.Add(-1)
	}
}

// finishTaking follows a request that has ended with err. It returns false if that was a blocking call which has taken
// nothing, and whose outcome is not for the client: it has to wait, its key has moved, or the node stops.
func (s *session) finishTaking(err error) (answered bool) {
	if !s.taking {
		return true
	}
	defer s.endTaking()
	if err != nil {
		s.jobStreak.note(false)
		return nodeinfo.ErrorReply(err).Cause != resp.CauseClosing
	}
	replies := s.work.Request.Replies
	if len(replies) != 1 { // finishQuick reports the fault of the engine
		return true
	}
	s.jobStreak.note(isJob(&replies[0]))
	if replies[0].IsNull() || !backend.IsFinal(replies) {
		s.life.hasGivenUp() // the attempt may have waited for an election, and a client that has left gets no other
		return false
	}
	s.noteJob(&replies[0])
	return true
}

func isLogged(c fsm.Call) bool     { return !c.Read }
func isSlow(c recorder.Call) bool  { return !c.Entry.Quick || c.IsAudited() }
func isWrite(c recorder.Call) bool { return c.Entry.Write }

func (s *session) beginQuick(async *execute.Async) nodeinfo.Progress {
	return s.backends.Advance(async, &s.work.Segment)
}

func (s *session) resumeQuick(async *execute.Async, err error) nodeinfo.Progress {
	return s.backends.Resume(async, &s.work.Segment, err)
}

// hasQuickReplies reports whether finishQuick can write the replies of the engine without blocking.
func (s *session) hasQuickReplies() bool {
	replies := s.work.Request.Replies
	return replyBytes(replies) <= loopReplyMax && s.backends.HasAllReplies(&s.work.Segment, loopReplyMax)
}

// replyBytes returns the approximate size of replies. A streamed reply counts as too long for a loop, since the
// client may read it slowly. So does a reply that has to wait for memory.
func replyBytes(replies []resp.Reply) (size int) {
	for i := range replies {
		size += len(replies[i].Bytes) + len(replies[i].Text) + replyBytes(replies[i].Elems)
		if replies[i].Stream != nil || fsm.LackedRoom(&replies[i]) > 0 {
			size += loopReplyMax + 1
		}
	}
	return size
}

// finishQuick writes the replies to a request that has ended with err, and returns how many calls it has answered.
func (s *session) finishQuick(err error) int {
	n := s.endRequest(s.backends.Finish(s.backend, &s.work.Segment, err))
	if n > 0 {
		s.record()
	}
	return n
}

// beginSend returns the transfer of the replies that finishQuick has written, after which endSend has to be called. It
// returns false if it has queued them instead.
func (s *session) beginSend() (write poller.Transfer, ok bool) {
	if len(s.out.Buffer) > 0 && s.conn.Out.BeginDirect() {
		return poller.Transfer{Socket: s.conn.Socket(), Bytes: s.out.Buffer}, true
	}
	kept, _ := s.conn.Out.Queue(s.out.Buffer)
	s.out.Sent(kept)
	return poller.Transfer{}, false
}

func (s *session) endSend(written int) { s.out.Sent(s.conn.Out.EndDirect(s.out.Buffer, written)) }

// dropQuick forgets a request that was not executed.
func (s *session) dropQuick() {
	s.endTaking()
	s.resetRequest(nil)
	s.work.Restart(0)
	s.backends.Release()
	s.releasePipeline()
}

// writeOwedReplies writes, in the goroutine of the session, the replies for which hasQuickReplies was false.
func (s *session) writeOwedReplies() {
	defer s.survivePanic()
	n := s.finishQuick(nil)
	s.executePipeline(s.work.commands[n:]) // the reads that got no memory for their replies
	s.releasePipeline()
}
