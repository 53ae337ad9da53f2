// Package protected implements protected mode, which rejects remote clients while the default user has no password.
package protected

import (
	"net"
	"net/netip"
	"sync/atomic"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/remote/relay"
)

// ErrDenied is the reply to clients that protected mode keeps out.
var ErrDenied = resp.NewError("DENIED Redis is running in protected mode because protected mode is enabled and no " +
	"password is set for the default user. In this mode connections are only accepted from the loopback interface. " +
	"If you want to connect from external computers to Redis you may adopt one of the following solutions: " +
	"1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from the loopback interface " +
	"by connecting to Redis from the same host the server is running, however MAKE SURE Redis is not publicly " +
	"accessible from internet if you do so. That holds until this node stops. " +
	"2) Alternatively you can start the node with '--protected-mode no' (REDOUBT_PROTECTED_MODE=no). " +
	"3) Set up an authentication password for the default user (--requirepass, or ACL SETUSER). " +
	"NOTE: You only need to do one of the above things in order for the server to start accepting connections from " +
	"the outside.")

// Mode implements protected mode, which rejects clients on other machines while the default user has no
// password.
type Mode struct {
	On    atomic.Bool
	users *access.Users
}

// New returns the protected mode of a server with these users.
func New(users *access.Users, on bool) *Mode {
	p := &Mode{users: users}
	p.On.Store(on)
	return p
}

// IsForeign reports whether protected mode applies to an address.
func (p *Mode) IsForeign(from net.Addr) bool { return p.On.Load() && !IsLocal(from) }

// NeedsPassword reports whether another node must reject this node's client while the default user has no password.
// This enforces the lock on nodes whose release ignores relay.Client.Locked. A disabled default user keeps clients out
// even without a password.
func (p *Mode) NeedsPassword(from net.Addr) bool {
	return p.IsForeign(from) || p.users.IsLocked() && !p.users.Current().Default().NoPass()
}

// RefusesAddr reports whether protected mode rejects the clients at an address.
func (p *Mode) RefusesAddr(from net.Addr) bool {
	return p.IsForeign(from) && p.users.Current().Default().NoPass()
}

// Refuses is like RefusesAddr, but takes a connection. For a relayed client, the relaying node's setting applies.
func (p *Mode) Refuses(conn net.Conn) bool {
	if c, ok := conn.(*relay.Conn); ok {
		return c.Foreign && p.users.Current().Default().NoPass()
	}
	return p.RefusesAddr(conn.RemoteAddr())
}

// IsLocal reports whether an address is on this machine.
func IsLocal(from net.Addr) bool {
	tcp, ok := from.(*net.TCPAddr)
	if !ok {
		return true // a Unix socket
	}
	addr, ok := netip.AddrFromSlice(tcp.IP)
	return ok && addr.Unmap().IsLoopback()
}
