package request

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/node/lane"
)

// The reads in a pipeline that also writes normally run in the log, so that the pipeline only needs one sync. An
// expensive read would block all other clients there, so it gets a separate attempt, after the preceding writes are
// applied and before the following ones are proposed. The same applies to an expensive script that changes nothing.

// firstCostly returns the index of the first unit that should run outside the log, or -1.
func (e *Executor) firstCostly(req *fsm.Request, calls []fsm.Call, mayBlock bool) int {
	if isIndivisible(req) || req.SkipHeld || !needsDryRun(req, calls) {
		return -1
	}
	costly := e.state.FirstCostly(req, calls, mayBlock)
	if costly < 0 {
		return -1
	}
	return command.UnitStart(calls, costly)
}

// needsDryRun reports whether calls include a slow one that would only be logged because another call writes.
func needsDryRun(req *fsm.Request, calls []fsm.Call) bool {
	writes := false
	slowRead := false
	script := -1
	for i := range calls {
		c := &calls[i]
		writes = writes || !c.Read
		if c.Slow && c.Read {
			slowRead = true
		} else if c.Slow {
			script = i
		}
	}
	if slowRead || script < 0 {
		return slowRead && writes
	}
	return command.HasOtherWrite(req, &calls[script]) // otherwise tryAsRead has dealt with the script
}

// untilWrite returns the leading units that only read, or only the first call if that is a script that may write.
func untilWrite(calls []fsm.Call) []fsm.Call {
	end := slices.IndexFunc(calls, func(c fsm.Call) bool { return !c.Read })
	return calls[:max(command.UnitStart(calls, max(end, 0)), 1)]
}

// readUnlessChanging attempts a costly transaction. It is only logged if it changes something.
func (e *Executor) readUnlessChanging(req *fsm.Request) outcome {
	if changed := req.NeedsLog; hasWrite(req) && req.MayChangeNothing() {
		if done, err := e.tryAsRead(req, lane.Hint{}); done {
			req.NeedsLog = changed
			return outcomeOf(req, err)
		}
	}
	return e.logOrRead(req)
}

// readSeparately runs the costly calls of a writing pipeline outside the log. If a script turns out to write, all calls
// to it in the pipeline are logged instead, so that they share a sync.
func (e *Executor) readSeparately(pipeline []fsm.Call, req *fsm.Request) outcome {
	changed, mayWrite := req.NeedsLog, hasWrite(req)
	if mayWrite {
		req.Tentative = e.mayTry(req)
	}
	err := e.read(req)
	req.Tentative = fsm.TryNothing
	if err == nil && mayWrite && req.NeedsLog {
		for i := range pipeline {
			c := &pipeline[i]
			c.Slow = c.Slow && (c.Read || !command.SameScript(c, &req.Calls[0]))
		}
		return outcome{kind: postponed}
	}
	req.NeedsLog = changed
	if err == nil {
		e.storeScripts(req.Calls)
	}
	return outcomeOf(req, err)
}
