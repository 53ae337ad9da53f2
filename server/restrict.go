package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/redis/acl"
	"redoubt/internal/system/await"
	"redoubt/server/internal/commands"
)

// restrictionPoll is how often checkStoredRestriction asks for the latest users.
const restrictionPoll = 100 * time.Millisecond

// openRules are the ACL rules that take nothing from a user who may do everything without a password.
var openRules = strings.Fields("on nopass allcommands +@all allkeys ~* allchannels &* " +
	"sanitize-payload skip-sanitize-payload")

// mayRestrict returns why clients must not be kept out or limited, or nil.
func (s *Server) mayRestrict() error {
	if s.cfg.BeforeRestrict == nil {
		return nil
	}
	return s.cfg.BeforeRestrict()
}

// restricting extends the check of a parameter for which any value but open restricts clients.
func (s *Server) restricting(check func(string) (string, error), open string) func(string) (string, error) {
	return func(value string) (string, error) {
		value, err := check(value)
		if err == nil && value != open {
			err = s.mayRestrict()
		}
		return value, err
	}
}

// restrictsDefault reports whether a call may restrict the default user.
func restrictsDefault(e *commands.Entry, args [][]byte) bool {
	restricts := func(rule []byte) bool { return !slices.Contains(openRules, strings.ToLower(string(rule))) }
	return e.Spec.Name == "ACL SETUSER" && string(args[2]) == acl.DefaultName &&
		slices.ContainsFunc(args[3:], restricts)
}

func isRestricted(users *acl.Users) bool {
	user := users.Default()
	return !user.NeedsNoAuth() || !user.Unlimited()
}

// usersChanged implements access.Config.Changed. It keeps a closed Raft port closed. An open one does not stop the
// node, or one command would end all nodes that still lack a secret.
func (s *Server) usersChanged(old, now *acl.Users, by uint64) {
	if isRestricted(now) {
		if err := s.mayRestrict(); err != nil && !isRestricted(old) {
			s.log.Error("the cluster now restricts its default user: this node will not start again as it is",
				zap.Error(err))
		}
	}
	s.clients.usersChanged(old, now, by)
}

// checkStoredRestriction stops a starting node if its Raft port is open although the default user is restricted. It
// first tries to catch up, because the cluster may have removed a password that the node still has.
func (s *Server) checkStoredRestriction() {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.RequestTimeout)
	defer cancel()
	await.Until(ctx, restrictionPoll, func() bool { return s.engine.View().Leader != 0 && s.users.ReadLatest() == nil })
	if s.ctx.Err() != nil {
		return
	}
	if !isRestricted(s.users.Current()) {
		s.log.Debug("the cluster does not restrict its default user, so the Raft port needs no secret")
		return
	}
	if err := s.mayRestrict(); err != nil {
		s.cfg.Stop(fmt.Errorf("the cluster restricts its default user, but %w", err))
	}
}
