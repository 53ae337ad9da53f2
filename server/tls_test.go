package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"flag"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/command"
	"redoubt/test/certs"
	"redoubt/test/tier"
	"redoubt/wire"
)

// overTLS makes all tests that use startServer and dial connect with TLS: go test ./server -args -tls.
var overTLS = flag.Bool("tls", false, "clients connect with TLS")

var (
	testCA    *wire.Certs
	testCAOne sync.Once
)

// testCerts returns certificates for both servers and clients.
func testCerts(t testing.TB) *wire.Certs {
	t.Helper()
	testCAOne.Do(func() {
		ca := certs.NewCA(t, "ca")
		p := ca.Issue("both", time.Now().Add(24*time.Hour))
		var err error
		if testCA, err = wire.LoadCerts(wire.Files{Cert: p.Cert, Key: p.Key, CA: ca.File}, zap.NewNop()); err != nil {
			t.Fatal(err)
		}
	})
	return testCA
}

// onEventLoops makes event loops serve all sessions of these tests from the first call on:
// go test ./server -args -eventloops.
var onEventLoops = flag.Bool("eventloops", false, "event loops serve sessions from the first call on")

// startWithoutTLS ignores the tests' flag -tls: event loops do not serve TLS.
func startWithoutTLS(t *testing.T) *testServer {
	disableTLS(t)
	return startServer(t, Config{})
}

// disableTLS overrides the flag -tls for one test.
func disableTLS(t *testing.T) {
	before := *overTLS
	*overTLS = false
	t.Cleanup(func() { *overTLS = before })
}

// asFlagged applies the flags -tls and -eventloops to a server and its listener.
func (s *Server) asFlagged(t testing.TB, ln net.Listener) net.Listener {
	if *onEventLoops {
		s.loops.attachAfter = 0
	}
	if *overTLS {
		return s.Secure(ln, testCerts(t).Server(wire.AuthYes, tls.VersionTLS12))
	}
	return ln
}

// startSecureServer starts a server with a plain and a TLS listener. It returns the address of the latter.
func startSecureServer(t *testing.T, cfg Config) (*testServer, string) {
	t.Helper()
	return startServerWithTLS(t, cfg, testCerts(t).Server(wire.AuthYes, tls.VersionTLS12))
}

func startServerWithTLS(t *testing.T, cfg Config, security *tls.Config) (*testServer, string) {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	var listeners [2]net.Listener
	for i := range listeners {
		if listeners[i], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
	}
	engine := newFakeEngine()
	plain, secure := listeners[0].Addr().String(), listeners[1].Addr().String()
	cfg.Listen, cfg.TLS.Listen = plain, secure
	s := &testServer{New(cfg, table, engine), engine, plain, ""}
	served := make(chan error, 1)
	go func() {
		served <- s.Serve(listeners[0], s.Secure(listeners[1], security))
	}()
	t.Cleanup(func() {
		awaitServing(t, s.acceptor)
		if err := s.Close(); err != nil {
			t.Error("close:", err)
		}
		if err := <-served; err != nil {
			t.Error("serve:", err)
		}
	})
	return s, secure
}

// dialSecure connects with TLS.
func dialSecure(t *testing.T, addr string) *client {
	t.Helper()
	return dialWithTLS(t, addr, testCerts(t).Client(tls.VersionTLS12))
}

func dialWithTLS(t *testing.T, addr string, security *tls.Config) *client {
	t.Helper()
	conn, err := tls.Dial("tcp", addr, security)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	c := dialAddr(t, addr) // for its reader and its methods
	c.Conn.Close()
	c.Conn = conn
	c.in.Reset(conn)
	return c
}

func TestTLSClients(t *testing.T) {
	s, addr := startSecureServer(t, Config{})
	c, plain := dialSecure(t, addr), dialAddr(t, s.addr)
	if got := c.call("SET", "k", "v"); got != "+OK\r\n" {
		t.Fatal(got)
	}
	if got := plain.call("GET", "k"); got != "$1\r\nv\r\n" {
		t.Error(got)
	}
	s.engine.record = true
	c.send(strings.Repeat(request("SET", "a", "1"), 100)) // in a few TLS records
	for range 100 {
		c.want("+OK\r\n")
	}
	if n := len(s.engine.requests); n > 10 {
		t.Errorf("a pipeline of 100 calls became %d requests", n)
	}
	if got := plain.call("CLIENT", "LIST"); !strings.Contains(got, "laddr="+addr) || strings.Contains(got, "fd=-1") {
		t.Errorf("CLIENT LIST: %s", got)
	}
	if got := plain.call("CONFIG", "GET", "tls-port"); !strings.HasSuffix(addr, ":"+strings.Split(got, "\r\n")[4]) {
		t.Errorf("tls-port: %q, at %s", got, addr)
	}
}

// TestTLSLargeReplies: replies that exceed the socket buffers arrive complete and in order, even if the
// client sends all calls first.
func TestTLSLargeReplies(t *testing.T) {
	_, addr := startSecureServer(t, Config{})
	c := dialSecure(t, addr)
	value := strings.Repeat("0123456789abcdef", 20_000)
	c.call("SET", "k", value)
	const calls = 300 // 96 MB
	c.send(strings.Repeat(request("GET", "k")+request("PING"), calls))
	for range calls {
		c.want("$" + strconv.Itoa(len(value)) + "\r\n" + value + "\r\n+PONG\r\n")
	}
	for _, size := range []int{1, 4095, 4096, 16383, 16384, 16385, 65535, 65536, 1 << 20} {
		v := strings.Repeat("x", size)
		c.call("SET", "s", v)
		if got := c.call("GET", "s"); got != "$"+strconv.Itoa(size)+"\r\n"+v+"\r\n" {
			t.Fatalf("a value of %d bytes came as %d", size, len(got))
		}
	}
}

// TestTLSClientWhoLeaves: the server notices when a client with a blocking call disconnects, with or without
// a TLS close message, even if the client has sent more commands.
func TestTLSClientWhoLeaves(t *testing.T) {
	s, addr := startSecureServer(t, Config{})
	for name, leave := range map[string]func(c *client){
		"with a TLS close message": func(c *client) { c.Close() },
		"TCP only":                 func(c *client) { c.Conn.(*tls.Conn).NetConn().Close() },
	} {
		t.Run(name, func(t *testing.T) {
			c := dialSecure(t, addr)
			c.send(request("WAIT", "2", "0") + request("PING"))
			eventually(t, "the call waits", func() bool { return s.blockedClients() == 1 })
			c.send(request("PING"))
			leave(c)
			eventually(t, "the server notices the disconnect", func() bool {
				return s.blockedClients() == 0 && s.clients.count() == 0
			})
		})
	}
	c := dialSecure(t, addr)
	c.send(request("WAIT", "2", "50") + request("PING"))
	c.want(":1\r\n+PONG\r\n")
	c.send(request("WAIT", "2", "0"))
	eventually(t, "the call waits", func() bool { return s.blockedClients() == 1 })
	other := dialSecure(t, addr)
	if got := other.call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"); got != ":1\r\n" {
		t.Errorf("CLIENT KILL: %q", got)
	}
	c.wantClosed()
}

// TestTLSPushes: a subscriber receives messages while it is idle, and can still send commands.
func TestTLSPushes(t *testing.T) {
	s, addr := startSecureServer(t, Config{})
	c, plain := dialSecure(t, addr), dialAddr(t, s.addr)
	c.call("HELLO", "3")
	c.call("SUBSCRIBE", "news")
	for i := range 200 {
		s.broker.Local.Publish("news", strconv.Itoa(i))
	}
	for i := range 200 {
		text := strconv.Itoa(i)
		c.want(">3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$" + strconv.Itoa(len(text)) + "\r\n" + text + "\r\n")
	}
	if got := c.call("PING"); got != "+PONG\r\n" {
		t.Errorf("PING: %q", got)
	}
	_ = plain
}

// TestTLSProtocolError: the client receives the error before the server closes the connection.
func TestTLSProtocolError(t *testing.T) {
	_, addr := startSecureServer(t, Config{})
	c := dialSecure(t, addr)
	c.send("*1\r\n$1000000000000\r\n")
	c.want("-ERR Protocol error: invalid bulk length\r\n")
	c.wantClosed()
	full, fullAddr := startSecureServer(t, Config{MaxClients: 1})
	dialAddr(t, full.addr).call("PING")
	d := dialSecure(t, fullAddr)
	d.want("-ERR max number of clients reached\r\n")
	d.wantClosed()
}

// TestTLSIntruders: connections that fail the TLS handshake are closed and are not counted as clients.
func TestTLSIntruders(t *testing.T) {
	core, logged := observer.New(zap.InfoLevel)
	s, addr := startSecureServer(t, Config{Logger: zap.New(core)})
	plain := func(text string) string {
		t.Helper()
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, text)
		_ = conn.SetReadDeadline(time.Now().Add(20 * time.Second))
		answer, err := io.ReadAll(conn)
		if e, ok := err.(net.Error); ok && e.Timeout() {
			t.Errorf("%.20q: the connection stays open", text)
		}
		return string(answer)
	}
	for _, text := range []string{
		"PING\r\n", request("SET", "k", "v"), "GET / HTTP/1.1\r\n\r\n",
		"\x16\x03\x01\xff\xff" + strings.Repeat("x", 70000),
	} {
		if answer := plain(text); strings.Contains(answer, "OK") || strings.Contains(answer, "PONG") ||
			strings.Contains(answer, "ERR") {
			t.Errorf("%.20q gets a reply: %q", text, answer)
		}
	}
	other := certs.NewCA(t, "other")
	for name, cfg := range map[string]*tls.Config{
		"a certificate of another CA": other.Client(other.Issue("x", time.Now().Add(time.Hour))),
		"no certificate":              {},
		"TLS 1.1":                     {MaxVersion: tls.VersionTLS11},
	} {
		cfg.InsecureSkipVerify = true
		conn, err := tls.Dial("tcp", addr, cfg)
		if err == nil {
			_, _ = io.WriteString(conn, "PING\r\n")
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		if err == nil {
			t.Errorf("%s: the connection is accepted", name)
		}
	}
	if s.clients.count() != 0 || s.recorder.Stats.Load(metric.Connections) != 0 {
		t.Error("failed connections are counted as clients")
	}
	if n := logged.Len(); n == 0 || n > 20 {
		t.Errorf("%d lines were logged", n)
	}
}

// TestTLSSlowHandshakes: clients can connect while more handshakes hang than may run at once. Those are closed.
func TestTLSSlowHandshakes(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("waits for the timeout of handshakes")
	}
	t.Parallel()
	const hanging = 80
	s, addr := startSecureServer(t, Config{ClientsPossible: 100})
	var ended atomic.Int32
	var all sync.WaitGroup
	opened := make(chan struct{}, hanging)
	for range hanging {
		all.Go(func() {
			conn, err := net.Dial("tcp", addr)
			opened <- struct{}{}
			if err != nil {
				return
			}
			defer conn.Close()
			_, _ = conn.Write([]byte{0x16, 3})
			_ = conn.SetReadDeadline(time.Now().Add(60 * time.Second))
			_, err = conn.Read(make([]byte, 1))
			if e, ok := err.(net.Error); !ok || !e.Timeout() {
				ended.Add(1)
			}
		})
	}
	for range hanging {
		<-opened
	}
	if got := dialSecure(t, addr).call("PING"); got != "+PONG\r\n" {
		t.Error(got)
	}
	all.Wait()
	if s.recorder.Stats.Load(metric.RejectedConnections) == 0 {
		t.Error("the aborted handshakes are not counted")
	}
	if ended.Load() != hanging {
		t.Errorf("%d of %d hanging connections were closed", ended.Load(), hanging)
	}
	if s.clients.count() > 1 {
		t.Errorf("%d clients are counted, want at most 1", s.clients.count())
	}
}

// TestTLSToPlainPort: a TLS client on the plain port fails the handshake, and the server goes on.
func TestTLSToPlainPort(t *testing.T) {
	s, _ := startSecureServer(t, Config{})
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
	if conn, err := dialer.DialContext(ctx, "tcp", s.addr); err == nil {
		conn.Close()
		t.Error("the plain port accepts TLS")
	}
	if got := dialAddr(t, s.addr).call("PING"); got != "+PONG\r\n" {
		t.Error(got)
	}
}

// TestSecureSocketKeepsOrder: TLS records stay in order when the socket accepts only a few bytes at a time.
func TestSecureSocketKeepsOrder(t *testing.T) {
	_, addr := startSecureServer(t, Config{})
	c := dialSecure(t, addr)
	_ = c.Conn.(*tls.Conn).NetConn().(*net.TCPConn).SetReadBuffer(64 << 10)
	var want bytes.Buffer
	var calls strings.Builder
	for i := range 20_000 {
		text := strconv.Itoa(i) + strings.Repeat("-", i%700)
		calls.WriteString(request("PING", text))
		want.WriteString("$" + strconv.Itoa(len(text)) + "\r\n" + text + "\r\n")
	}
	go func() { _, _ = io.WriteString(c.Conn, calls.String()) }()
	got := make([]byte, want.Len())
	if n, err := io.ReadFull(c.in, got); err != nil {
		t.Fatalf("%d of %d bytes arrived: %v", n, len(got), err)
	}
	if !bytes.Equal(got, want.Bytes()) {
		t.Error("the replies are not in order")
	}
}
