package server

import (
	"slices"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// Client libraries resubscribe after a reconnect, but if SUBSCRIBE returns an error, they ignore it or forget the
// channel. A subscription therefore never receives a transient error. It waits instead, and if that does not help, the
// connection is closed without a reply so that the library retries, possibly on another node.

// subscribeLoadingMax is how long a subscription waits for a node that is loading.
const subscribeLoadingMax = time.Minute

// hangsUpOn closes the session if a subscription failed with a transient error, and reports whether it did.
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

// cmdExec implements EXEC. If the transaction subscribes, a transient error closes the connection.
func (s *session) cmdExec(args [][]byte) resp.Reply {
	subscribes := slices.ContainsFunc(s.Multi.Queue, func(q execute.Queued) bool { return q.Entry.Subscribes })
	reply := s.execQueued(args)
	if subscribes && s.hangsUpOn(&reply) {
		return resp.Reply{}
	}
	return reply
}

// readmitSubscription retries admit for a subscription that was rejected with LOADING. It does not wait if the client
// could be relayed instead, or if the node is waiting to start. Other rejections are returned as they are.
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
