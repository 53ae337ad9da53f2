package server

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/recorder"
)

// This file has the steps of dispatch as an event loop takes them. None of them blocks, except for writeOwedReplies.

// prepare turns the input of the client into a request. It returns false unless the input consists of complete
// quick calls.
func (c *attachedConn) prepare(input []byte) (ok bool) {
	s := c.session
	defer func() {
		if recover() != nil { // the goroutine of the session will panic again, and report it: see survivePanic
			c.endPop()
			s.work = nil
			s.Out.Buffer = nil
			ok = false
		}
	}()
	if s.misplaced || s.Conn.Draining() || !s.Conn.BeginExecuting() {
		return false
	}
	s.acquirePipeline()
	if !c.makeRequest(input) {
		c.drop()
		return false
	}
	return true
}

func (c *attachedConn) makeRequest(input []byte) bool {
	s := c.session
	p := s.work
	p.memory.input = append(p.memory.input, input...)
	if !p.parse(p.memory.input) {
		return false
	}
	if s.proxy != nil {
		if len(p.commands) < 2 || !s.proxy.TryBegin(p.commands[0].Args) {
			return false
		}
		p.commands = slices.Delete(p.commands, 0, 1)
	}
	if s.Conn.Out.IsWriting() || s.queues.MustYield(s.AuthorID()) {
		return false
	}
	s.beginPipeline(p.commands)
	first, _ := s.admit(p.commands[0].Args)
	if !first.IsQuick() || s.isPaused(first) || s.Leaving || s.Life.Killed.Load() {
		return false
	}
	s.makeRequest(first, p.commands)
	if len(p.Calls) < len(p.commands) || slices.ContainsFunc(p.Calls, isSlow) || !s.Backends.PlanAsync(&p.Segment) {
		return false
	}
	s.lendArguments()
	writes := slices.ContainsFunc(p.Calls, isWrite) && slices.ContainsFunc(p.Request.Calls, isLogged)
	if !s.exec.Prepare(&c.async, &p.Segment, writes) {
		return false
	}
	if what, waits := first.Waits(p.commands[0].Args); waits {
		if !first.Write || !s.Backends.IsDirect() || !c.beginPop(what) {
			return false
		}
		c.async.ExpectChange()
	}
	return !writes || s.Conn.In.TryChargeCopies(quota.WriteCharge(len(input)))
}

// beginPop reports whether the loop may attempt a blocking call. The call is then logged like any write, and never
// enters the wait queues. If it finds nothing, the goroutine of the session executes it from the start.
func (c *attachedConn) beginPop(what command.Waiting) bool {
	s := c.session
	if !s.JobStreak.IsBusy() || len(s.work.commands) > 1 || s.RemainingWait != 0 {
		return false
	}
	c.popping = true
	s.stop.jobs.taking.Add(1) // first, so that a stop that begins now waits for this call
	return !s.isStopping() && s.queues.MayTakeAtOnce(s.SelectedDB(), what)
}

func (c *attachedConn) endPop() {
	s := c.session
	if c.popping {
		c.popping = false
		s.stop.jobs.taking.Add(-1)
	}
}

// finishPop follows a request that has ended with err. It returns false if that was a blocking call which has taken
// nothing, and whose outcome is not for the client: it has to wait, its key has moved, or the node stops.
func (c *attachedConn) finishPop(err error) (answered bool) {
	s := c.session
	if !c.popping {
		return true
	}
	defer c.endPop()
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
		s.Life.HasGivenUp() // the attempt may have waited for an election, and a client that has left gets no other
		return false
	}
	s.noteJob(&replies[0])
	return true
}

func isLogged(c fsm.Call) bool     { return !c.Read }
func isSlow(c recorder.Call) bool  { return !c.Entry.Quick || c.IsAudited() }
func isWrite(c recorder.Call) bool { return c.Entry.Write }

// hasShortReplies reports whether finish can write the replies of the engine without blocking.
func (c *attachedConn) hasShortReplies() bool {
	s := c.session
	replies := s.work.Request.Replies
	return clientstate.ReplyBytes(replies) <= clientstate.ShortReplyMax && s.Backends.HasAllReplies(&s.work.Segment, clientstate.ShortReplyMax)
}

// finish writes the replies to a request that has ended with err, and returns how many calls it has answered.
func (c *attachedConn) finish(err error) int {
	s := c.session
	n := s.endRequest(s.Backends.Finish(s.backend, &s.work.Segment, err))
	if n > 0 {
		s.record()
	}
	return n
}

// drop forgets a request that was not executed.
func (c *attachedConn) drop() {
	s := c.session
	c.endPop()
	s.resetRequest(nil)
	s.work.Restart(0)
	s.Backends.Release()
	s.releasePipeline()
}

// writeOwedReplies writes, in the goroutine of the session, the replies for which hasShortReplies was false.
func (c *attachedConn) writeOwedReplies() {
	s := c.session
	defer s.survivePanic()
	n := c.finish(nil)
	s.executePipeline(s.work.commands[n:]) // the reads that got no memory for their replies
	s.releasePipeline()
}
