package server

import (
	"time"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/contention"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/transaction"
)

var (
	queuedReply = resp.NewSimple("QUEUED")

	errWatchInMulti = resp.NewError("ERR WATCH inside MULTI is not allowed")
	errExecAlone    = resp.NewError("ERR EXEC without MULTI")
	errDiscardAlone = resp.NewError("ERR DISCARD without MULTI")
	errExecAborted  = resp.NewError("EXECABORT Transaction discarded because of previous errors.")
)

func cmdMulti(s *session, _ [][]byte) resp.Reply { return s.Multi.Begin(s.SelectedDB()) }

func cmdDiscard(s *session, _ [][]byte) resp.Reply {
	if !s.Multi.Open {
		return errDiscardAlone
	}
	s.Multi.End()
	return resp.OK
}

func cmdUnwatch(s *session, _ [][]byte) resp.Reply {
	s.Multi.Unwatch()
	return resp.OK
}

// enqueue queues calls until it meets one that cannot be queued, such as EXEC, and returns how many it consumed.
func (s *session) enqueue(first *commands.Entry, calls []redcon.Command) (n int) {
	for e := first; ; {
		memory := s.memoryForQueue()
		args := s.work.memory.keep(calls[n])
		s.exec.Pops.Copy(calls[n].Args, args)
		if refusal := s.Multi.Add(e, args, len(calls[n].Raw), &memory); refusal.IsError() {
			s.refuse(args, refusal)
		} else {
			s.Out.Emit(&queuedReply)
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

// memoryForQueue returns the memory usage against which a call is checked when it is queued.
func (s *session) memoryForQueue() fsm.Memory {
	if s.node.hasStarted() && s.Backends.WritesHere() {
		return s.engine.Memory()
	}
	return fsm.Memory{} // the node that gets EXEC decides
}

// execQueued executes a transaction. The queued keyspace calls go to the engine as one request. Handlers run
// afterwards, so that they have no effect if the engine rejects the request.
func (s *session) execQueued(_ [][]byte) resp.Reply {
	t := &s.Multi
	if !t.Open {
		return errExecAlone
	}
	defer t.End()
	s.work.alone = false
	if t.Failed {
		return errExecAborted
	}
	if refusal := s.backend.AdmitTransaction(t.Queue); refusal.IsError() {
		return refusal
	}
	if err := s.settleWatched(); err != nil {
		return s.failures.Reply(err)
	}
	t.Executing = true
	s.chooseEngineCalls()
	return s.transact()
}

// transact executes the queue as a request of its own. It returns EXEC's reply, or a reply of kind None if that has
// already been written.
func (s *session) transact() resp.Reply {
	s.makeTransaction()
	err := s.exec.Transact(s.backend, &s.work.Segment, func() error {
		if s.IsKilled() {
			return nodeinfo.ErrClosed
		}
		s.makeTransaction()
		return nil
	})
	defer s.resetRequest(err)
	stale := err == nil && s.work.Request.Stale
	s.noteRace(stale)
	switch {
	case err != nil:
		return s.failures.ExecReply(err)
	case stale:
		return resp.NilArray
	}
	for i := range s.Multi.Queue {
		q := &s.Multi.Queue[i]
		s.pauses.NoteCall(s.queues, q.Entry.Spec, q.DB, q.Args)
	}
	s.KeepReplies(s.work.Request)
	s.writeTransaction(s.Multi.Queue)
	return resp.Reply{}
}

// makeTransaction reauthorizes the queued calls, and builds the segment's request from the keyspace calls.
func (s *session) makeTransaction() {
	s.RenewIdentity()
	s.Multi.Recheck(&s.Who, s.users, s.SelectedDB(), s.isLoading(), s.ClientInfo)
	req := s.work.Request
	*req = fsm.Request{
		Calls:   req.Calls[:0],
		Replies: req.Replies[:0],
	}
	s.work.Queue = s.Multi.Queue
	s.work.InExec = true
	hasScripts := s.Multi.Fill(req, &s.Who, &s.Cache)
	if hasScripts {
		s.work.Trace(s.recorder)
	}
}

// writeTransaction writes the EXEC reply array, running queued handlers as it goes. As in Redis, a handler that writes
// several replies or none breaks the element count.
func (s *session) writeTransaction(queue []execute.Queued) {
	replies, next := s.work.Request.Replies, 0
	s.Out.BeginArray(len(queue))
	defer s.Out.EndArray()
	for i := range queue {
		q := &queue[i]
		args := q.Args // a copy, because the queue is cleared before the call is recorded
		call := recorder.Call{Entry: q.Entry, Args: &args, Index: recorder.NoIndex}
		reply := q.Denied
		switch {
		case reply.IsError():
		case !q.IsForEngine():
			if q.Login != nil {
				s.Multi.Login = transaction.LoginResultOf(&replies[next])
				next++
			}
			reply = s.handleQueued(q)
			s.Multi.Login = transaction.NotChecked
		default:
			if q.ActAs != "" {
				next++ // skips the reply to command.ActAsCall
			}
			reply = replies[next]
			if q.Logged && !reply.IsError() {
				reply = s.broker.CountLogged(execute.MessageOf(q.Entry.Spec, q.Args), q.Receivers, reply)
			}
			call.Index = int32(next)
			next++
		}
		if i == len(queue)-1 {
			s.exec.AuditOutcome(args, &reply) // now, because the node may crash during the wait
			s.confirmTransaction()
		}
		s.exec.AddAnswered(&s.work.Segment, call, reply)
	}
}

// handleQueued calls the handler of a queued call, if the user may still make the call.
func (s *session) handleQueued(q *execute.Queued) resp.Reply {
	s.work.handling = q.Args
	s.RenewIdentity()
	refusal := s.users.Permits(&s.Who, q.Entry.Spec, s.SelectedDB(), q.Args)
	if !refusal.IsError() {
		return s.callHandler(q.Entry, q.Args)
	}
	if d := s.Who.Denial(); d.Reason != acl.NotDenied {
		refusal = command.RulesChanged(d)
		s.LogDenial(q.Args)
	}
	return refusal
}

// settleWatched waits for effects of acknowledged writes that EXEC's version check would otherwise miss: a blocked
// BLMOVE that a push has made ready and, until the log checks for it, a key created and deleted in entries that this
// node has not applied yet.
func (s *session) settleWatched() error {
	t := &s.Multi
	s.queues.YieldToMoves(s.Life.Ctx, s.AuthorID(), t.Watched, s.Out.Flush)
	if len(t.Absent) == 0 || s.ReadsLocally() || s.engine.Version() >= gate.WatchedAbsence {
		return nil
	}
	return s.requests.Barrier(false)
}

func (s *session) watchKeys(args [][]byte) resp.Reply {
	if s.Multi.Open {
		return errWatchInMulti
	}
	db := s.SelectedDB()
	begun := time.Now()
	s.Multi.AwaitTurn(s.Life.Ctx, s.AuthorID(), db, args[1:], s.Out.Flush)
	s.exec.Waits.AddSince(phase.LockedKey, begun)
	return s.Multi.Watch(db, args[1:], func(req *fsm.Request) resp.Reply {
		req.Local = s.ReadsLocally()
		return s.replyTo(req)
	})
}

func newContention(broadcast func(message []byte), leading func() bool) *contention.Table {
	send := func(message []byte) { broadcast(append([]byte{nodeinfo.MessageAboutWatches}, message...)) }
	return contention.New(send, leading)
}

// noteRace records whether the transaction failed on its watched keys. It does nothing below gate.WatchTurns, where the
// leader may be unable to grant turns.
func (s *session) noteRace(lost bool) {
	if len(s.Multi.Watched) > 0 && s.engine.Version() >= gate.WatchTurns {
		s.Multi.EndTurn(s.SelectedDB(), lost)
	}
}
