package server

import (
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/unit"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/remote/proxied"
	"redoubt/server/internal/syntax"
	"redoubt/server/internal/transaction"
)

// These limits keep requests, and therefore log entries, small. A single call may exceed them.
const (
	requestCallsMax = 4096
	requestBytesMax = 1 << 20
	requestScansMax = 16 // they share a snapshot, and each may take long
)

// planner turns the longest possible prefix of a pipeline into one request.
//
// A connection has one request in flight, because a postponed request would otherwise be overtaken by the next. Every
// command that ends a request, a barrier, therefore costs a commit round. Applications multiplex transactions, messages
// and health checks over one connection, so these must not be barriers.
//
// Invariants:
//
//   - A request is a sequence of units, and the engine executes a prefix of them: see package unit.
//   - Planning leaves the session unchanged. Commands such as MULTI and SELECT become steps, which take effect only
//     when the next call is answered. Whatever is left unanswered can thus be planned again.
//   - One version of the users permits all commands of a request, so the planner never renews the identity.
//
// Steps:
//
//  1. The planner adds units until it meets a barrier. A transaction that contains a barrier is one itself, and takes
//     the path in multi.go. So does a transaction that watches keys, or would be the only unit.
//  2. It ends the request early where a blocked client must be served: see blocking.Pipeline.
//  3. The backend executes the calls, and session.answerPlanned interleaves their replies with those of the steps.
//
// docs/reference/performance.md lists the barriers, and TestPipelinesShareCommits checks that there are no others.
type planner struct {
	*session
	calls []redcon.Command // those that have not been planned
	first *commands.Entry  // of the first keyspace call

	db           int
	count, bytes int  // of the planned commands
	writes       bool // a planned call writes
	logsMessages bool // mayLogMessages has agreed
}

// planRequest plans a request that begins with a keyspace call. Unless mixed is set, it contains only such calls.
func (s *session) planRequest(first *commands.Entry, calls []redcon.Command, mixed bool) {
	p := planner{session: s, calls: calls, first: first, db: s.SelectedDB()}
	s.backend.Begin(first, p.db, calls[0].Args)
	s.exec.Add(&s.work.Segment, first, p.db, &calls[0].Args)
	if len(calls) > 1 && !s.runsAlone(first, calls[0].Args) {
		p.writes = !s.work.Request.Calls[0].Read
		p.advance(1)
		mixed = mixed && !first.Slow && s.mayMix()
		p.addUnits(mixed)
		p.finish(mixed)
	}
}

// planTransaction plans a request that begins with the open transaction. It returns false, and plans nothing, unless
// another unit can share that request.
func (s *session) planTransaction(calls []redcon.Command) bool {
	t := &s.Multi
	if t.Failed || s.work.alone || len(t.Queue) >= requestCallsMax || !s.mayMix() {
		return false
	}
	p := planner{session: s, calls: calls, db: s.SelectedDB(), bytes: int(t.Bytes)}
	if p.addTransaction(t.Queue) {
		own := len(s.work.Calls)
		p.addUnits(true)
		if len(s.work.Calls) > own {
			p.finish(true)
			return true
		}
	}
	s.work.dropPlan()
	return false
}

// mayMix reports whether a request may contain more than single keyspace calls.
func (s *session) mayMix() bool {
	return !s.early && s.engine.Version() >= gate.Bounds
}

func (s *session) runsAlone(e *commands.Entry, args [][]byte) bool {
	return e.Slow && !e.IsScan() && !e.SetsOtherUser(args, s.Who.Name())
}

// addUnits adds units up to the next barrier.
func (p *planner) addUnits(mixed bool) {
	for len(p.calls) > 0 && p.count < requestCallsMax && p.bytes+len(p.calls[0].Raw) <= requestBytesMax {
		e, args := p.lookAhead(&p.calls[0])
		if e == nil || !e.Handled && !p.addCall(e, args) || e.Handled && !(mixed && p.addHandled(e, args)) {
			return
		}
	}
}

// finish ends the request where a blocked client must be served, and prepares it for execution.
func (p *planner) finish(mixed bool) {
	seg := &p.work.Segment
	if !mixed || p.Backends.IsDirect() { // otherwise the router builds the request: see session.Pace
		seg.Truncate(p.pauses.Split(p.queues, blocking.Planned{
			Request:  seg.Request,
			MayYield: mixed && p.engine.Version() >= gate.AwaitedKeys,
			Followed: len(p.calls) > 0,
		}, func(call int) *command.Spec { return seg.Calls[call].Entry.Spec }))
	}
	if plan := &p.work.plan; plan.isMixed() {
		plan.ran = slices.Grow(plan.ran, len(seg.Calls)+len(plan.steps))
		seg.Interleave = p.session.answerPlanned
	}
}

// Pace implements execute.Pacer.
func (s *session) Pace(req *fsm.Request) {
	s.pauses.Pause(s.Life.Ctx, s.queues)
	n := s.pauses.Split(s.queues, blocking.Planned{
		Request:  req,
		MayYield: s.engine.Version() >= gate.AwaitedKeys,
		Followed: true,
	}, func(call int) *command.Spec { return s.table.Find(req.Calls[call].Args) })
	req.Calls = req.Calls[:n]
}

// NoteYield implements execute.Pacer.
func (s *session) NoteYield() { s.pauses.NoteYield() }

// lookAhead returns a command's entry and arguments, or nil if it would be rejected or paused.
func (p *planner) lookAhead(c *redcon.Command) (*commands.Entry, *[][]byte) {
	if p.proxy != nil {
		if args := proxied.TransactionCommand(c.Args); args != nil {
			return p.entries.Find(args), new(args)
		}
	}
	e, _ := p.check(p.db, c.Args)
	if e == nil || p.isPaused(e) {
		return nil, nil
	}
	return e, &c.Args
}

// advance marks the next n commands as planned.
func (p *planner) advance(n int) {
	for i := range n {
		p.bytes += len(p.calls[i].Raw)
	}
	p.count += n
	p.calls = p.calls[n:]
}

// addCall adds a keyspace call. Like the other add methods, it returns false at a barrier.
func (p *planner) addCall(e *commands.Entry, args *[][]byte) bool {
	// A slow command shares a request only with itself.
	mayFollow := !p.first.Slow && !e.Slow || e == p.first && (!e.IsScan() || p.count < requestScansMax)
	if !mayFollow || p.runsAlone(e, *args) || e.MayWait(*args) || !p.backend.Joins(e, p.db, *args) {
		return false
	}
	p.exec.Add(&p.work.Segment, e, p.db, args)
	p.writes = p.writes || e.Write && e.Spec.MayWrite(*args)
	p.advance(1)
	return true
}

// addHandled adds a command that has a handler.
func (p *planner) addHandled(e *commands.Entry, args *[][]byte) bool {
	seg := &p.work.Segment
	switch name := e.Spec.Name; {
	case e.Slow:
		return false
	case name == "MULTI":
		p.addStep(e, args)
		p.advance(1)
		return p.addTransaction(nil)
	case name == "SELECT":
		db, reply := hello.ParseSelect((*args)[1], p.Backends.HasOneDatabase())
		if reply.IsError() {
			return false
		}
		p.addStep(e, args)
		p.db = db
	case name == "CLIENT CACHING":
		if !p.Cache.OptsIn() || !syntax.Is((*args)[2], "YES") {
			return false
		}
		seg.Cached = append(seg.Cached, len(seg.Calls))
		p.addStep(e, args)
	case isEcho(e, *args):
		p.addStep(e, args)
	case !p.runsInEngine(e) || e.Publishes && !p.mayLogMessages() || !p.backend.Joins(e, p.db, *args):
		return false
	default:
		if e.Publishes {
			seg.Messages = append(seg.Messages, len(seg.Calls))
		}
		p.addToEngine(e, args, false)
	}
	p.advance(1)
	return true
}

// isEcho reports whether a call only replies, so that it does not matter when it runs.
func isEcho(e *commands.Entry, args [][]byte) bool {
	return e.Spec.Name == "PING" || e.Spec.Name == "ECHO" && string(args[1]) != command.ExpectSelect
}

// runsInEngine reports whether the engine can take the place of a command's handler.
func (p *planner) runsInEngine(e *commands.Entry) bool {
	since, ok := engineVersion(e)
	return ok && p.engine.Version() >= since
}

// mayLogMessages reports whether messages that have no writes in their own unit may go through the log. That only pays
// off in a request that is logged anyway. Until publishers wait for learners, a logged message could overtake an
// earlier broadcast there.
func (p *planner) mayLogMessages() bool {
	if !p.logsMessages && p.writes && !p.work.LeftMessage {
		version := p.engine.Version()
		p.logsMessages = version >= gate.OrderedMessages ||
			version >= gate.Units && !slices.ContainsFunc(p.engine.Members(), isLearner)
	}
	return p.logsMessages
}

func isLearner(m nodeinfo.Member) bool { return !m.Voter }

func (p *planner) addStep(e *commands.Entry, args *[][]byte) {
	p.work.plan.steps = append(p.work.plan.steps, plannedStep{entry: e, args: args, before: len(p.work.Calls)})
}

// addToEngine adds a message or TIME as a call.
func (p *planner) addToEngine(e *commands.Entry, args *[][]byte, amongWrites bool) {
	call := handledCall{index: len(p.work.Calls), amongWrites: amongWrites}
	if e.Publishes {
		call.receivers = p.broker.Receivers(execute.MessageOf(e.Spec, *args))
	}
	p.work.plan.handled = append(p.work.plan.handled, call)
	p.exec.AddHandled(&p.work.Segment, e, p.db, args, amongWrites)
}

// addTransaction adds a transaction whose MULTI has been answered or planned. queued holds the commands that the
// session has already accepted.
func (p *planner) addTransaction(queued []execute.Queued) bool {
	n, exec, execArgs := p.scanTransaction(queued)
	plan, seg := &p.work.plan, &p.work.Segment
	writes := slices.ContainsFunc(plan.queue, func(q execute.Queued) bool { return q.Entry.Spec.MayWrite(q.Args) })
	onlyPublishes := execute.OnlyPublishes(plan.queue)
	if exec == nil || onlyPublishes && !p.mayLogMessages() || !p.placeTransaction(plan.queue) {
		return false
	}
	first := len(seg.Calls)
	if onlyPublishes {
		seg.Messages = append(seg.Messages, first)
	}
	plan.transactions = append(plan.transactions, plannedTransaction{
		firstStep: len(plan.steps),
		first:     first,
		queued:    n,
		length:    len(plan.queue),
	})
	for i, q := range plan.queue {
		var args *[][]byte
		if i < len(queued) {
			args = new(q.Args) // the queue is cleared before the call is recorded
		} else {
			args = &p.calls[i-len(queued)].Args
		}
		switch {
		case !q.Entry.Handled:
			p.exec.Add(seg, q.Entry, p.db, args)
		case q.IsForEngine():
			p.addToEngine(q.Entry, args, writes)
		default:
			p.addStep(q.Entry, args)
		}
	}
	plan.transactions[len(plan.transactions)-1].end = len(seg.Calls)
	for i := range seg.Request.Calls[first:] {
		seg.Request.Calls[first+i].Unit = unit.At(i)
	}
	p.addStep(exec, execArgs)
	p.writes = p.writes || writes
	p.advance(n + 1)
	return true
}

// scanTransaction fills plan.queue with a transaction's commands, and returns how many of them precede EXEC in p.calls.
// exec is nil if the transaction is incomplete, too large, or contains a barrier.
func (p *planner) scanTransaction(queued []execute.Queued) (n int, exec *commands.Entry, args *[][]byte) {
	plan := &p.work.plan
	plan.queue = plan.queue[:0]
	memory, bytes := p.memoryForQueue(), p.bytes
	for ; n < len(p.calls) && p.count+n < requestCallsMax; n++ {
		e, args := p.lookAhead(&p.calls[n])
		bytes += len(p.calls[n].Raw)
		switch {
		case e == nil, bytes > requestBytesMax:
			return 0, nil, nil
		case e.Spec.Name == "EXEC" && (p.first != nil || n+1 < len(p.calls)) && p.prependQueued(queued):
			return n, e, args
		case !p.enqueuePlanned(e, *args) || transaction.LacksRoom(e.Spec, p.db, *args, &memory):
			return 0, nil, nil
		}
	}
	return 0, nil, nil
}

// prependQueued checks the commands that the session has queued against the current users, and puts them first.
func (p *planner) prependQueued(queued []execute.Queued) bool {
	plan := &p.work.plan
	later := len(plan.queue)
	for i := range queued {
		if e, _ := p.check(p.db, queued[i].Args); e == nil || p.isPaused(e) || !p.enqueuePlanned(e, queued[i].Args) {
			return false
		}
	}
	if len(queued) > 0 {
		plan.queue = slices.Concat(plan.queue[later:], plan.queue[:later])
	}
	return true
}

// enqueuePlanned appends a command to plan.queue, unless it is a barrier inside a transaction. SELECT is one, because
// the database of the later units would depend on the transaction's outcome.
func (p *planner) enqueuePlanned(e *commands.Entry, args [][]byte) bool {
	q := execute.Queued{Entry: e, Args: args, DB: p.db}
	if e.Handled && p.runsInEngine(e) {
		q.Logged = e.Publishes
		q.Timed = !e.Publishes
	}
	p.work.plan.queue = append(p.work.plan.queue, q)
	return !e.Slow && e.Spec.Flags&command.NoMulti == 0 && !e.IsAudited(args) && (q.IsForEngine() || isEcho(e, args))
}

// placeTransaction reports whether the backend accepts a scanned transaction as the next unit.
func (p *planner) placeTransaction(queue []execute.Queued) bool {
	lead := p.Backends.Lead(queue)
	switch {
	case p.Multi.Watched != nil || p.Backends.Watches() || !p.backend.SharesRequest(queue):
		return false
	case p.first != nil:
		return lead == nil || p.backend.Joins(lead.Entry, p.db, lead.Args)
	case lead != nil:
		p.first = lead.Entry
		p.backend.Begin(lead.Entry, p.db, lead.Args)
	}
	return lead != nil
}
