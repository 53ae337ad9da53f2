package server

import (
	"bytes"
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// Short transactions that follow each other in a pipeline are executed as one, so that they share a round of the log.
// That is a valid schedule, since nothing has to run in between. If the whole is refused, they run one by one.

// isJoinable reports whether a call may be part of joined transactions, after the earlier calls of its own. It must be
// a short write, or a cheap read of the key that was just written. A transaction of other reads would share the
// failures of its neighbours, and would not be refused if its slot has moved.
func isJoinable(e *commands.Entry, args [][]byte, earlier []execute.Queued) bool {
	if !e.Borrows || e.IsAudited(args) || e.Spec.Flags&command.NoMulti != 0 {
		return false
	}
	if e.Write || len(earlier) == 0 {
		return e.Write
	}
	last := &earlier[len(earlier)-1]
	return e.Spec.Flags&command.Fast != 0 && len(e.Spec.CallKeys(args)) == 1 &&
		bytes.Equal(e.Spec.FirstKey(args), last.Entry.Spec.FirstKey(last.Args))
}

// mayJoin reports whether the transaction at EXEC may take in the following ones. Blocked clients would have to be
// served in between.
func (s *session) mayJoin() bool {
	queue := s.multi.queue
	ok := len(s.work.following) > 0 && !s.work.joinRefused && s.multi.watched == nil && s.cache.Tracker == nil &&
		len(queue) > 0 && s.backends.IsLocal() && !s.queues.AnyWaiters() && s.engine.Version() >= gate.Bounds
	for i := 0; ok && i < len(queue); i++ {
		ok = isJoinable(queue[i].Entry, queue[i].Args, queue[:i])
	}
	return ok
}

// joinFollowing adds the calls of the next transactions to the queue, and returns how many each of them has.
func (s *session) joinFollowing() (lengths []int) {
	if !s.mayJoin() {
		return nil
	}
	t := &s.multi
	last, memory := s.profile.Last.Load(), s.engine.Memory()
	end, size := len(t.queue), t.bytes
	memory.DataBytes += size // as if the earlier transactions had run
	open := false
scan:
	for _, c := range s.work.following {
		size += int64(len(c.Raw))
		memory.DataBytes += int64(len(c.Raw))
		switch e, _ := s.check(c.Args); {
		case e == nil || s.isPaused(e) || size > requestBytesMax:
			break scan
		case !open && e.Spec.Name == "MULTI":
			open = true
		case len(t.queue) > end && e.Spec.Name == "EXEC":
			open = false
			lengths = append(lengths, len(t.queue)-end)
			end = len(t.queue)
		case open && len(t.queue) < keptQueue && isJoinable(e, c.Args, t.queue[end:]) &&
			!t.lacksRoom(e.Spec, c.Args, &memory):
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
