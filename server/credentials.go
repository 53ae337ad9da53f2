package server

import (
	"bytes"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/admin"
	"redoubt/internal/system/await"
	"redoubt/server/internal/commands"
)

// logInBySecret makes the client an administrator if verdict, the node's reply to a call with command.LoginMark,
// accepts the proof. It returns the reply for the client. Only this function replies OK, so a client notices if it is
// relayed to an earlier release.
func (s *session) logInBySecret(args [][]byte, verdict resp.Reply) resp.Reply {
	if verdict.IsError() || verdict.Kind == resp.None {
		return verdict
	}
	s.who.BeAdministrator(s.users.Current())
	s.identityChanged()
	s.watchSecret(args[2:])
	return resp.OK
}

// secretCheckInterval is for how long a login may outlast its secret.
const secretCheckInterval = 100 * time.Millisecond

// watchSecret disconnects the client once the node no longer accepts the secret of its login, whose arguments are
// proof. The watch ends with the next login.
func (s *session) watchSecret(proof [][]byte) {
	check := [][]byte{[]byte("RAFT"), []byte(command.CheckLogin)}
	for _, arg := range proof {
		check = append(check, bytes.Clone(arg))
	}
	watched := new(check[2:])
	s.secretProof.Store(watched)
	go func() {
		for await.Sleep(s.life.ctx, secretCheckInterval) && s.secretProof.Load() == watched {
			if s.engine.Raft(s.life.ctx, check).IsError() {
				s.life.kill()
			}
		}
	}()
}

// resetRetry is the time between two attempts to reset the password.
const resetRetry = 200 * time.Millisecond

// resetPassword turns the default user on, and replaces its passwords. It retries until the server closes.
func (s *Server) resetPassword(password string) {
	var args [][]byte
	for _, word := range []string{"ACL", "SETUSER", acl.DefaultName, "on", "resetpass", ">" + password} {
		args = append(args, []byte(word))
	}
	change := admin.Change{
		Call:          s.table.Find(args).CallOf(0, args).Args,
		Command:       args[:2],
		User:          args[2],
		Administrator: true,
	}
	failure := ""
	for await.Sleep(s.ctx, resetRetry) {
		if s.state.isLoading() {
			continue
		}
		reply := s.home.Change(change)
		if !reply.IsError() {
			s.log.Warn("the password of the default user was reset to requirepass")
			return
		}
		if reply.Text != failure {
			s.log.Warn("the password was not reset yet", zap.String("reason", reply.Text))
		}
		failure = reply.Text
	}
}

// isLoginBySecret reports whether the reply to a call is for logInBySecret. Only an engine with a secret checks proofs.
func (s *session) isLoginBySecret(e *commands.Entry, args [][]byte) bool {
	return e.Spec.Name == "RAFT JOIN" && !e.Spec.OfProgram() && command.LogsIn(args[2:]) && s.class != classPeer &&
		s.engine.HasSecret()
}
