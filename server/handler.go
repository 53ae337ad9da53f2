package server

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
)

// runHandler executes a command of the connection or of the node, and writes its reply.
func (s *session) runHandler(e *commands.Entry, args *[][]byte) {
	if e.Slow {
		s.out.Flush() // the command may take long
	}
	s.work.handling = *args
	if e.NeverQueued && len(*args) == 1 { // such as MULTI and EXEC, which have nothing to keep
		s.work.memory.returned++
	}
	// The engine does not see such a call, so nothing else notices if it was checked against outdated users.
	var reply resp.Reply
	if e.Guarded && !s.work.usersCurrent && !(e.ShowsNode && s.isLoading()) {
		timeout := time.Duration(0)
		if isDiagnostic(e, *args) || s.options.kind.AsksForLeader(e, *args) {
			timeout = access.LoginTimeout
		}
		reply = s.exec.CheckLatest(s.work.handling, timeout)
		s.work.usersCurrent = timeout == 0 && !s.who.Trusted()
	}
	if !reply.IsError() {
		reply = s.callHandler(e, *args)
	}
	if s.isLoginBySecret(e, *args) {
		reply = s.logInBySecret(*args, reply)
	}
	s.backends.Complete(&reply)
	ran := s.noteRun(e, args, &reply)
	s.cache.AfterHandler(e.Spec.Name)
	if reply.Kind != resp.None {
		s.confirm() // the earlier calls are answered first
	}
	ran.ReplyBytes = s.out.Emit(&reply)
}

// callHandler audits and executes a call that has a handler.
func (s *session) callHandler(e *commands.Entry, args [][]byte) resp.Reply {
	return s.exec.Handle(e, args, func() resp.Reply { return s.routeHandler(e, args) })
}

// routeHandler calls the handler of a command. If the command is about a node and the client is relayed, the node
// that the client has connected to executes it instead.
func (s *session) routeHandler(e *commands.Entry, args [][]byte) (reply resp.Reply) {
	defer func() {
		if cause := recover(); cause != nil {
			s.table.NotePanic(e.Spec.Name, cause)
			reply = errPanicked
		}
	}()
	if e.AboutNode && s.class == classRelayed && !e.RelaysItself {
		return s.askOwnNode(args)
	}
	if e.Routed && !s.early {
		return s.backend.Handle(e, int(s.options.db.Load()), args, func() resp.Reply { return s.handle(e, args) })
	}
	return s.handle(e, args)
}

// refusesRequests reports whether handlers must not make requests yet.
func (s *session) refusesRequests() bool { return s.isLoading() && !s.who.Trusted() }

// executeForHandler has the engine execute a request that a handler has made for its call.
func (s *session) executeForHandler(req *fsm.Request) error {
	if s.refusesRequests() {
		return nodeinfo.Refusal{Reply: commands.ErrLoading}
	}
	return s.exec.DoFor(s.work.handling, req)
}

// replyTo is executeForHandler for a request of one call. It returns the reply to the call, or the engine's error.
func (s *session) replyTo(req *fsm.Request) resp.Reply {
	if s.refusesRequests() {
		return commands.ErrLoading
	}
	return s.exec.ReplyFor(s.work.handling, req)
}

// changeEverywhere is replyTo for a call that changes users or common settings.
func (s *session) changeEverywhere(change fsm.Call) resp.Reply {
	if s.refusesRequests() {
		return commands.ErrLoading
	}
	return s.backend.ChangeUsers(s.work.handling, change)
}

// storeSettings is replyTo for names and values of settings.
func (s *session) storeSettings(pairs []string) resp.Reply {
	if s.refusesRequests() {
		return commands.ErrLoading
	}
	return s.backends.StoreSettings(s.work.handling, pairs)
}
