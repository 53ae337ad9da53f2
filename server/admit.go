package server

import (
	"bytes"

	"go.uber.org/zap"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/scripts"
)

// admitFirst admits the call that begins a segment. A refusal may only mean that this node is not up to date, so the
// session waits for what could revoke it. If the result is nil, the call has been answered, or the session is over.
func (s *session) admitFirst(args [][]byte) *commands.Entry {
	if s.login.joinOnly && !s.who.IsAdministrator() {
		spec, _ := s.table.Resolve(args)
		if spec == nil || !command.ProvesSecret(spec, args) || s.profile.Received > joiningCalls {
			s.deny()
			return nil
		}
	}
	e, refusal := s.admit(args)
	if e == nil && !s.early && s.users.RefreshAfterDenial(&s.who) {
		e, refusal = s.admit(args)
	}
	if e == nil && (s.gateway.awaitVersionAfter(s.life.ctx, &refusal) || s.reconsider(refusal)) {
		e, refusal = s.admit(args)
		s.leaving = s.leaving || e != nil && s.life.hasGivenUp()
	}
	if e == nil {
		e, refusal = s.readmitSubscription(args, refusal)
	}
	if s.leaving { // the user was deleted, or the client has disconnected
		return nil
	}
	if e == nil {
		s.logDenial(args)
		s.refuse(args, refusal)
	}
	return e
}

func (s *session) reconsider(refusal resp.Reply) (again bool) {
	if !s.work.stateCurrent {
		again, s.work.stateCurrent = s.backend.Reconsider(refusal)
	}
	return again
}

// admit is check for a call that begins a request, or has a handler. The call before it may have changed the users
// or the settings, so the session renews its identity and chooses its backend first. It does not block.
func (s *session) admit(args [][]byte) (*commands.Entry, resp.Reply) {
	s.renewIdentity()
	s.backend = s.backends.Choose()
	return s.check(args)
}

// check returns the entry of a call. If the call is refused, it returns nil and the error.
func (s *session) check(args [][]byte) (*commands.Entry, resp.Reply) {
	last := s.profile.Last.Load()
	e, refusal := s.gateway.admit(&s.who, last, s.nextDB(), args)
	if e != nil && e != last {
		s.profile.Last.Store(e)
	}
	if s.isTooEarly(e, args, &refusal) {
		s.misplaced = true
		return nil, s.loadingError()
	}
	if refusal.IsError() {
		return nil, refusal
	}
	if refusal := s.checkConnection(e, args); refusal != nil {
		return nil, *refusal
	}
	refusal = s.backend.Admit(e, int(s.options.db.Load()), args)
	if s.state.removed.Load() {
		refusal = s.admitRemoved(e, refusal)
	}
	if refusal.IsError() {
		return nil, refusal
	}
	if s.state.refusesWrite(e.Spec, args) {
		return nil, command.ErrFollowing
	}
	return e, resp.Reply{}
}

// SelectedDB is part of execute.Frontend.
func (s *session) SelectedDB() int { return int(s.options.db.Load()) }

// nextDB returns the database in which the next call will be executed.
func (s *session) nextDB() int {
	if s.multi.open {
		return s.multi.db
	}
	return s.SelectedDB()
}

// isTooEarly reports whether the node knows too little of its cluster for the verdict of the gateway to count.
func (s *session) isTooEarly(e *commands.Entry, args [][]byte, refusal *resp.Reply) bool {
	if s.early && e != nil && !s.worksLoading(e, args) {
		s.who.ForgetDenial() // whatever the initial users allow, the cluster may have others
		return true
	}
	if e != nil && s.who.IsProvisional() && s.who.MustLogIn() && refusal.IsError() {
		return true // the cluster may have the user of the certificate
	}
	return (refusal.Cause == resp.CauseNotEnabled || s.who.Premature()) && s.isLoading()
}

// checkConnection returns the error for a call that this connection cannot make in its present state, or nil.
func (s *session) checkConnection(e *commands.Entry, args [][]byte) *resp.Reply {
	// A Sentinel and a database know different commands.
	mayConcernSentinel := s.options.kind != faces.Data || e.Audience == commands.ForSentinel
	if mayConcernSentinel && !s.options.kind.Observe(e, &s.subs.Subscriber) {
		unknown := command.Unknown(args)
		return &unknown
	}

	// Relayed and proxied clients are accepted only by a node that is up to date.
	switch {
	case s.class == classDirect && s.isLoading() && !s.worksLoading(e, args):
		s.misplaced = true
		return &commands.ErrLoading
	case s.class == classPeer && !e.AboutNode && !e.AboutAllNodes:
		return &commands.ErrNotHere
	}

	// Earlier calls of the client may have restricted the connection.
	switch {
	case s.options.expectsSelect && e.Write:
		return &errNotSelected
	case s.options.debugs && e.Script:
		return &scripts.ErrNotDebugged
	case s.subs.Active():
		if refusal := s.subs.Restrict(e); refusal.IsError() {
			return &refusal
		}
	}
	return nil
}

// refuse answers a call that is not executed. That makes the next EXEC fail, or ends the transaction if the call is
// EXEC itself.
func (s *session) refuse(args [][]byte, refusal resp.Reply) {
	if isWebRequest(args[0]) {
		s.log.Warn("a web browser was disconnected: its page sends requests to this port",
			zap.Stringer("client", s.conn.RemoteAddr()))
		s.out.Buffer = s.out.Buffer[:0]
		s.leaving = true
		return
	}
	s.backends.Complete(&refusal)
	if spec := s.table.Lookup(args[0]); spec != nil && spec.Name == "EXEC" {
		s.multi.end()
		refusal = resp.ExecAborted(refusal)
	} else if s.multi.open {
		s.multi.fail()
	}
	s.exec.AuditOutcome(args, &refusal) // the call may have been admitted by outdated users
	s.recorder.CountRefusal(args, refusal.Text)
	s.out.Emit(&refusal)
}

// isWebRequest recognises the start of an HTTP request. A web page could otherwise make a browser inside the
// network send commands.
func isWebRequest(name []byte) bool {
	return bytes.EqualFold(name, []byte("POST")) || bytes.EqualFold(name, []byte("Host:"))
}

// deny ends a session that protected mode excludes.
func (s *session) deny() {
	s.recorder.Stats.Add(metric.RejectedConnections, 1)
	denial := s.state.denial()
	s.out.Emit(&denial)
	s.leaving = true
}
