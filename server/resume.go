package server

import (
	"errors"
	"sync"

	"github.com/tidwall/redcon"

	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

// A node that has caught up takes back the clients that it relays: see handback.go.

var errNotRelayed = errors.New("this node does not relay that client")

// readiness is the answer to a probe of a node that serves clients of this one.
func (a *acceptor) readiness() relay.Readiness {
	switch {
	case a.stop.isDraining():
		return relay.Draining
	case a.state.isReady() && a.engine.Current():
		return relay.Ready
	}
	return relay.Behind
}

// relayedClient is a client of this node that another node serves.
type relayedClient struct {
	arrival
	socket *relay.Socket
	state  *relay.Session // nil until the client has returned

	mu      sync.Mutex
	standIn *standIn // nil unless a subscriber is about to return
	ended   bool     // standIn changes no more
}

func (c *relayedClient) replaceStandIn(in *standIn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		in, c.standIn = c.standIn, in
	}
	in.close()
}

// end returns the last stand-in, which the caller has to close.
func (c *relayedClient) end() *standIn {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	return c.standIn
}

// reclaim handles a connection with which the serving node prepares or begins the return of a client.
func (a *acceptor) reclaim(request *relay.Conn) error {
	found, _ := a.relays.Load(request.Ticket)
	switch client, _ := found.(*relayedClient); {
	case client == nil:
		return errNotRelayed
	case request.StandIn:
		go a.setStandIn(client, request)
	case a.readiness() != relay.Ready:
		return errNotCurrent
	case !client.socket.Reclaim(request):
		return errNotRelayed
	}
	return nil
}

// endRelay serves a client that has returned from another node, and otherwise closes its connection.
func (a *acceptor) endRelay(c *relayedClient) {
	c.state = c.socket.Returned()
	// Local reads have to see what the client has written, and the users that the other node has seen.
	if c.state == nil || !reachCut(a.engine.Members(), a.users, a.broker, c.state.Delivered) {
		c.end().close()
		connection.Linger(c.Conn, make([]byte, connection.SmallBuffer))
		_ = c.Close()
		return
	}
	a.clients.removeUnplaced(c.Conn)
	a.returning.Store(c.Conn, c)
	a.serveHere(c.arrival)
}

// acceptReturned is accept for a client that has been admitted before. It keeps its ID.
func (a *acceptor) acceptReturned(conn redcon.Conn, returned *relayedClient) bool {
	state, standIn := returned.state, returned.end()
	defer standIn.close()
	client := conn.NetConn().(*connection.Conn)
	c := a.clients.add(func(int64, bool) *session {
		if a.stop.isDraining() || !a.resources.Connect(client.Share(), client.Conn, budget.SessionFootprint(nil)) {
			return nil
		}
		c := a.newSession(client, state.ID)
		c.resume(state)
		if client.In.Unauthenticated {
			c.login.start(&c.life, a.loginTimeout, a.loginGate)
		}
		conn.SetContext(c)
		return c
	})
	if c == nil {
		client.Refuse(nil)
		return false
	}
	c.resumeTracking(state)
	if state.Subscribed && !c.resumeSubscriptions(standIn, state.Delivered) {
		c.life.kill()
	}
	return true
}

// resume gives a new session the state that it had at another node. The session ends if its user was deleted.
func (s *session) resume(state *relay.Session) {
	if !s.who.Resume(s.users.Current(), state.Login) {
		s.life.kill()
		return
	}
	s.identityChanged()
	if state.SecretProof != nil {
		s.watchSecret(*state.SecretProof)
	}
	s.restOfWait = state.Wait
	s.out.SetProtocol(state.Proto)
	s.options.db.Store(state.DB)
	s.options.readOnly.Store(state.ReadOnly)
	s.options.kind = faces.Kind(state.Kind)
	if s.options.kind == faces.Sentinel {
		s.subs.Subscriber.TakeEvents()
	}
	s.profile.Opened = s.clock.now() - state.Age
	s.profile.Labels = clientlist.Labels{
		Name:         state.Name,
		LibName:      state.LibName,
		LibVersion:   state.LibVersion,
		NoEvict:      state.NoEvict,
		NoTouch:      state.NoTouch,
		CapaRedirect: state.CapaRedirect,
	}
	for _, text := range state.Scripts {
		s.backends.AddScript(text)
	}
	s.conn.In.Unread(state.Input)
}

// resumeTracking must not run under the lock of the registry.
func (s *session) resumeTracking(state *relay.Session) {
	if state.Tracking == nil {
		return
	}
	var prefixes []string
	for _, prefix := range state.Prefixes {
		prefixes = append(prefixes, string(prefix))
	}
	s.startTracking(*state.Tracking, prefixes)
	s.cache.Table.Forward(s.id, 0, nil) // this node does not know what the client has cached
}
