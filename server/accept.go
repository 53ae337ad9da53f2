package server

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/remote/handback"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/wire"
)

const (
	acceptRetryMin = 5 * time.Millisecond
	acceptRetryMax = time.Second
	// loginTimeout limits how long a connection may remain unauthenticated.
	loginTimeout = time.Minute
)

// acceptorEngine is the part of Engine that an acceptor needs.
type acceptorEngine interface {
	Members() []nodeinfo.Member
	relay.Engine
	Opened() <-chan struct{}
	Started() <-chan struct{}
	Behind() bool
	Current() bool
	HasSecret() bool
	ReplicaReadOnly() (set, refuses bool)
}

// acceptor owns the listeners. For each new connection it decides whether the client gets a session, is rejected, or
// is relayed to another node (see relay.go).
type acceptor struct {
	ctx        context.Context // done when the server closes
	engine     acceptorEngine
	log        *zap.Logger
	state      *nodeState
	modes      *emulation.Modes
	clients    *registry
	resources  *budget.Resources
	protection *protected.Mode
	users      *access.Users
	stop       *stopStages
	shards     link.Cluster
	loginGate  *wire.Gate // see registry
	stats      *stats.Server
	newSession func(conn *connection.Conn, id int64) *session
	sendReport func(conn net.Conn)

	keepAlive   atomic.Int64 // tcp-keepalive in seconds; 0 disables it
	handed      chan arrival // see serveHere
	joiningGate *wire.Gate   // bounds the connections that may only join the cluster
	reserve     *reserve
	// The timeouts are the constants with the same names. Tests override them.
	loginTimeout, loadingTimeout time.Duration

	handbacks *handback.Node
	returning sync.Map // each *handback.Returned that has no session yet, by net.Conn

	mu        sync.Mutex
	listeners []net.Listener // nil until Server.Serve is called
}

// arrival is a new connection.
type arrival struct {
	net.Conn
	sentinel bool // it was made to a port for Sentinel clients
	plain    bool // its client is never treated as a Cluster client
}

// sentinelListener marks a listener for Sentinel clients.
type sentinelListener struct{ net.Listener }

// plainListener marks a listener whose clients are never treated as Cluster clients.
type plainListener struct{ net.Listener }

// register takes ownership of the listeners. It returns false if it was called before, or the server is closed.
func (a *acceptor) register(listeners []net.Listener) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.listeners != nil || a.stop.isDraining() {
		return false
	}
	a.listeners = listeners
	return true
}

// registered returns the listeners.
func (a *acceptor) registered() []net.Listener {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.listeners
}

// serve accepts clients until one of the listeners is closed or fails.
func (a *acceptor) serve(listeners []net.Listener) error {
	ended := make(chan error, len(listeners)+1)
	serve := func(ln net.Listener) { ended <- redcon.Serve(ln, serveCommands, a.accept, a.closed) }
	go serve(handedListener{a})
	for _, ln := range listeners {
		go serve(clientListener{ln, a})
	}
	return <-ended
}

func (a *acceptor) closeListeners() error {
	var errs []error
	for _, ln := range a.registered() {
		if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// accept gives a new connection a session, or rejects it.
func (a *acceptor) accept(conn redcon.Conn) bool {
	client := conn.NetConn().(*connection.Conn)
	returned, returns := a.returning.LoadAndDelete(client.Conn)
	if returns {
		return a.acceptReturned(conn, returned.(*handback.Returned))
	}
	a.stats.Add(metric.Connections, 1)
	c := a.clients.add(func(id int64, full bool) *session {
		relayed, _ := client.Conn.(*relay.Conn)
		if a.stop.isDraining() && !relayed.IsCall() {
			client.Refuse(nil)
			return nil
		}
		full = full && !relayed.IsCall() && !relayed.IsProxied() ||
			!a.resources.Connect(client.Share(), client.Conn, budget.SessionFootprint(relayed))
		if full && relayed != nil {
			a.refuse(client, errMaxClients)
			return nil
		}
		joinOnly := a.protection.Refuses(client.Conn)
		if joinOnly && !a.engine.HasSecret() {
			a.refuse(client, a.state.denial())
			return nil
		}
		c := a.newSession(client, id)
		if joinOnly {
			c.Login.JoinOnly = true
			client.ViolationReply = protected.ErrDenied.Text
			c.Who.LockOut()
			c.IdentityChanged()
		}
		switch {
		case full:
			c.reserved = a.reserve.newReservation(&c.State, &a.stats.Values[metric.RejectedConnections])
			client.BeforeWait = nil // an event loop would bypass dispatchCandidate
		case joinOnly:
			c.Login.Start(&c.Life, joiningTimeout, a.joiningGate)
		case client.In.Unauthenticated:
			c.Login.Start(&c.Life, a.loginTimeout, a.loginGate)
		}
		if relayed.IsReturnable() {
			c.handback = a.handbacks.NewSender(&c.State)
		}
		conn.SetContext(c)
		return c
	})
	if c != nil && c.reserved != nil { // outside the registry's lock, since it may wait
		c.reserved.begin()
	}
	return c != nil
}

// refuse sends the only reply that a refused client gets.
func (a *acceptor) refuse(client *connection.Conn, reply resp.Reply) {
	a.stats.Add(metric.RejectedConnections, 1)
	client.Refuse(reply.Append(nil, 2))
}

// closed removes a session. redcon calls it when the connection's goroutine exits, under a lock that its accept loop
// needs, so the application's functions must run elsewhere. Drain waits for them, because the session stays registered.
func (a *acceptor) closed(conn redcon.Conn, _ error) {
	if c, ok := conn.Context().(*session); ok {
		go a.remove(c)
	}
}

func (a *acceptor) remove(c *session) {
	if c.reserved != nil {
		c.reserved.leave()
	}
	c.End()
	a.clients.remove(c)
}

// clientListener passes to redcon the connections that this node can serve right away.
type clientListener struct {
	net.Listener
	acceptor *acceptor
}

// Accept backs off after errors such as "too many open files", because redcon retries at once.
func (l clientListener) Accept() (net.Conn, error) {
	a := l.acceptor
	_, sentinel := l.Listener.(sentinelListener)
	_, plain := l.Listener.(plainListener)
	var backoff await.Backoff
	for {
		conn, err := l.Listener.Accept()
		if err == nil {
			connection.SetKeepAlive(conn, a.keepAlive.Load())
			if a.state.isReady() || a.state.isWaiting() || a.clients.isFull() {
				return a.resources.NewConn(conn, sentinel, plain), nil
			}
			go a.place(arrival{conn, sentinel, plain})
			backoff = await.Backoff{}
			continue
		}
		if a.stop.isDraining() {
			<-a.ctx.Done() // redcon closes all connections of a listener that has ended
		}
		if errors.Is(err, net.ErrClosed) || a.ctx.Err() != nil {
			return nil, net.ErrClosed
		}
		a.log.Warn("a client could not be accepted", zap.Error(err))
		await.Sleep(a.ctx, backoff.Next(acceptRetryMin, acceptRetryMax))
	}
}

// serveHere starts a session for a connection that did not come directly from a listener. If the server is closed, it
// closes the connection and returns false.
func (a *acceptor) serveHere(conn arrival) bool {
	select {
	case a.handed <- conn:
		return true
	case <-a.ctx.Done():
		_ = conn.Close()
		return false
	}
}

// handedListener passes the connections of serveHere to redcon.
type handedListener struct{ acceptor *acceptor }

// Accept is part of net.Listener.
func (l handedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.acceptor.handed:
		return l.acceptor.resources.NewConn(conn.Conn, conn.sentinel, conn.plain), nil
	case <-l.acceptor.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close is part of net.Listener. It is a no-op, because the server's context unblocks Accept.
func (handedListener) Close() error { return nil }

// Addr is part of net.Listener.
func (handedListener) Addr() net.Addr { return &net.UnixAddr{} }
