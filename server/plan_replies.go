package server

import (
	"slices"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/transaction"
)

// plan describes the commands of a segment that are not plain keyspace calls, and tracks which have been answered. See
// planner.
type plan struct {
	steps        []plannedStep
	transactions []plannedTransaction
	handled      []handledCall
	queue        []execute.Queued // scratch space of the planner

	nextStep, nextTransaction, nextHandled int
	answeredCalls                          int
	answeredCommands                       int
	ran                                    []recorder.Call // for the statistics, in the client's order
	delivered                              bool            // the other nodes have been asked for receipts
	deliveryErr                            error
}

// plannedStep is a command that the session answers itself.
type plannedStep struct {
	entry  *commands.Entry
	args   *[][]byte
	before int // the index of the next call
}

// plannedTransaction locates the commands between MULTI and EXEC.
type plannedTransaction struct {
	firstStep  int // the index of the step after MULTI; the transaction's last step is EXEC
	first, end int // the range of its calls
	length     int // the number of its commands
	queued     int // how many of them still have to be answered with QUEUED
}

// handledCall is a message or TIME among the calls.
type handledCall struct {
	index       int
	receivers   int  // of a message, when it was planned
	amongWrites bool // its own transaction writes
}

func (p *plan) isMixed() bool { return len(p.steps)+len(p.handled) > 0 }

func (p *plan) reset() {
	if cap(p.steps)+cap(p.ran) > keptWords || cap(p.queue) > transaction.KeptQueue {
		*p = plan{}
		return
	}
	clear(p.steps)
	clear(p.queue[:cap(p.queue)])
	clear(p.ran)
	*p = plan{
		steps:        p.steps[:0],
		transactions: p.transactions[:0],
		handled:      p.handled[:0],
		queue:        p.queue[:0],
		ran:          p.ran[:0],
	}
}

// dropPlan forgets a request that will not be executed.
func (p *pipeline) dropPlan() {
	p.ResetRequest(nil)
	p.Restart(p.Begun)
	p.plan.reset()
}

// endPlan replaces the segment's calls with all commands that have run, and returns how many commands were answered.
func (s *session) endPlan() int {
	p := &s.work.plan
	defer p.reset()
	if p.answeredCommands > 0 {
		s.Cache.EndCaching()
	}
	if len(s.work.Messages) > 0 && s.exec.Routed {
		s.awaitOwnMessages()
	}
	s.work.Calls, p.ran = p.ran, s.work.Calls
	return p.answeredCommands
}

// answerPlanned implements execute.Segment.Interleave. It runs the steps before call i, emits the call's reply, and
// completes a transaction that ends with it.
func (s *session) answerPlanned(i int, reply *resp.Reply) {
	p := &s.work.plan
	for i == p.answeredCalls && s.runStepBefore(i, reply) {
	}
	if i < p.answeredCalls { // its transaction has failed
		return
	}
	call := &s.work.Calls[i]
	if call.Entry.Handled {
		s.completeHandled(call, reply)
	}
	s.emitPlanned(*call, reply)
	p.answeredCalls++
	for s.Out.InArray() && p.transactions[p.nextTransaction-1].end == i+1 {
		s.runStepBefore(i+1, nil)
	}
}

// runStepBefore runs the next step or begins the next transaction, unless call i comes first. reply answers that call.
func (s *session) runStepBefore(i int, reply *resp.Reply) bool {
	p := &s.work.plan
	if next := p.transactions[p.nextTransaction:]; len(next) > 0 && next[0].firstStep == p.nextStep &&
		next[0].first == i && !s.Out.InArray() {
		p.nextTransaction++
		s.beginExec(&next[0], reply)
		return true
	}
	if p.nextStep == len(p.steps) || p.steps[p.nextStep].before > i {
		return false
	}
	step := &p.steps[p.nextStep]
	p.nextStep++
	switch name := step.entry.Spec.Name; {
	case name == "EXEC":
		s.Out.EndArray()
		s.endExec(step, &resp.Reply{})
	case name == "MULTI" && s.proxy != nil: // a control verb, which the statistics omit
		s.Out.Emit(&resp.OK)
		p.answeredCommands++
	case name == "MULTI":
		s.emitStep(step, new(resp.OK))
	default:
		s.emitStep(step, new(s.callHandler(step.entry, *step.args)))
	}
	return true
}

// beginExec answers a transaction's commands with QUEUED, and begins the reply to EXEC. reply answers the next call.
func (s *session) beginExec(t *plannedTransaction, reply *resp.Reply) {
	p := &s.work.plan
	for range t.queued {
		s.Out.Emit(&queuedReply)
	}
	p.answeredCommands += t.queued
	if t.first == t.end || !reply.ForExec {
		s.work.InExec = true
		s.Out.BeginArray(t.length)
		return
	}
	isExec := func(step plannedStep) bool { return step.entry.Spec.Name == "EXEC" }
	p.nextStep += slices.IndexFunc(p.steps[p.nextStep:], isExec) + 1
	p.answeredCalls = t.end
	s.endExec(&p.steps[p.nextStep-1], reply)
}

func (s *session) endExec(exec *plannedStep, reply *resp.Reply) {
	s.work.InExec = false
	s.emitStep(exec, reply)
	if s.Multi.Open {
		s.Multi.End()
	}
}

func (s *session) emitStep(step *plannedStep, reply *resp.Reply) {
	db := int32(s.SelectedDB())
	s.emitPlanned(recorder.Call{Entry: step.entry, Args: step.args, DB: db, Index: recorder.NoIndex}, reply)
}

func (s *session) emitPlanned(call recorder.Call, reply *resp.Reply) {
	p := &s.work.plan
	if !s.Out.InArray() {
		p.answeredCommands++
	}
	p.ran = append(p.ran, call)
	s.exec.Emit(&s.work.Segment, &p.ran[len(p.ran)-1], reply)
}

// completeHandled turns the engine's reply to a message or TIME into that of the handler.
func (s *session) completeHandled(call *recorder.Call, reply *resp.Reply) {
	p := &s.work.plan
	if !call.Entry.Publishes {
		if reply.IsError() { // TIME does not fail with its neighbours
			call.Refused = false
			*reply = s.callHandler(call.Entry, *call.Args)
		}
		return
	}
	for p.handled[p.nextHandled].index < int(call.Index) {
		p.nextHandled++
	}
	planned := &p.handled[p.nextHandled]
	// A message that would otherwise be broadcast is only acknowledged once no other broadcast can overtake it.
	if reply.Kind == resp.OK.Kind && !planned.amongWrites {
		if !p.delivered {
			p.delivered = true
			p.deliveryErr = s.broker.AwaitLogged()
		}
		if p.deliveryErr != nil {
			*reply = nodeinfo.ErrorReply(nodeinfo.ErrUncertain)
		}
	}
	message := execute.MessageOf(call.Entry.Spec, *call.Args)
	*reply = s.broker.CountLogged(message, planned.receivers, *reply)
}
