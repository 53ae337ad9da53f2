package clientstate

import (
	"bytes"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/socket/connection"
	"redoubt/wire"
)

// IdentityChanged applies a change of the session's identity to its connection.
func (s *State) IdentityChanged() {
	s.Conn.In.Unauthenticated = s.Who.MustLogIn()
	if !s.Conn.In.Unauthenticated {
		s.Login.stop()
	}
	if !s.Who.IsAdministrator() {
		s.secretProof.Store(nil)
	}
}

// RenewIdentity looks up the session's user again if the users have changed. The session ends if its user was
// deleted.
func (s *State) RenewIdentity() {
	if now := s.env.Users.Current(); now != s.Who.Users() {
		s.Leaving = !s.Who.Renew(now) || s.Leaving
		s.IdentityChanged()
	}
}

// LogDenial adds a call to ACL LOG if the user's ACL rules just denied it.
func (s *State) LogDenial(args [][]byte) {
	s.env.Users.LogDenial(&s.Who, s.Multi.DenialContext(), args, s.ClientInfo)
}

// LoginDeadline ends a connection that does not log in or join in time.
type LoginDeadline struct {
	// JoinOnly is set if protected mode admitted the client only to prove the cluster secret. It must not change once
	// the session is registered, because the registry's counts depend on it.
	JoinOnly bool
	cancel   func() // nil if no deadline is set
}

// Start sets the deadline. The connection also ends if the gate is full and this is its oldest connection.
func (d *LoginDeadline) Start(life *Lifetime, timeout time.Duration, gate *wire.Gate) {
	leave := gate.Enter(connection.CloserFunc(life.Kill))
	timer := time.AfterFunc(timeout, func() { _ = life.conn.Close() }) // a call in progress is still answered
	d.cancel = func() {
		leave()
		timer.Stop()
	}
}

// stop lifts the deadline, if there is one.
func (d *LoginDeadline) stop() {
	if d.cancel != nil {
		d.cancel()
		d.cancel = nil
	}
}

// LogInBySecret makes the client an administrator if verdict, the node's reply to a call with command.LoginMark,
// accepts the proof. It returns the reply for the client. Only this function replies OK, so a client notices if it is
// relayed to an earlier release.
func (s *State) LogInBySecret(args [][]byte, verdict resp.Reply) resp.Reply {
	if verdict.IsError() || verdict.Kind == resp.None {
		return verdict
	}
	s.Who.BeAdministrator(s.env.Users.Current())
	s.IdentityChanged()
	s.watchSecret(args[2:])
	return resp.OK
}

// secretCheckInterval bounds how long a login outlives the secret that it used.
const secretCheckInterval = 100 * time.Millisecond

// watchSecret disconnects the client once the node no longer accepts the secret of its login, whose arguments are
// proof. The watch ends with the next login. It polls, because an Engine does not announce a change of its secrets, and
// only the redoubt tools log in this way.
func (s *State) watchSecret(proof [][]byte) {
	check := [][]byte{[]byte("RAFT"), []byte(command.CheckLogin)}
	for _, arg := range proof {
		check = append(check, bytes.Clone(arg))
	}
	watched := new(check[2:])
	s.secretProof.Store(watched)
	go func() {
		for await.Sleep(s.Life.Ctx, secretCheckInterval) && s.secretProof.Load() == watched {
			if s.env.Engine.Raft(s.Life.Ctx, check).IsError() {
				s.Life.Kill()
			}
		}
	}()
}
