package server

import (
	"errors"
	"net"

	"redoubt/internal/acl"
	"redoubt/internal/resp"
	"redoubt/internal/shard"
	"redoubt/server/internal/access"
	"redoubt/server/internal/relay"
	"redoubt/server/internal/syntax"
)

// A guest is the session that another shard has opened here for one of its clients: see relay.Guest.

var (
	errNoGuest   = errors.New("the connection names no user")
	errGuestUser = errors.New("the user of the client does not exist at this shard")
)

// takeGuest serves a client of another shard. The engine calls it.
func (a *acceptor) takeGuest(_ shard.ID, about []byte, conn net.Conn) error {
	c, err := relay.Accept(0, about, conn)
	switch {
	case err != nil:
		return err
	case c.Guest == nil || c.Call:
		return errNoGuest
	case !a.state.isReady():
		return errNotCurrent
	case a.clients.isFull():
		return errFull
	}
	users := a.protection.users
	if userOf(c.Guest, users.Current()) == nil {
		if users.CatchUp(access.LoginTimeout); userOf(c.Guest, users.Current()) == nil {
			return errGuestUser
		}
	}
	if a.registered() == nil || !a.serveHere(arrival{Conn: c, plain: true}) {
		return net.ErrClosed
	}
	return nil
}

// userOf returns the user of a guest, or nil. The default user cannot be deleted, so its name identifies it.
func userOf(guest *relay.Guest, users *acl.Users) *acl.User {
	if user := users.Find(guest.User); user != nil && (user.Born == guest.Born || guest.User == acl.DefaultName) {
		return user
	}
	return nil
}

// becomeGuest gives a new session the user, the protocol and the name of the client that it stands for.
func (s *session) becomeGuest() {
	guest, users := s.relayed.Guest, s.gateway.users.Current()
	if guest.Trusted {
		s.who.Trust()
	} else if user := userOf(guest, users); user != nil {
		s.who.LogIn(users, user, nil, true)
	} else { // deleted since takeGuest
		s.who.LockOut()
		s.leaving = true
	}
	s.out.SetProtocol(min(max(int(s.relayed.Proto), 2), 3))
	s.options.kind, s.profile.labels.name = kindData, guest.Name
}

// asGuest describes the client of a session for relay.Visit.
func (s *session) asGuest() relay.Client {
	client := relay.Describe(s.conn)
	client.TLS, client.Proto = s.conn.IsTLS(), int32(s.out.Protocol())
	client.Guest = &relay.Guest{User: s.who.Name(), Born: s.who.Born(), Name: s.profile.get().name}
	return client
}

// controlGuest executes a call of relay.GuestCommand.
func (s *session) controlGuest(args [][]byte) {
	reply := syntax.ErrSyntax
	if len(args) == 2 && syntax.Is(args[1], "ID") {
		reply = resp.NewInt(s.id)
	}
	s.out.Emit(&reply)
}
