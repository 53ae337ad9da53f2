package server

import (
	"bytes"

	"go.uber.org/zap"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/scripts"
)

// admitFirst admits the first call of a segment. A rejection may only mean that this node's users, cluster version or
// slot map are stale, so it refreshes the relevant one and checks again. A nil result means that the call has been
// answered or the session is closing.
func (s *session) admitFirst(args [][]byte) *commands.Entry {
	if s.Login.JoinOnly && !s.Who.IsAdministrator() {
		spec, _ := s.table.Resolve(args)
		if spec == nil || !command.ProvesSecret(spec, args) || s.Profile.Received > joiningCalls {
			s.deny()
			return nil
		}
	}
	e, refusal := s.admit(args)
	if e == nil && !s.early && s.users.RefreshAfterDenial(&s.Who) {
		e, refusal = s.admit(args)
	}
	if e == nil && (s.gateway.awaitVersionAfter(s.Life.Ctx, &refusal) || s.reconsider(refusal)) {
		e, refusal = s.admit(args)
		if e != nil && command.IsPop(args) && s.Life.HasLeft() {
			s.Out.Flush()
			s.Desert()
		}
	}
	if e == nil {
		e, refusal = s.readmitSubscription(args, refusal)
	}
	if s.Leaving { // the user was deleted
		return nil
	}
	if e == nil {
		s.LogDenial(args)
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

// admit refreshes the session's identity and backend, which the previous call may have changed, and then calls check.
// Use it for a call that starts a request or has a handler. It does not block.
func (s *session) admit(args [][]byte) (*commands.Entry, resp.Reply) {
	s.RenewIdentity()
	s.backend = s.Backends.Choose()
	return s.check(s.NextDB(), args)
}

// check returns a call's table entry, or nil and an error reply if the call is rejected.
func (s *session) check(db int, args [][]byte) (*commands.Entry, resp.Reply) {
	last := s.Profile.Last.Load()
	e, refusal := s.gateway.admit(&s.Who, last, db, args)
	if e != nil && e != last {
		s.Profile.Last.Store(e)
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
	refusal = s.backend.Admit(e, db, args)
	if s.node.removed.Load() {
		refusal = s.admitRemoved(e, refusal)
	}
	if refusal.IsError() {
		return nil, refusal
	}
	if s.node.refusesWrite(e.Spec, args) {
		return nil, command.ErrFollowing
	}
	return e, resp.Reply{}
}

// isTooEarly reports whether the gateway's verdict rests on users or a cluster version that the node has not loaded
// yet.
func (s *session) isTooEarly(e *commands.Entry, args [][]byte, refusal *resp.Reply) bool {
	if s.early && e != nil && !s.worksLoading(e, args) {
		s.Who.ForgetDenial() // whatever the initial users allow, the cluster may have others
		return true
	}
	if e != nil && s.Who.IsProvisional() && s.Who.MustLogIn() && refusal.IsError() {
		return true // the cluster may have the user of the certificate
	}
	return (refusal.Cause == resp.CauseNotEnabled || s.Who.Premature()) && s.isLoading()
}

// checkConnection returns the error for a call that this connection cannot make in its present state, or nil.
func (s *session) checkConnection(e *commands.Entry, args [][]byte) *resp.Reply {
	// A Sentinel and a database know different commands.
	mayConcernSentinel := s.Options.Kind != emulation.Data || e.Audience == commands.ForSentinel
	if mayConcernSentinel && !s.Options.Kind.Observe(e, &s.Subs.Subscriber) {
		unknown := command.Unknown(args)
		return &unknown
	}

	// Relayed and proxied clients are accepted only by a node that is up to date.
	switch {
	case s.Class == clientstate.Direct && s.isLoading() && !s.worksLoading(e, args):
		s.misplaced = true
		return &commands.ErrLoading
	case s.Class == clientstate.Peer && !e.AboutNode && !e.AboutAllNodes:
		return &commands.ErrNotHere
	}

	// Earlier calls of the client may have restricted the connection.
	switch {
	case s.Options.ExpectsSelect && e.Write:
		return &errNotSelected
	case s.Options.Debugging && e.Script:
		return &scripts.ErrNotDebugged
	case s.Subs.Active():
		if refusal := s.Subs.Restrict(e); refusal.IsError() {
			return &refusal
		}
	}
	return nil
}

// refuse answers a rejected call. Inside MULTI this makes EXEC fail; rejecting EXEC itself discards the transaction.
func (s *session) refuse(args [][]byte, refusal resp.Reply) {
	if isWebRequest(args[0]) {
		s.log.Warn("a web browser was disconnected: its page sends requests to this port",
			zap.Stringer("client", s.Conn.RemoteAddr()))
		s.Out.Buffer = s.Out.Buffer[:0]
		s.Leaving = true
		return
	}
	s.Backends.Complete(&refusal)
	if spec := s.table.Lookup(args[0]); spec != nil && spec.Name == "EXEC" {
		s.Multi.End()
		refusal = resp.ExecAborted(refusal)
	} else if s.Multi.Open {
		s.Multi.Fail()
	}
	s.exec.AuditOutcome(args, &refusal) // the call may have been admitted by outdated users
	s.recorder.CountRefusal(args, refusal.Text)
	s.Out.Emit(&refusal)
}

// isWebRequest recognises the start of an HTTP request. A web page could otherwise make a browser inside the
// network send commands.
func isWebRequest(name []byte) bool {
	return bytes.EqualFold(name, []byte("POST")) || bytes.EqualFold(name, []byte("Host:"))
}

// deny disconnects a client that protected mode excludes.
func (s *session) deny() {
	s.recorder.Stats.Add(metric.RejectedConnections, 1)
	denial := s.node.denial()
	s.Out.Emit(&denial)
	s.Leaving = true
}
