package server

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/socket/connection"
)

// relayTo waits until both servers serve, and makes the engine of a server relay its clients to another one, and that
// one ask it about itself.
func (s *testServer) relayTo(t *testing.T, other *testServer) {
	awaitServing(t, s.acceptor)
	awaitServing(t, other.acceptor)
	carryTo := func(from uint64, target *testServer) func(uint64, []byte) (func(net.Conn), error) {
		return func(_ uint64, about []byte) (func(net.Conn), error) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return nil, err
			}
			defer ln.Close()
			near, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				return nil, err
			}
			far, err := ln.Accept()
			if err == nil {
				err = target.engine.takeRelayed(from, about, far)
			}
			return func(client net.Conn) { carry(client, near.(*net.TCPConn)) }, err
		}
	}
	s.engine.set(func(*nodeinfo.Status) { s.engine.relay = carryTo(1, other) })
	other.engine.set(func(*nodeinfo.Status) { other.engine.relay = carryTo(2, s) })
}

// carry does what a transport.Relay does.
func carry(client net.Conn, peer *net.TCPConn) {
	go func() {
		_, _ = io.Copy(peer, struct{ io.Reader }{client})
		_ = peer.CloseWrite()
	}()
	_, _ = io.Copy(struct{ io.Writer }{client}, peer)
	if half, ok := client.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_ = client.Close()
	_ = peer.Close()
}

// unplaced counts the connections that wait for the node, or that another node serves.
func (s *testServer) unplaced() int {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	return len(s.clients.unplaced)
}

// TestRelayedSession: the clients of a node that is behind have their sessions on another one, under their own
// addresses. What they ask about the node comes from the node itself.
func TestRelayedSession(t *testing.T) {
	behind, current := startServer(t, Config{}), startServer(t, Config{MaxClients: 77})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	c := behind.dial(t)
	c.send(request("SET", "k", "v") + request("GET", "k"))
	c.want("+OK\r\n$1\r\nv\r\n")
	if got := current.dial(t).call("GET", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("the other server has %q", got)
	}
	if list := c.call("CLIENT", "LIST"); !strings.Contains(list,
		"addr="+c.LocalAddr().String()+" laddr="+behind.addr+" ") {
		t.Errorf("CLIENT LIST: %s", list)
	}
	if info := c.call("INFO", "clients",
		"persistence"); !strings.Contains(info, "relayed_clients:1\r\nmaxclients:10000\r\n") ||
		!strings.Contains(info, "loading:0\r\n") {
		t.Errorf("INFO: %s", info)
	}
	c.send(request("MULTI") + request("CONFIG", "GET", "maxclients") + request("GET", "k") + request("EXEC"))
	c.want("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n*2\r\n$10\r\nmaxclients\r\n$5\r\n10000\r\n$1\r\nv\r\n")
	if got := c.call("CONFIG", "SET", "maxmemory", "0", "maxclients", "55"); got != "-"+
		"ERR CONFIG SET failed - this node is behind: set the parameters of the cluster and those of the "+
		"node in separate commands"+"\r\n" {
		t.Errorf("parameters of two owners: %q", got)
	}
	if got := c.call("CONFIG", "SET", "maxclients", "none"); !strings.HasPrefix(got, "-ERR CONFIG SET failed") {
		t.Errorf("an error of the origin: %q", got)
	}
	c.send(request("QUIT"))
	c.want("+OK\r\n")
	c.wantClosed()
	eventually(t, "nobody is relayed", func() bool { return behind.Figures().Relayed == 0 })
	behind.engine.behind.Store(false)
	if got := behind.dial(t).call("GET", "k"); got != "$-1\r\n" {
		t.Errorf("a node that has caught up serves its clients itself, but the reply is %q", got)
	}
}

// TestLoading: without another node, one that is behind executes nothing and says so, in INFO as well.
func TestLoading(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	s.engine.behind.Store(true)
	c := s.dial(t)
	loading := "-" + commands.ErrLoading.Text + "\r\n"
	for _, call := range [][]string{{"PING"}, {"SET", "k", "v"}, {"GET", "k"}, {"BLPOP", "k", "0"},
		{"PUBLISH", "c", "m"}, {"EVAL", "return 1", "0"}, {"CONFIG", "SET", "maxmemory", "1gb"},
		{"AUTH", "new", "password"}, {"AUTH", "password"},
		{"CONFIG", "SET", "maxclients", "5"}, {"CLIENT", "LIST"}, {"SHUTDOWN"}} {
		if got := c.call(call...); got != loading {
			t.Errorf("%s: %q", call, got)
		}
	}
	if got := c.call("INFO", "persistence"); !strings.Contains(got, "loading:1\r\n") {
		t.Errorf("INFO: %s", got)
	}
	if n := len(s.engine.requests); n > 0 {
		t.Errorf("%d requests were executed", n)
	}
	s.engine.behind.Store(false)
	if got := c.call("SET", "k", "v"); got != "+OK\r\n" {
		t.Errorf("after loading: %q", got)
	}
}

// TestStartingNode: clients wait until the node knows whether it is behind. What one has sent that has given up
// meanwhile is not executed.
func TestStartingNode(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	s.acceptor.loadingTimeout = time.Hour
	opened, started := make(chan struct{}), make(chan struct{})
	s.engine.set(func(*nodeinfo.Status) { s.engine.opened, s.engine.started = opened, started })
	patient, gone := s.dial(t), s.dial(t)
	patient.send(request("SET", "k", "patient"))
	gone.send(request("SET", "k", "gone"))
	eventually(t, "both have waited", func() bool { return s.engine.relays.Load() == 2 })
	gone.Close()
	eventually(t, "the end has arrived", func() (left bool) {
		s.clients.eachUnplaced(func(conn net.Conn) { left = left || connection.HasLeft(conn) })
		return left
	})
	close(opened)
	close(started)
	patient.want("+OK\r\n")
	eventually(t, "both are placed", func() bool { return s.unplaced() == 0 })
	if n := len(s.engine.requests); n != 1 {
		t.Errorf("%d requests were executed", n)
	}
}

// TestOpeningNode: while a node opens its data, another one serves its clients. Without another one they wait.
func TestOpeningNode(t *testing.T) {
	opening, current := startServer(t, Config{}), startServer(t, Config{})
	opening.acceptor.loadingTimeout = time.Hour
	opened, started := make(chan struct{}), make(chan struct{})
	opening.engine.set(func(*nodeinfo.Status) { opening.engine.opened, opening.engine.started = opened, started })
	waits := opening.dial(t)
	waits.send(request("SET", "k", "own"))
	eventually(t, "no other node was found", func() bool { return opening.engine.relays.Load() > 0 })
	opening.relayTo(t, current)
	if got := opening.dial(t).call("SET", "k", "relayed"); got != "+OK\r\n" {
		t.Errorf("while the node opens its data: %q", got)
	}
	close(opened)
	close(started)
	waits.want("+OK\r\n")
	for want, s := range map[string]*testServer{"own": opening, "relayed": current} {
		if got := s.dial(t).call("GET", "k"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestRelayBounds: relayed clients count for maxclients on both nodes, and protected mode is that of the node which
// they have connected to.
func TestRelayBounds(t *testing.T) {
	behind, far := startFar(t, Config{MaxClients: 2}, false)
	current := startServer(t, Config{Unprotected: true})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	c := dialFar(t, far)
	c.want(deniedReply)
	c.wantClosed()
	eventually(t, "nobody is relayed", func() bool { return behind.Figures().Relayed == 0 && behind.unplaced() == 0 })
	for range 2 {
		if got := behind.dial(t).call("PING"); got != "+PONG\r\n" {
			t.Errorf("PING: %q", got)
		}
	}
	c = behind.dial(t)
	c.want("-ERR max number of clients reached\r\n")
	if err := current.engine.takeRelayed(1, []byte("{"), nil); err == nil {
		t.Error("a malformed description is accepted")
	}
	current.engine.behind.Store(true)
	if err := current.engine.takeRelayed(1, []byte("{}"), nil); !errors.Is(err, errNotCurrent) {
		t.Errorf("a server that is behind takes clients: %v", err)
	}
}

// TestRelayedClientThatReadsNothing: the node that relays a client waits until the client reads. The end of the session
// on the other node ends the connection all the same.
func TestRelayedClientThatReadsNothing(t *testing.T) {
	behind, current := startServer(t, Config{}), startServer(t, Config{})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	c := behind.dial(t)
	c.send(request("SET", "k", strings.Repeat("v", 1<<20)))
	c.want("+OK\r\n")
	id := strings.TrimPrefix(strings.TrimSpace(c.call("CLIENT", "ID")), ":")
	c.send(strings.Repeat(request("GET", "k"), 50))
	admin := current.dial(t)
	eventually(t, "replies wait for the client", func() bool {
		return !strings.Contains(admin.call("CLIENT", "LIST", "ID", id), " oll=0 ")
	})
	if got := admin.call("CLIENT", "KILL", "ID", id); got != ":1\r\n" {
		t.Fatalf("CLIENT KILL: %q", got)
	}
	eventually(t, "nobody is relayed", func() bool { return behind.Figures().Relayed == 0 })
}

// A client gets the same demand for a login from the node that serves it as from the node that it has connected to.
func TestRelayBetweenLockedAndOpenNodes(t *testing.T) {
	const open, off = "user default on nopass ~* &* +@all", "user default off nopass\nuser ann on >secret ~* &* +@all"
	file := filepath.Join(t.TempDir(), "users.acl")
	if err := os.WriteFile(file, []byte(off+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		own, other  Config
		users, want string
		relayed     int64
	}{
		"the origin is locked":     {Config{RequirePass: "sesame"}, Config{}, open, "-NOAUTH", 0},
		"by a file":                {Config{ACLFile: file}, Config{}, open, "-NOAUTH", 0},
		"the other node is locked": {Config{}, Config{RequirePass: "sesame"}, open, "-LOADING", 0},
		"both are locked":          {Config{RequirePass: "sesame"}, Config{RequirePass: "sesame"}, open, "-NOAUTH", 1},
		"the default user is off":  {Config{ACLFile: file}, Config{}, off, "-NOAUTH", 1},
	} {
		t.Run(name, func(t *testing.T) {
			noLeader := func(e *fakeEngine) { e.status.Leader = 0 } // so that the locks remain
			own, other := startNode(t, 1, c.own, noLeader), startNode(t, 2, c.other, noLeader)
			own.setUsers(t, 1, c.users)
			other.setUsers(t, 1, c.users)
			own.relayTo(t, other)
			own.engine.behind.Store(true)
			if got := own.dial(t).call("GET", "k"); !strings.HasPrefix(got, c.want) ||
				int64(own.Figures().Relayed) != c.relayed {
				t.Errorf("%d clients are relayed, and the reply is %.40q", own.Figures().Relayed, got)
			}
		})
	}
}

// Most settings files of Redis say replica-read-only yes.
func TestVoterRelaysDespiteReplicaReadOnly(t *testing.T) {
	readOnly := func(e *fakeEngine) { e.replicaReadOnly = true }
	behind, current := startNode(t, 1, Config{}, readOnly), startServer(t, Config{})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	if got := behind.dial(t).call("SET", "k", "v"); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// The client's wait may end just before the node learns that it is behind.
func TestClientOfSlowStartIsRelayed(t *testing.T) {
	starting, current := startServer(t, Config{}), startServer(t, Config{})
	starting.relayTo(t, current)
	starting.acceptor.loadingTimeout = time.Nanosecond
	starting.engine.set(func(*nodeinfo.Status) { starting.engine.started = make(chan struct{}) })
	c := starting.dial(t)
	c.send(request("SET", "k", "v"))
	c.want("+OK\r\n")
}
