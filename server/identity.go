package server

import (
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/admin"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/transaction"
)

// A cluster with a secret accepts connections that protected mode would refuse, but only so that a node can join
// by proving the secret. Any other call ends such a connection.
const (
	joiningMax     = 128 // concurrent connections
	joiningTimeout = 10 * time.Second
	joiningCalls   = 2 // one to get a challenge, and one to join
)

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

// isLoginBySecret reports whether a call logs in with the cluster secret. An engine without a secret does not verify
// the proof, so its reply must not count as a login.
func (s *session) isLoginBySecret(e *commands.Entry, args [][]byte) bool {
	return e.Spec.Name == "RAFT JOIN" && !e.Spec.OfProgram() && command.LogsIn(args[2:]) &&
		s.Class != clientstate.Peer && s.engine.HasSecret()
}

// LogIn authenticates the session, and returns OK or an error. command is AUTH or HELLO as the client spelled it.
func (c handlerClient) LogIn(command []byte, claim hello.Credentials) resp.Reply {
	users := c.users
	name := string(claim.User)
	password := acl.HashPassword(claim.Password)
	var now *acl.Users
	var user *acl.User
	var unsure bool
	switch c.Multi.Login { // in a transaction the log may have checked the password already
	case transaction.NotChecked:
		now, user, unsure = users.Authenticate(name, password)
	case transaction.RightPassword:
		users.Refresh()
		now = users.Current()
		user = now.Find(name)
	}
	if user == nil {
		users.Denials.Add(acl.DeniedAuth, c.Multi.DenialContext(), string(command), string(command), name,
			c.ClientInfo())
		if c.isLoading() || unsure { // this node may not know the right password yet
			return c.loadingError()
		}
		return errWrongPass
	}
	if c.reserved.isPending() && !c.mayAdminister(user) {
		c.refuseCandidate()
		return errMaxClients
	}
	c.Who.LogIn(now, user, &password, c.Multi.Login == transaction.RightPassword)
	c.IdentityChanged()
	return resp.OK
}
