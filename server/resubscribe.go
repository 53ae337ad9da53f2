package server

import (
	"slices"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// Libraries subscribe again after a reconnection, but they ignore a refusal or forget the channel. So a subscription
// never gets an error that will pass. It waits, and then its connection is closed without a reply, which lets the
// library repeat the call, perhaps at another node.

// subscribeLoadingMax is how long a subscription waits for a node that is loading.
const subscribeLoadingMax = time.Minute

// hangsUpOn reports whether a subscription must not get a refusal, and ends the session if so.
func (s *session) hangsUpOn(refusal *resp.Reply) bool {
	if !refusal.IsError() || refusal.Cause == resp.CauseRemoved {
		return false
	}
	passes := refusal.Cause.IsTransient() || refusal.Cause == resp.CauseClosing || s.ctx.Err() != nil
	s.Leaving = s.Leaving || passes
	if passes && s.Multi.Executing { // the reply to EXEC has begun
		s.Life.Kill()
	}
	return passes
}

// execUnlessPassing implements EXEC. A transaction with a subscription gets no error that will pass either.
func (s *session) execUnlessPassing(args [][]byte) resp.Reply {
	subscribes := slices.ContainsFunc(s.Multi.Queue, func(q execute.Queued) bool { return q.Entry.Subscribes })
	reply := s.execQueued(args)
	if subscribes && s.hangsUpOn(&reply) {
		return resp.Reply{}
	}
	return reply
}

// readmitSubscription is called when admit has refused a call, and returns what admit does. A subscription waits for
// the node to load, unless another node can serve the client, or this one waits to start.
func (s *session) readmitSubscription(args [][]byte, refusal resp.Reply) (*commands.Entry, resp.Reply) {
	e := s.entries.Lookup(args[0])
	if e == nil || !e.Subscribes {
		return nil, refusal
	}
	e = nil
	deadline := time.Now().Add(subscribeLoadingMax)
	for refusal.Cause == resp.CauseLoading && !s.node.isWaiting() && !s.Leaving &&
		!s.engine.CanRelay() && s.AwaitRetry(deadline) {
		if s.early {
			s.noteStart()
		}
		s.misplaced = false
		s.work.Begun = s.clock.now()
		e, refusal = s.admit(args)
	}
	s.Backends.Complete(&refusal)
	s.hangsUpOn(&refusal)
	return e, refusal
}
