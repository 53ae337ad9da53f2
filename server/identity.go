package server

import (
	"time"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/socket/connection"
	"redoubt/wire"
)

// identityChanged applies a change of the session's identity to its connection.
func (s *session) identityChanged() {
	s.conn.In.Unauthenticated = s.who.MustLogIn()
	if !s.conn.In.Unauthenticated {
		s.login.stop()
	}
	if !s.who.IsAdministrator() {
		s.secretProof.Store(nil)
	}
}

// renewIdentity looks up the user of the session again if the users have changed. The session ends if its user was
// deleted.
func (s *session) renewIdentity() {
	if now := s.users.Current(); now != s.who.Users() {
		s.leaving = !s.who.Renew(now) || s.leaving
		s.identityChanged()
	}
}

// logIn makes the session a user if the password is right, and otherwise returns the error. command is the name by
// which the client has called AUTH or HELLO.
func (s *session) logIn(command []byte, claim hello.Credentials) resp.Reply {
	users := s.users
	name := string(claim.User)
	password := acl.HashPassword(claim.Password)
	var now *acl.Users
	var user *acl.User
	var unsure bool
	switch s.multi.login { // in a transaction the log may have checked the password already
	case notChecked:
		now, user, unsure = s.state.authenticate(users, name, password)
	case rightPassword:
		users.Refresh()
		now = users.Current()
		user = now.Find(name)
	}
	if user == nil {
		users.Denials.Add(acl.DeniedAuth, s.multi.denialContext(), string(command), string(command), name,
			s.ClientInfo())
		if s.isLoading() || unsure { // this node may not know the right password yet
			return s.loadingError()
		}
		return errWrongPass
	}
	if s.reserved.isPending() && !s.mayAdminister(user) {
		s.refuseCandidate()
		return errMaxClients
	}
	s.who.LogIn(now, user, &password, s.multi.login == rightPassword)
	s.identityChanged()
	return resp.OK
}

// logDenial adds a call to ACL LOG if the rules of the user have just denied it.
func (s *session) logDenial(args [][]byte) {
	s.users.LogDenial(&s.who, s.multi.denialContext(), args, s.ClientInfo)
}

// A cluster with a secret accepts connections that protected mode would refuse, but only so that a node can join
// by proving the secret. Any other call ends such a connection.
const (
	joiningMax     = 128 // concurrent connections
	joiningTimeout = 10 * time.Second
	joiningCalls   = 2 // one to get a challenge, and one to join
)

// loginDeadline ends a connection that does not log in or join in time.
type loginDeadline struct {
	// protected mode admits the client only to prove the secret; constant, because the registry counts by it
	joinOnly bool
	cancel   func() // nil if no deadline is set
}

// start sets the deadline. The connection also ends if the gate is full and this is its oldest connection.
func (d *loginDeadline) start(life *lifetime, timeout time.Duration, gate *wire.Gate) {
	leave := gate.Enter(connection.CloserFunc(life.kill))
	timer := time.AfterFunc(timeout, func() { _ = life.conn.Close() }) // a call in progress is still answered
	d.cancel = func() {
		leave()
		timer.Stop()
	}
}

// stop lifts the deadline, if there is one.
func (d *loginDeadline) stop() {
	if d.cancel != nil {
		d.cancel()
		d.cancel = nil
	}
}
