package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/resp"
	"redoubt/server/internal/connection"
)

// While a node is behind, another one serves its clients: the whole connection is relayed, from its first byte on.
// There the client has a session like any other. Only what it asks of the node itself, such as INFO, comes back.

// errLoading is the reply of a node that is behind and finds no other one to serve its clients. Client libraries
// know the code, and try again.
var errLoading = resp.NewError("LOADING Redoubt is loading the dataset in memory")

// errMixedOwners is the reply to a CONFIG SET that two nodes would have to execute.
var errMixedOwners = resp.NewError("ERR CONFIG SET failed - this node is behind: set the parameters of the cluster and those of the " +
	"node in calls of their own")

var (
	errNotCurrent = errors.New("this node is not up to date")
	errFull       = errors.New("this node has as many clients as it may have")
)

// farewellTime is how long the last reply to a client that will not be served may take.
const farewellTime = time.Second

// openingPatience is how long a client waits for a node that opens its data, before another one serves it: most nodes
// are faster, and a relayed connection costs both nodes something until it ends.
const openingPatience = 400 * time.Millisecond

// loadingPatience is how much longer a client waits if there is no other one.
const loadingPatience = time.Second

// relayedClient describes a client to the node that serves it.
type relayedClient struct {
	Network, Addr, LocalAddr string
	TLS                      bool // it has connected by TLS
	Sentinel                 bool // it has connected to a port for clients of Redis Sentinel
	// Foreign: protected mode keeps it out while the default user has no password.
	Foreign bool
	// Call: the connection carries one call for the node that gets it, by a client that it has relayed. That call is
	// permitted already. Proto is the client's version of RESP.
	Call  bool
	Proto int32
	// BySentinel: that call is one of a Redis Sentinel: see session.isSentinel.
	BySentinel bool
	// Ended: the node that serves this client has ended its connection. It tells the node that relays the client, which
	// may be waiting until the client reads.
	Ended bool
}

// relayedConn is the connection of a client that has connected to another node.
type relayedConn struct {
	net.Conn
	relayedClient
	from uint64 // that node
}

// shownAddr is an address as another node has seen it.
type shownAddr struct{ network, text string }

func (a shownAddr) Network() string { return a.network }
func (a shownAddr) String() string  { return a.text }

// RemoteAddr returns the address of the client.
func (c *relayedConn) RemoteAddr() net.Addr { return shownAddr{c.Network, c.Addr} }

// LocalAddr returns the address that the client has connected to.
func (c *relayedConn) LocalAddr() net.Addr { return shownAddr{c.Network, c.relayedClient.LocalAddr} }

// IsTLS is for connection.Conn.
func (c *relayedConn) IsTLS() bool { return c.TLS }

// SyscallConn is part of syscall.Conn.
func (c *relayedConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// CloseWrite tells the client that nothing more comes.
func (c *relayedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// isCall says whether this is a call of a client that this node has relayed.
func (c *relayedConn) isCall() bool { return c != nil && c.Call }

// isClient says whether this is a client of another node.
func (c *relayedConn) isClient() bool { return c != nil && !c.Call }

// takeRelayed serves a client that another node relays. The engine calls it.
func (s *Server) takeRelayed(from uint64, about []byte, conn net.Conn) error {
	c := &relayedConn{Conn: conn, from: from}
	if err := json.Unmarshal(about, &c.relayedClient); err != nil {
		return err
	}
	if c.Ended {
		s.endRelayed(&c.relayedClient)
		return conn.Close()
	}
	if !c.Call && !s.engine.Current() {
		return errNotCurrent
	}
	s.mu.Lock()
	serving, full := s.listeners != nil, s.isFull()
	s.mu.Unlock()
	switch {
	case full && !c.Call:
		return errFull
	case !serving || !s.serveHere(arrival{c, c.Sentinel}):
		return net.ErrClosed
	}
	return nil
}

// serveHere gives a connection that did not come from a listener a session. If the server is closed it closes the
// connection and returns false.
func (s *Server) serveHere(conn arrival) bool {
	select {
	case s.handed <- conn:
		return true
	case <-s.ctx.Done():
		_ = conn.Close()
		return false
	}
}

// handedListener is the listener of the connections for serveHere.
type handedListener struct{ server *Server }

// Accept is part of net.Listener.
func (l handedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.server.handed:
		return l.server.newConn(conn), nil
	case <-l.server.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close is part of net.Listener. The server's context ends Accept.
func (handedListener) Close() error { return nil }

// Addr is part of net.Listener.
func (handedListener) Addr() net.Addr { return shownAddr{} }

// IsReady says whether this node may serve a client that connects now: it has started, and is not behind.
func (s *Server) IsReady() bool { return s.hasStarted() && !s.engine.Behind() }

// hasStarted says whether the node has its data and knows whether it is behind. Then this server has the users.
func (s *Server) hasStarted() bool {
	select {
	case <-s.engine.Started():
		s.loadUsers()
		return true
	default:
		return false
	}
}

// place finds out who serves a client that has connected before this node was ready. The client waits while the node
// starts. If that takes long, or the node is behind then, another one serves the client, for as long as the connection
// lasts. Without another one the client hears that this one is loading.
func (s *Server) place(a arrival) {
	conn := a.Conn
	if !s.addUnplaced(conn) {
		s.serveHere(a) // accept refuses it
		return
	}
	defer s.removeUnplaced(conn)
	client := a
	if !s.hasStarted() {
		if a.sentinel && s.relay(a) { // whoever asks for the leader can't wait
			return
		}
		if !s.awaitDone(s.engine.Opened(), openingPatience) && s.ctx.Err() == nil && s.relay(a) {
			return
		}
		if !s.awaitDone(s.engine.Started(), s.loadingPatience) {
			client.Conn = s.answerLoading(conn)
		}
		if client.Conn == nil || endIfLeft(client.Conn) {
			return
		}
		s.loadUsers()
	}
	if s.engine.Behind() && s.relay(client) {
		return
	}
	s.removeUnplaced(conn) // it counts as a client from now on
	s.serveHere(client)
}

// awaitDone waits for a channel to be closed, but no longer than limit, unless that is 0. It is false if the channel is
// still open, also when the server closes.
func (s *Server) awaitDone(done <-chan struct{}, limit time.Duration) bool {
	var late <-chan time.Time
	if limit > 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-done:
		return true
	case <-late:
	case <-s.ctx.Done():
	}
	return false
}

// relay has another node serve a client until the connection ends. It is false if there is none.
func (s *Server) relay(a arrival) bool {
	asked, conn := time.Now(), a.Conn
	carry, err := s.engine.Relay(0, s.describeRelayed(a), connection.IsTLS(conn))
	if err != nil {
		s.log.Debug("no other node serves a client", zap.Stringer("client", conn.RemoteAddr()), zap.Error(err))
		return false
	}
	if time.Since(asked) > farewellTime {
		endIfLeft(conn) // then carry ends at once
	}
	s.stats.connections.Add(1)
	s.stats.relayed.Add(1)
	defer s.stats.relayed.Add(-1)
	carry(conn)
	return true
}

// endIfLeft ends the connection of a client that has given up while it waited. What it has sent must not be executed:
// it may send the same again.
func endIfLeft(conn net.Conn) (left bool) {
	if !connection.HasLeft(conn) {
		return false
	}
	_ = conn.SetWriteDeadline(time.Now().Add(farewellTime))
	_, _ = conn.Write(errLoading.Append(nil, 2))
	_ = conn.Close()
	return true
}

// addUnplaced counts a connection that has no session here. It is false if there are too many clients.
func (s *Server) addUnplaced(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isFull() {
		return false
	}
	s.unplaced[conn] = struct{}{}
	return true
}

func (s *Server) removeUnplaced(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unplaced, conn)
	s.noteIdle()
}

// endUnplaced ends the relayed connections after the replies to what their clients have sent, or at once.
func (s *Server) endUnplaced(atOnce bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.unplaced {
		if atOnce {
			_ = conn.Close()
		} else {
			_ = conn.SetReadDeadline(time.Unix(1, 0))
		}
	}
}

// endRelayed ends the connection of a client that another node serves.
func (s *Server) endRelayed(client *relayedClient) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.unplaced {
		if conn.RemoteAddr().String() == client.Addr && conn.LocalAddr().String() == client.LocalAddr {
			_ = conn.Close()
		}
	}
}

// endAtOwnNode has the node that the client has connected to end the connection.
func (s *session) endAtOwnNode() {
	about, _ := json.Marshal(relayedClient{Addr: s.relayed.Addr, LocalAddr: s.relayed.relayedClient.LocalAddr, Ended: true})
	if carry, err := s.server.engine.Relay(s.relayed.from, about, false); err == nil {
		carry(&carriedCall{request: bytes.NewReader(nil)})
	}
}

// describeRelayed describes a client of this node to another one.
func (s *Server) describeRelayed(a arrival) []byte {
	conn := a.Conn
	about, _ := json.Marshal(relayedClient{Network: conn.RemoteAddr().Network(), Addr: conn.RemoteAddr().String(),
		LocalAddr: conn.LocalAddr().String(), TLS: connection.IsTLS(conn), Sentinel: a.sentinel,
		Foreign: s.protected.Load() && !isLocal(conn.RemoteAddr())}) // it has plain fields only
	return about
}

// callHandler executes a command that has a handler: here, or if it is about a node, on the one that the client has
// connected to.
func (s *session) callHandler(r *route, args [][]byte) (reply resp.Reply) {
	defer func() {
		if cause := recover(); cause != nil {
			s.server.table.NotePanic(r.spec.Name, cause)
			reply = errPanicked
		}
	}()
	if !r.ofNode || !s.relayed.isClient() {
		return r.handler(s, args)
	}
	switch cluster, node := s.server.config.owners(args); {
	case cluster && node:
		return errMixedOwners
	case cluster:
		return r.handler(s, args)
	}
	return s.askOwnNode(args)
}

// askOwnNode has the node that the client has connected to execute a call that is about that node.
func (s *session) askOwnNode(args [][]byte) resp.Reply {
	call := &carriedCall{request: bytes.NewReader(connection.AppendRequest(nil, args))}
	err := s.relayCall(s.relayed.from, call, relayedClient{TLS: s.relayed.TLS, Sentinel: s.relayed.Sentinel, Proto: s.proto.Load(),
		BySentinel: s.isSentinel()})
	if errors.Is(err, os.ErrDeadlineExceeded) { // it still opens its data
		return errLoading
	}
	if err != nil {
		return errorf("the node that this client has connected to does not answer: %s", err)
	}
	switch reply := call.reply.Bytes(); {
	case len(reply) == 0: // SHUTDOWN does not answer
		s.leaving = true
		return resp.Reply{}
	case bytes.HasPrefix(reply[1:], []byte(errSentinelFollows.Text)):
		return s.refuseSentinel()
	case reply[0] == '-':
		return resp.NewError(string(bytes.TrimSuffix(reply[1:], []byte("\r\n"))))
	default:
		return resp.NewEncoded(reply)
	}
}

// relayCall has another node execute a call of this session. call is the client's end of the connection. With about.TLS, what
// it sends may only travel by TLS.
func (s *session) relayCall(to uint64, call net.Conn, about relayedClient) error {
	about.Network, about.Addr, about.LocalAddr = s.conn.RemoteAddr().Network(), s.conn.RemoteAddr().String(), s.conn.LocalAddr().String()
	about.Call = true
	text, _ := json.Marshal(about) // it has plain fields only
	carry, err := s.server.engine.Relay(to, text, about.TLS)
	if err == nil {
		carry(call)
	}
	return err
}

// carriedCall is the client's end of a connection for one call.
type carriedCall struct {
	net.Conn // nil: nothing else is used
	request  *bytes.Reader
	reply    bytes.Buffer
}

func (c *carriedCall) Read(b []byte) (int, error)      { return c.request.Read(b) }
func (c *carriedCall) Write(b []byte) (int, error)     { return c.reply.Write(b) }
func (c *carriedCall) Close() error                    { return nil }
func (c *carriedCall) SetReadDeadline(time.Time) error { return nil }
