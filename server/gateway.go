package server

import (
	"context"
	"sync/atomic"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/roles"
	"redoubt/server/internal/execute"
)

// gateway performs the admission checks shared by sessions and Callers.
type gateway struct {
	table     *command.Table
	entries   *commands.Table
	state     *nodeState
	users     *access.Users
	failures  execute.Failures
	busyAfter atomic.Int64 // busy-reply-threshold in milliseconds

	mayRestrict func() error
}

// admit resolves and authorizes a call. It returns the table entry, which is nil for an unknown command, and an error
// reply if the call is rejected. last is the entry of the client's previous call, and usually saves the lookup.
func (g *gateway) admit(
	who *access.Identity, last *commands.Entry, db int, args [][]byte,
) (*commands.Entry, resp.Reply) {
	who.BeginCall()
	e := last
	if !last.Fits(args) {
		if args[0] == nil { // the connection has refused the call, and args[1] is the reason
			return nil, resp.NewError(string(args[1]))
		}
		spec, refusal := g.table.Admit(args, g.state)
		if spec == nil && roles.IsForcedCutOver(args) {
			spec, refusal = g.table.Admit(args[:3], g.state)
		}
		if spec == nil {
			return nil, refusal
		}
		e = g.entries.Of(spec)
	}
	if who.Limited() {
		if refusal := g.users.Permits(who, e.Spec, db, args); refusal.IsError() {
			return e, refusal
		}
	}
	if !e.Handled && g.users.IsPremature(who, e.Spec) {
		return e, nodeinfo.ErrorReply(nodeinfo.ErrNoLeader)
	}
	// The reply is BUSY while a logged script has been running for longer than busy-reply-threshold.
	busy := g.table.Scripts().Busy(g.busyAfter.Load())
	if busy.IsError() && e.Spec.Flags&command.AllowBusy == 0 && !isDiagnostic(e, args) {
		return e, busy
	}
	if e.ChangesUsers && restrictsDefault(e, args) {
		if err := g.mayRestrict(); err != nil {
			return e, resp.NewError("ERR " + err.Error())
		}
	}
	return e, resp.Reply{}
}

// isDiagnostic reports whether a call inspects the node, or is part of the login that admin tools perform first.
func isDiagnostic(e *commands.Entry, args [][]byte) bool {
	return e.Diagnoses && !e.IsAudited(args) ||
		e.Spec.Name == "RAFT CHALLENGE" || e.Spec.Name == "RAFT JOIN" && command.LogsIn(args[2:])
}

// awaitVersionAfter waits for the cluster version to rise if a call was rejected because of it, and reports
// whether the call has to be checked again. If the wait fails, its error replaces the refusal.
func (g *gateway) awaitVersionAfter(ctx context.Context, refusal *resp.Reply) (again bool) {
	if refusal.Cause != resp.CauseNotEnabled {
		return false
	}
	err := g.state.awaitVersions(ctx)
	if ctx.Err() != nil {
		err = nodeinfo.ErrNoLeader
	}
	if err != nil {
		*refusal = g.failures.Reply(err)
	}
	return err == nil
}
