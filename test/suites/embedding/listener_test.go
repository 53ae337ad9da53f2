package embedding_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt"
	"redoubt/server"
	"redoubt/test/nodetest"
)

// TestListener lets a program and its clients use the same node: commands, messages, and handlers of the
// program.
func TestListener(t *testing.T) {
	left := make(chan int64, 1)
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: []redoubt.Command{
		put("OWN", 2, 0), {Name: "WHOAMI", Arity: 1, Flags: redoubt.AtNode}}})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := server.New(server.Config{
		Listen: ln.Addr().String(),
		Handlers: map[string]func(*server.Client, [][]byte) redoubt.Reply{
			"WHOAMI": func(c *server.Client, _ [][]byte) redoubt.Reply {
				c.OnClose(func() { left <- c.ID() })
				return redoubt.ReplyOf([]any{c.ID(), c.DB(), n.Do(background, "GET", "k")})
			},
		},
	}, n.Table(), n.Engine())
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	dial := func() redis.Conn {
		t.Helper()
		conn, err := redis.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	c, other := dial(), dial()
	defer other.Close()
	if got, err := redis.String(c.Do("OWN", "k")); got != "OK" || err != nil {
		t.Error(got, err)
	}
	if _, err := c.Do("SELECT", 3); err != nil {
		t.Fatal(err)
	}
	id, _ := redis.Int64(c.Do("CLIENT", "ID"))
	who, err := redis.Values(c.Do("WHOAMI"))
	if err != nil || len(who) != 3 || who[0] != id || who[1] != int64(3) || string(who[2].([]byte)) != "OWN" {
		t.Errorf("WHOAMI: %v %v", who, err)
	}
	if err := n.Do(background, "WHOAMI").Err(); err == nil || !strings.Contains(err.Error(), "needs a connection") {
		t.Error(err)
	}
	if _, err := c.Do("MULTI"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Do("WHOAMI"); err == nil {
		t.Error("a handler of the program in a transaction")
	}

	chat(t, n, other, dial())

	c.Close()
	if got := <-left; got != id {
		t.Errorf("connection %d has left, not %d", got, id)
	}
	ctx, cancel := context.WithTimeout(background, time.Minute)
	defer cancel()
	if err := errors.Join(srv.Shutdown(ctx), <-served); err != nil {
		t.Error(err)
	}
}

// TestSlowOnClose: a function of OnClose delays the end of Shutdown, but no other client.
func TestSlowOnClose(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: []redoubt.Command{
		{Name: "HOLD", Arity: 1, Flags: redoubt.AtNode}}})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closing, release := make(chan struct{}), make(chan struct{})
	srv := server.New(server.Config{
		Listen: ln.Addr().String(),
		Handlers: map[string]func(*server.Client, [][]byte) redoubt.Reply{
			"HOLD": func(c *server.Client, _ [][]byte) redoubt.Reply {
				c.OnClose(func() {
					close(closing)
					<-release
				})
				return redoubt.ReplyOf("OK")
			},
		},
	}, n.Table(), n.Engine())
	go func() { _ = srv.Serve(ln) }()
	defer srv.Close()
	defer close(release)
	if _, err := nodetest.Do(ln.Addr().String(), nodetest.Patience, "HOLD"); err != nil {
		t.Fatal(err)
	}
	<-closing
	if _, err := nodetest.Do(ln.Addr().String(), nodetest.Patience, "PING"); err != nil {
		t.Fatalf("a new client is not served: %v", err)
	}
	ctx, cancel := context.WithTimeout(background, 200*time.Millisecond)
	defer cancel()
	if err := srv.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Shutdown has not waited: %v", err)
	}
}

// chat checks that the program and two clients receive each other's messages.
func chat(t *testing.T, n *redoubt.Node, other, speaks redis.Conn) {
	t.Helper()
	sub, err := n.Subscribe(background, "chat")
	if err != nil {
		t.Fatal(err)
	}
	hears := redis.PubSubConn{Conn: other}
	if err := hears.Subscribe("chat"); err != nil {
		t.Fatal(err)
	}
	hears.Receive()
	n.Do(background, "PUBLISH", "chat", "from the program")
	if m, ok := hears.ReceiveWithTimeout(time.Minute).(redis.Message); !ok || string(m.Data) != "from the program" {
		t.Errorf("a client hears %v", m)
	}
	defer speaks.Close()
	if _, err := speaks.Do("PUBLISH", "chat", "from a client"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"from the program", "from a client"} {
		if m := <-sub.Messages(); m.Text != want {
			t.Errorf("the program hears %q, not %q", m.Text, want)
		}
	}
}

// A Caller cannot repeat the rest of a request, as a session does after a costly read with a large reply.
func TestCallerKeepsCallsTogether(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir()})
	srv := server.New(server.Config{}, n.Table(), n.Engine())
	defer srv.Close()
	caller, err := srv.Guest(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	read, write := bytes.Fields([]byte("EVAL_RO return(string.rep('x',5e6)) 0")), bytes.Fields([]byte("INCR n"))
	replies := caller.DoAll(0, false, read, write)
	if replies[0].IsError() || replies[1].Int != 1 {
		t.Errorf("the replies are %.100q and %q", replies[0].Text, replies[1].Text)
	}
}
