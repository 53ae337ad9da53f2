package server

import (
	"errors"
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/socket/connection"
)

var (
	queuedReply = resp.NewSimple("QUEUED")

	errNestedMulti  = resp.NewError("ERR MULTI calls can not be nested")
	errWatchInMulti = resp.NewError("ERR WATCH inside MULTI is not allowed")
	errExecAlone    = resp.NewError("ERR EXEC without MULTI")
	errDiscardAlone = resp.NewError("ERR DISCARD without MULTI")
	errNoMulti      = resp.NewError("ERR Command not allowed inside a transaction")
	errExecAborted  = resp.NewError("EXECABORT Transaction discarded because of previous errors.")
	errQueueTooLong = resp.NewError("ERR the transaction is larger than a request may be")
	errQueueBudget  = resp.NewError(connection.TooBusy)
)

func (s *session) beginMulti(_ [][]byte) resp.Reply {
	if s.multi.open {
		return errNestedMulti
	}
	s.multi.begin(s.SelectedDB())
	return resp.OK
}

func (s *session) discard(_ [][]byte) resp.Reply {
	if !s.multi.open {
		return errDiscardAlone
	}
	s.multi.end()
	return resp.OK
}

// enqueue queues the first commands of a pipeline, up to one that is executed at once, and returns their number.
func (s *session) enqueue(first *commands.Entry, calls []redcon.Command) (n int) {
	for e := first; ; {
		var memory fsm.Memory
		if s.state.hasStarted() && s.backends.WritesHere() { // otherwise the node that gets EXEC decides
			memory = s.engine.Memory()
		}
		args := s.work.memory.keep(calls[n])
		if refusal := s.multi.add(e, args, len(calls[n].Raw), &memory); refusal.IsError() {
			s.refuse(args, refusal)
		} else {
			s.out.Emit(&queuedReply)
		}
		n++
		if n == len(calls) {
			return n
		}
		e, _ = s.admit(calls[n].Args)
		if e == nil || e.NeverQueued || s.isPaused(e) {
			return n
		}
	}
}

// execQueued executes a transaction. The queued calls on the keyspace go to the engine as one request. The handlers of
// the other calls run afterwards, so that none of them has run if the engine refuses the request.
func (s *session) execQueued(_ [][]byte) resp.Reply {
	t := &s.multi
	if !t.open {
		return errExecAlone
	}
	defer t.end()
	if t.failed {
		return errExecAborted
	}
	if refusal := s.backend.AdmitTransaction(t.queue); refusal.IsError() {
		return refusal
	}
	if err := s.settleWatched(); err != nil {
		return s.failures.Reply(err)
	}
	if t.watchedAppeared() {
		s.noteRace(true)
		return resp.NilArray
	}
	t.executing = true
	s.chooseLoggedMessages()
	s.chooseTimedCalls()
	return s.transact()
}

// transact executes the queue, together with the transactions that can join it. It returns what remains to be written
// of the reply to the last EXEC.
func (s *session) transact() (reply resp.Reply) {
	t := &s.multi
	end := len(t.queue)
	joined := s.joinFollowing()
	s.work.Joined = joined != nil
	s.makeTransaction()
	err := s.exec.Transact(s.backend, &s.work.Segment, func() error {
		if s.life.killed.Load() {
			return nodeinfo.ErrClosed
		}
		s.makeTransaction()
		return nil
	})
	stale := err == nil && s.work.Request.Stale
	s.noteRace(stale)
	next := 0
	switch refusal, refused := errors.AsType[nodeinfo.Refusal](err); {
	case refused && joined != nil:
		s.resetRequest(err)
		s.work.joinRefused = true
		t.queue = slices.Delete(t.queue, end, len(t.queue))
		return s.transact()
	case refused:
		reply = resp.ExecAborted(refusal.Reply)
	case err != nil:
		reply = s.failures.Reply(err)
	case stale:
		reply = resp.NilArray
	default:
		s.keepReplies(s.work.Request)
		next = s.writeTransaction(t.queue[:end], next)
	}
	for _, length := range joined {
		s.answerJoined(reply, length)
		if reply.Kind == resp.None {
			next = s.writeTransaction(t.queue[end:end+length], next)
		}
		end += length
	}
	s.resetRequest(err)
	return reply
}

// makeTransaction checks the queued calls against the current users, and makes those on the keyspace the request of
// the segment.
func (s *session) makeTransaction() {
	s.renewIdentity()
	s.multi.recheck(&s.who, s.users, s.SelectedDB(), s.isLoading(), s.ClientInfo)
	req := s.work.Request
	*req = fsm.Request{
		Calls:   req.Calls[:0],
		Replies: req.Replies[:0],
	}
	s.work.Queue = s.multi.queue
	hasScripts := s.multi.fill(req, &s.who, &s.cache)
	if hasScripts {
		s.work.Trace(s.recorder)
	}
}

// writeTransaction writes the reply to EXEC, an array with the replies to the queued calls. It takes the replies of the
// engine from the index next on, and returns the index of the first that is left. The handlers run here. As in Redis, a
// handler that writes messages, or no reply, confuses clients that count the elements.
func (s *session) writeTransaction(queue []execute.Queued, next int) int {
	replies := s.work.Request.Replies
	skipped := s.out.BeginArray(len(queue))
	defer s.out.End()
	for i := range queue {
		q := &queue[i]
		args := q.Args // a copy, because the queue is cleared before the call is recorded
		reply := q.Denied
		switch {
		case reply.IsError():
			s.noteRun(q.Entry, &args, &reply)
		case !q.IsForEngine():
			if q.Login != nil {
				s.multi.login = loginResultOf(&replies[next])
				next++
			}
			reply = s.handleQueued(q)
			s.multi.login = notChecked
			s.noteRun(q.Entry, &args, &reply)
		default:
			if q.ActAs != "" {
				next++ // skips the reply to command.ActAsCall
			}
			reply = replies[next]
			if reply.IsError() {
				s.recorder.CountFailure(s.work.Scripts, next, reply.Text)
			} else if q.Logged {
				reply = s.broker.CountLogged(q.Message(), reply)
			}
			s.work.Calls = append(s.work.Calls, recorder.Call{
				Entry:  q.Entry,
				Args:   &args,
				DB:     s.options.db.Load(),
				Index:  int32(next),
				Failed: reply.IsError(),
			})
			next++
		}
		s.exec.AuditOutcome(args, &reply)
		if i == len(queue)-1 {
			s.confirmTransaction()
		}
		s.work.Calls[len(s.work.Calls)-1].ReplyBytes = s.out.Element(&reply, skipped)
	}
	return next
}

// handleQueued calls the handler of a queued call, if the user may still make the call.
func (s *session) handleQueued(q *execute.Queued) resp.Reply {
	s.work.handling = q.Args
	s.renewIdentity()
	refusal := s.users.Permits(&s.who, q.Entry.Spec, s.SelectedDB(), q.Args)
	if !refusal.IsError() {
		return s.callHandler(q.Entry, q.Args)
	}
	if d := s.who.Denial(); d.Reason != acl.NotDenied {
		refusal = command.RulesChanged(d)
		s.logDenial(q.Args)
	}
	return refusal
}
