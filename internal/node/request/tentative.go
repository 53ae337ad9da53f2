package request

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/lane"
)

// Workers poll queues with pops and scripts that usually change nothing, so such a request is first tried as a
// linearizable read: see fsm.Tentative. If it completes without a change, the log would have produced the same replies
// at that point. Otherwise it has had no effect, and the whole request is logged.

// tryAsRead is like Do, for a request that might change nothing. If done is false, the request must be logged.
func (e *Executor) tryAsRead(req *fsm.Request, h lane.Hint) (done bool, err error) {
	if err := e.awaitReady(req); err != nil {
		return true, err
	}
	req.Tentative = e.mayTry(req)
	if req.Tentative == fsm.TryNothing {
		return false, nil
	}
	req.Stale = false
	req.Outdated = false
	err = e.read(req)
	req.Tentative = fsm.TryNothing
	switch {
	case err != nil:
		req.Discard()
		return true, err
	case req.NeedsLog:
		return false, nil
	case e.newScripts(req.Calls) != nil &&
		(command.HasTransaction(req) || slices.ContainsFunc(req.Calls, command.FindsScripts)):
		req.Discard() // a read cannot store a script for the later calls
		req.Denied = nil
		req.KeyMisses = nil
		return false, nil
	}
	e.lane.NoteChanges(h, req)
	e.publishKeyMisses(req)
	e.storeScripts(req.Calls)
	return true, nil
}

// tryAsReadNow is tryAsRead without blocking: see TryRead.
func (e *Executor) tryAsReadNow(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	h := e.lane.HintOf(req)
	if !e.lane.WorthTrying(h, req) {
		return nodeinfo.MustLog
	}
	req.NoWrites = e.readOnly()
	if req.Atomic || e.versions.MustAwait(req) || e.mayTry(req) != fsm.TryWrites {
		return nodeinfo.MustWait
	}
	req.Tentative = fsm.TryWrites
	progress := e.readNow(req, passed, ready)
	req.Tentative = fsm.TryNothing
	if progress == nodeinfo.Done {
		e.lane.NoteChanges(h, req)
	}
	return progress
}

// mayTry returns which of a request's writes may be tried as reads. When writes are being rejected, no-op writes must
// be rejected too, but a script that calls no write command is still answered.
func (e *Executor) mayTry(req *fsm.Request) fsm.Tentative {
	switch {
	case req.Refuses != nil && command.HasTransaction(req):
		return fsm.TryNothing
	case !req.NoWrites && e.admission.admitsNow(req.Calls):
		return fsm.TryWrites
	case command.HasTransaction(req) || slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return c.Takes }):
		return fsm.TryNothing
	}
	return fsm.TryScripts
}
