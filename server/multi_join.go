package server

import (
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// Short transactions that follow each other in a pipeline are executed as one, so that they share a round of the log.
// No client can tell, since nothing has to run between them. If the whole is refused, they are executed one by one.

// isJoinable reports whether a call may be part of joined transactions. Their reads share one limit of cost, and so
// must be cheap.
func isJoinable(e *commands.Entry, args [][]byte) bool {
	return e.Quick && !e.MayRunScript() && !e.Spec.OfProgram() && len(e.Spec.Keys) > 0 && !e.IsAudited(args) &&
		e.Spec.Flags&command.NoMulti == 0 && (e.Write || e.Spec.Flags&command.Fast != 0)
}

// mayJoin reports whether the transaction at EXEC may take in the following ones. Blocked clients would have to be
// served in between.
func (s *session) mayJoin() bool {
	return len(s.work.following) > 0 && !s.work.joinRefused && s.multi.watched == nil && s.cache.Tracker == nil &&
		s.backends.IsLocal() && !s.queues.AnyWaiters() && s.engine.Version() >= gate.Bounds &&
		!slices.ContainsFunc(s.multi.queue, func(q execute.Queued) bool { return !isJoinable(q.Entry, q.Args) })
}

// joinFollowing adds the calls of the next transactions to the queue, and returns how many each of them has.
func (s *session) joinFollowing() (lengths []int) {
	if !s.mayJoin() {
		return nil
	}
	t := &s.multi
	last, memory := s.profile.Last.Load(), s.engine.Memory()
	end, size := len(t.queue), t.bytes
	open := false
scan:
	for _, c := range s.work.following {
		size += int64(len(c.Raw))
		switch e, _ := s.check(c.Args); {
		case e == nil || s.isPaused(e) || size > requestBytesMax:
			break scan
		case !open && e.Spec.Name == "MULTI":
			open = true
		case open && e.Spec.Name == "EXEC":
			open = false
			lengths = append(lengths, len(t.queue)-end)
			end = len(t.queue)
		case open && len(t.queue) < keptQueue && isJoinable(e, c.Args) && !t.lacksRoom(e.Spec, c.Args, &memory):
			t.queue = append(t.queue, execute.Queued{Entry: e, Args: c.Args})
		default:
			break scan
		}
	}
	t.queue = slices.Delete(t.queue, end, len(t.queue))
	s.profile.Last.Store(last)
	return lengths
}

// answerJoined ends the previous transaction with the rest of its reply, and answers a joined one up to its EXEC.
func (s *session) answerJoined(previous resp.Reply, length int) {
	calls := s.work.following[:length+2]
	s.work.following = s.work.following[len(calls):]
	answer := func(c *redcon.Command, reply resp.Reply) {
		s.noteRun(s.entries.Lookup(c.Args[0]), &c.Args, &reply).ReplyBytes = s.out.Emit(&reply)
	}
	answer(&calls[length+1], previous) // one EXEC is like another, and runHandler records the last
	answer(&calls[0], resp.OK)
	for range length {
		s.out.Emit(&queuedReply)
	}
}
