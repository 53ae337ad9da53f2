package server

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
)

// runHandler executes a connection or node command, and writes its reply.
func (s *session) runHandler(e *commands.Entry, args *[][]byte) {
	if e.Slow {
		s.Out.Flush() // the command may take long
	}
	s.work.handling = *args
	if e.NeverQueued && len(*args) == 1 { // such as MULTI and EXEC, which have no arguments to retain
		s.work.memory.returned++
	}
	// The engine rejects requests authorized by stale users, but never sees this call, so check here.
	var reply resp.Reply
	if e.Guarded && !s.work.usersCurrent && !(e.ShowsNode && s.isLoading()) {
		timeout := time.Duration(0)
		if isDiagnostic(e, *args) || s.Options.Kind.AsksForLeader(e, *args) {
			timeout = access.LoginTimeout
		}
		reply = s.exec.CheckLatest(s.work.handling, timeout)
		s.work.usersCurrent = timeout == 0 && !s.Who.Trusted()
	}
	if !reply.IsError() {
		reply = s.callHandler(e, *args)
	}
	if s.isLoginBySecret(e, *args) {
		reply = s.LogInBySecret(*args, reply)
	}
	s.Backends.Complete(&reply)
	s.Cache.AfterHandler(e.Spec.Name)
	if reply.Kind != resp.None {
		s.confirm() // the earlier calls are answered first
	}
	s.answer(e, args, reply)
}

// callHandler audits and executes a call that has a handler.
func (s *session) callHandler(e *commands.Entry, args [][]byte) resp.Reply {
	return s.exec.Handle(e, args, func() resp.Reply { return s.routeHandler(e, args) })
}

// routeHandler runs a command's handler in the right place. For a relayed client, commands about the node run on the
// origin.
func (s *session) routeHandler(e *commands.Entry, args [][]byte) (reply resp.Reply) {
	defer func() {
		if cause := recover(); cause != nil {
			s.table.NotePanic(e.Spec.Name, cause)
			reply = errPanicked
		}
	}()
	if e.AboutNode && s.Class == clientstate.Relayed && !e.RelaysItself {
		return s.AskOrigin(args)
	}
	if e.Routed && !s.early {
		return s.backend.Handle(e, s.SelectedDB(), args, func() resp.Reply { return s.handle(e, args) })
	}
	return s.handle(e, args)
}

// refusesRequests reports whether handlers must not make requests yet.
func (s *session) refusesRequests() bool { return s.isLoading() && !s.Who.Trusted() }

// executeForHandler executes a request on behalf of the running handler.
func (s *session) executeForHandler(req *fsm.Request) error {
	if s.refusesRequests() {
		return nodeinfo.Refusal{Reply: commands.ErrLoading}
	}
	return s.exec.DoFor(s.work.handling, req)
}

// replyTo is like executeForHandler for a single-call request. It returns the call's reply or the engine's error.
func (s *session) replyTo(req *fsm.Request) resp.Reply {
	if s.refusesRequests() {
		return commands.ErrLoading
	}
	return s.exec.ReplyFor(s.work.handling, req)
}

// ChangeEverywhere applies a change to the users or settings that all shards share.
func (c handlerClient) ChangeEverywhere(change fsm.Call) resp.Reply {
	if c.refusesRequests() {
		return commands.ErrLoading
	}
	return c.backend.ChangeUsers(c.work.handling, change)
}

// StoreSettings stores cluster-wide settings, given as alternating names and values.
func (c handlerClient) StoreSettings(pairs []string) resp.Reply {
	if c.refusesRequests() {
		return commands.ErrLoading
	}
	return c.Backends.StoreSettings(c.work.handling, pairs)
}
