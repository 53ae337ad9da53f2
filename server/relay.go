package server

import (
	"errors"
	"net"
	"slices"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/remote/handback"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

// This file places the connections that cross nodes. Package handback explains why and how clients are relayed, and
// package proxied describes the connections from other shards.

var (
	errNotCurrent = errors.New("this node is not up to date")
	errStopping   = errors.New("this node is stopping")
	errLearner    = errors.New("this node is a learner, which may be far away or refuse writes")
	errLogin      = errors.New("only one of the two nodes demands a login")
	errFull       = errors.New("this node has as many clients as it may have")
)

const (
	// openingTimeout is how long a client waits for this node to open its data before being relayed. Most nodes open
	// sooner, and relaying costs resources on two nodes.
	openingTimeout = 400 * time.Millisecond
	// loadingTimeout is how much longer a client waits for the node to learn whether it is behind.
	loadingTimeout = time.Second
	// lastReplyTimeout bounds the write of the error to a client that will not be served.
	lastReplyTimeout = time.Second
)

// takeRelayed handles a connection from another node: a relayed client, a single call, a probe or a handback. The
// engine calls it.
func (a *acceptor) takeRelayed(from uint64, about []byte, conn net.Conn) error {
	c, err := relay.Accept(from, about, conn)
	switch {
	case err != nil:
		return err
	case c.Report:
		go a.sendReport(conn)
		return nil
	case c.Probe:
		_, _ = conn.Write([]byte{byte(a.readiness())})
		return conn.Close()
	case c.Returns && a.readiness() != relay.Ready:
		return errNotCurrent
	case c.Returns, c.StandIn:
		return a.handbacks.Accept(c)
	case c.Ended:
		a.clients.eachUnplaced(func(own net.Conn) {
			if own.RemoteAddr().String() == c.Addr && own.LocalAddr().String() == c.Client.LocalAddr {
				_ = own.Close()
			}
		})
		return conn.Close()
	case !c.Call:
		if err := a.admitRelayed(c); err != nil {
			return err
		}
	}
	if a.registered() == nil || !a.serveHere(arrival{c, c.Sentinel, c.Plain}) {
		return net.ErrClosed
	}
	return nil
}

// admitRelayed returns the reason why another node should serve a relayed client, or nil. Single calls are exempt,
// since they are about this node.
func (a *acceptor) admitRelayed(c *relay.Conn) error {
	switch {
	case a.stop.isStopping():
		return errStopping
	case !a.engine.Current() || a.state.isJoining():
		return errNotCurrent
	case slices.ContainsFunc(a.engine.Members(), func(m nodeinfo.Member) bool { return m.Self && !m.Voter }):
		return errLearner
	case !a.users.Matches(c.Locked):
		return errLogin
	case a.clients.isFull():
		return errFull
	}
	return nil
}

// place decides which node serves a client that has connected before this node was ready. The client waits while
// the node starts. If the start takes long, or the node is behind afterwards, the client is relayed. If no other
// node takes it, the client gets a session here, which answers LOADING.
func (a *acceptor) place(client arrival) {
	conn, share := client.Conn, a.resources.Limits.Budget.NewShare(nil)
	if !a.clients.addUnplaced(conn, share,
		func() bool { return a.resources.Connect(share, conn, budget.RelayFootprint) }) {
		a.stats.Add(metric.Connections, 1)
		refused := a.resources.NewConn(client.Conn, client.sentinel, client.plain)
		a.refuse(refused, errMaxClients)
		_ = refused.Close()
		return
	}
	defer a.clients.removeUnplaced(conn)
	if !a.state.hasStarted() {
		if client.sentinel && a.relay(client) { // a client that asks for the leader cannot wait
			return
		}
		waited := !a.await(a.engine.Started(), load.AwaitedAfter) && !connection.HasLeft(conn)
		if !a.await(a.engine.Opened(), openingTimeout-load.AwaitedAfter) && !a.stop.isDraining() && a.relay(client) {
			return
		}
		a.await(a.engine.Started(), a.loadingTimeout)
		if waited && connection.HasLeft(conn) { // it has given up, and may have sent its calls to another node
			closeAsLoading(conn)
			return
		}
		if !a.state.hasStarted() && !a.stop.isDraining() && a.relay(client) {
			return
		}
	}
	if (!a.state.hasStarted() || a.state.isJoining() && !a.engine.HasSecret()) && a.protection.Refuses(conn) {
		// The cluster may have a password that admits the client.
		closeAsLoading(conn)
		return
	}
	if a.engine.Behind() && a.relay(client) {
		return
	}
	a.clients.removeUnplaced(conn) // from now on it is counted as a session
	a.serveHere(client)
}

// await reports whether done is closed before the timeout expires or the server closes.
func (a *acceptor) await(done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
	case <-a.stop.draining.Done():
	}
	return false
}

// relay relays a client to another node until it is handed back or disconnects. It returns false if no node accepts it.
func (a *acceptor) relay(client arrival) bool {
	knowsRole := a.state.isOpen()
	if set, refuses := a.engine.ReplicaReadOnly(); (refuses || set && !knowsRole) && !client.sentinel {
		return false // the other node would take the client's writes
	}
	conn := client.Conn
	about := relay.Describe(conn)
	about.TLS = connection.IsTLS(conn)
	about.CertificateNames = a.users.CertificateNames(connection.VerifiedCertificate(conn))
	about.Sentinel = client.sentinel
	about.Foreign = a.protection.NeedsPassword(conn.RemoteAddr())
	about.Locked = a.users.IsLocked()
	about.Plain = client.plain || !a.modes.Cluster.Load() && a.shards.View() != nil
	socket := relay.NewSocket(conn)
	about.Ticket = socket.Ticket
	carry, err := relay.Open(a.engine, 0, about)
	if err != nil {
		a.log.Debug("no other node accepted a relayed client", zap.Stringer("client", conn.RemoteAddr()),
			zap.Error(err))
		return false
	}
	a.stats.Add(metric.Connections, 1)
	a.stats.Add(metric.RelayedClients, 1)
	defer a.stats.Add(metric.RelayedClients, -1)
	if returned := a.handbacks.Carry(socket, client.sentinel, carry); returned != nil {
		a.clients.removeUnplaced(conn)
		a.returning.Store(conn, returned)
		a.serveHere(client)
	}
	return true
}

// closeAsLoading closes a connection with an error after which clients retry.
func closeAsLoading(conn net.Conn) {
	_ = conn.SetWriteDeadline(time.Now().Add(lastReplyTimeout))
	_, _ = conn.Write(commands.ErrLoading.Append(nil, 2))
	_ = conn.Close()
}

var (
	errNoUser      = errors.New("the connection names no user")
	errUnknownUser = errors.New("the user of the client does not exist at this shard")
)

// takeProxied serves a client of another shard. The engine calls it.
func (a *acceptor) takeProxied(_ shard.ID, about []byte, conn net.Conn) error {
	c, err := relay.Accept(0, about, conn)
	switch {
	case err != nil:
		return err
	case c.Proxied == nil || c.Call:
		return errNoUser
	case a.stop.isStopping():
		return errStopping
	case !a.state.isReady():
		return errNotCurrent
	}
	knowsUser := func() bool { return backend.FindUser(a.users.Current(), c.Proxied.User, c.Proxied.Generation) != nil }
	if !knowsUser() {
		a.users.CatchUp(access.LoginTimeout)
		if !knowsUser() {
			return errUnknownUser
		}
	}
	if a.registered() == nil || !a.serveHere(arrival{Conn: c, plain: true}) {
		return net.ErrClosed
	}
	return nil
}

// readiness returns this node's answer to a handback probe.
func (a *acceptor) readiness() relay.Readiness {
	switch {
	case a.stop.isDraining():
		return relay.Draining
	case a.state.isReady() && a.engine.Current():
		return relay.Ready
	}
	return relay.Behind
}

// acceptReturned creates a session, with the original client ID, for a client that was handed back.
func (a *acceptor) acceptReturned(conn redcon.Conn, returned *handback.Returned) bool {
	state := returned.Session
	defer returned.Close()
	client := conn.NetConn().(*connection.Conn)
	c := a.clients.add(func(int64, bool) *session {
		if a.stop.isDraining() || !a.resources.Connect(client.Share(), client.Conn, budget.SessionFootprint(nil)) {
			return nil
		}
		c := a.newSession(client, state.ID)
		c.Resume(state)
		if client.In.Unauthenticated {
			c.Login.Start(&c.Life, a.loginTimeout, a.loginGate)
		}
		conn.SetContext(c)
		return c
	})
	if c == nil {
		client.Refuse(nil)
		return false
	}
	c.ResumeTracking(state)
	if state.Subscribed && !returned.ResumeSubscriptions(&c.State) {
		c.Life.Kill()
	}
	return true
}
