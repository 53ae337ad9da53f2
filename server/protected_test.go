package server

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"redoubt/internal/command"
	"redoubt/server/internal/admission/protected"
	"redoubt/test/tier"
)

// farListener makes clients appear to connect from another machine.
type farListener struct{ net.Listener }

func (l farListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return farConn{conn.(*net.TCPConn)}, nil
}

type farConn struct{ *net.TCPConn }

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// startFar starts a server in protected mode. Clients of the returned address appear to be on another machine.
func startFar(t *testing.T, cfg Config, secret bool) (*testServer, string) {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	var listeners []net.Listener
	for range 2 {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, ln)
	}
	engine := newFakeEngine()
	engine.secret = secret
	s := &testServer{New(cfg, table, engine), engine, listeners[0].Addr().String(), ""}
	far := listeners[1].Addr().String()
	served := make(chan error, 1)
	go func() { served <- s.Serve(s.asFlagged(t, listeners[0]), farListener{listeners[1]}) }()
	t.Cleanup(func() {
		awaitServing(t, s.acceptor)
		_ = s.Close()
		<-served
	})
	return s, far
}

func dialFar(t *testing.T, addr string) *client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	return &client{conn, t, bufio.NewReader(conn)}
}

var (
	challengeCall = request("RAFT", "CHALLENGE", strings.Repeat("0", 64))
	joinWithProof = request("RAFT", "JOIN", "host:1", "host:2", "5", "1", "nonce", "challenge", "proof")
	deniedReply   = "-" + protected.ErrDenied.Text + "\r\n"
)

// In a cluster with a secret, protected mode allows the two calls that a joining node makes, and no others.
func TestProtectedModeLetsNodesJoin(t *testing.T) {
	s, far := startFar(t, Config{}, true)
	for _, text := range []string{
		request("PING"), "PING\r\n", request("AUTH", "x"), request("HELLO", "3"),
		request("HELLO", "3", "AUTH", "default", "x"), request("QUIT"),
		request("RESET"), request("NOSUCH"), request("GET"), request("CLIENT", "REPLY", "OFF"), request("RAFT"),
		request("RAFT", "NODES"),
		request("RAFT", "CHALLENGE"), request("RAFT", "JOIN", "host:1", "host:2", "5", "1"),
		request("RAFT", "ADD", "1", "host:1"),
		request("MULTI"), request("SUBSCRIBE", "c"), request("EVAL", "return 1", "0"),
		request("CONFIG", "SET", "protected-mode", "no"),
		"POST / HTTP/1.1\r\n", "*11\r\n", "*2\r\n$4\r\nPING\r\n$16385\r\n", "*1000000000\r\n",
		strings.Repeat("x", 70_000),
	} {
		c := dialFar(t, far)
		c.send(text)
		c.want(deniedReply)
		c.wantClosed()
	}
	c := dialFar(t, far)
	c.send(challengeCall)
	c.want(fmt.Sprintf("+%q\r\n", []string{"RAFT", "CHALLENGE", strings.Repeat("0", 64)}))
	c.send(joinWithProof)
	c.want(fmt.Sprintf("+%q\r\n", []string{
		"RAFT", "JOIN", "host:1", "host:2", "5", "1", "nonce", "challenge", "proof",
	}))
	c.send(challengeCall)
	c.want(deniedReply)
	c.wantClosed()
	for _, second := range []string{request("PING"), request("RAFT", "STATUS")} {
		c = dialFar(t, far)
		c.send(challengeCall)
		c.reply()
		c.send(second)
		c.want(deniedReply)
		c.wantClosed()
	}
	if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
		t.Errorf("a client on this machine: %q", got)
	}
}

// Without a secret, protected mode refuses clients when they connect, as Redis does.
func TestProtectedModeWithoutSecret(t *testing.T) {
	_, far := startFar(t, Config{}, false)
	c := dialFar(t, far)
	c.want(deniedReply)
	c.wantClosed()
}

// The number of connections that may only join is limited. The oldest is closed first. They don't count towards
// maxclients.
func TestJoiningConnectionsAreLimited(t *testing.T) {
	s, far := startFar(t, Config{MaxClients: 1}, true)
	var all []*client
	for range joiningMax + 10 {
		all = append(all, dialFar(t, far))
	}
	for _, c := range all[:10] {
		c.wantClosed()
	}
	last := all[len(all)-1]
	last.send(challengeCall)
	last.want("+[")
	if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
		t.Errorf("a client on this machine: %q", got)
	}
}

// A connection that may only join stays restricted when protected mode ends. Later ones are not.
func TestProtectedModeCountsWhenConnecting(t *testing.T) {
	s, far := startFar(t, Config{}, true)
	c := dialFar(t, far)
	c.send(challengeCall)
	c.reply()
	s.protection.On.Store(false)
	c.send(request("PING"))
	c.want(deniedReply)
	c = dialFar(t, far)
	c.send(request("PING"))
	c.want("+PONG\r\n")
}

// startWithPassword starts a server whose clients must log in within a timeout.
func startWithPassword(t *testing.T, cfg Config, timeout time.Duration) *testServer {
	t.Helper()
	cfg.RequirePass = "sesame"
	s := startServer(t, cfg)
	s.clients.mu.Lock()
	s.acceptor.loginTimeout = timeout
	s.clients.mu.Unlock()
	return s
}

// A client that does not log in within the timeout is disconnected, even if it sends other commands.
func TestLoginTimeout(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("waits for the timeout of logins")
	}
	t.Parallel()
	s := startWithPassword(t, Config{}, 5*time.Second) // longer than one call takes on a busy machine
	known := s.dial(t)
	idle := s.dial(t)
	busy := s.dial(t)
	if got := known.call("AUTH", "sesame"); got != "+OK\r\n" {
		t.Fatalf("AUTH: %q", got)
	}
	if got := busy.call("GET", "k"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Fatalf("GET: %q", got)
	}
	busy.send("*1000")
	idle.wantClosed()
	busy.wantClosed()
	if got := known.call("PING"); got != "+PONG\r\n" {
		t.Errorf("the client that has logged in: %q", got)
	}
}

// Clients that have not logged in may use only a part of maxclients, so that others can still log in.
func TestClientsWithoutLoginAreLimited(t *testing.T) {
	s := startWithPassword(t, Config{MaxClients: 40}, time.Hour)
	known := s.dial(t)
	if got := known.call("AUTH", "sesame"); got != "+OK\r\n" {
		t.Fatalf("AUTH: %q", got)
	}
	var all []*client
	for range 30 {
		c := s.dial(t)
		if got := c.call("PING"); !strings.HasPrefix(got, "-NOAUTH") { // the server has registered it, also with TLS
			t.Fatalf("PING: %q", got)
		}
		all = append(all, c)
	}
	for _, c := range all[:10] {
		c.wantClosed()
	}
	for _, c := range append(all[10:], known) {
		if got := c.call("AUTH", "sesame"); got != "+OK\r\n" {
			t.Errorf("AUTH: %q", got)
		}
	}
	for range 5 { // the clients above have logged in, so they no longer count towards the limit
		if got := s.dial(t).call("AUTH", "sesame"); got != "+OK\r\n" {
			t.Errorf("AUTH: %q", got)
		}
	}
}
