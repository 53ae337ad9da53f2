package transport_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/raftnode/transport"
	"redoubt/test/certs"
)

// tcpPair returns both ends of a connection.
func tcpPair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	ln := listen(t, "127.0.0.1:0")
	defer ln.Close()
	a, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if b, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		a.Close()
		b.Close()
	})
	return a, b
}

// TestRelayedClient: another node serves a client as if the client had connected there, however the nodes are
// protected.
func TestRelayedClient(t *testing.T) {
	ca := certs.NewCA(t, "nodes")
	for name, protect := range map[string]func() transport.Protection{
		"plain":  func() transport.Protection { return transport.Protection{} },
		"secret": func() transport.Protection { return transport.Protection{Secrets: secrets(t, secretA)} },
		"TLS": func() transport.Protection {
			return transport.Protection{
				TLS:   transport.TLSRequire,
				Certs: loadCerts(t, ca, ca.Issue("node", time.Now().Add(time.Hour))),
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := startNode(t, 1, protect()), startNode(t, 2, protect())
			clients := make(chan net.Conn, 1)
			far.SetRelayed(func(from uint64, about []byte, client net.Conn) error {
				if from != 1 || string(about) != "a client" {
					t.Errorf("node %d relays %q", from, about)
				}
				clients <- client
				return nil
			})
			near.SetPeers(map[uint64]string{2: far.addr})
			client, accepted := tcpPair(t)
			relay, err := near.Relay(t.Context(), 2, []byte("a client"), false)
			if err != nil {
				t.Fatal(err)
			}
			go relay.Carry(accepted)
			server := <-clients
			data := bytes.Repeat([]byte("0123456789"), 100_000)
			go func() {
				_, _ = client.Write(data)
				_ = client.(*net.TCPConn).CloseWrite()
			}()
			got, err := io.ReadAll(server) // to the end of what the client sends
			if err != nil || !bytes.Equal(got, data) {
				t.Fatalf("the server got %d bytes, %v", len(got), err)
			}
			go func() {
				_, _ = server.Write(data)
				_ = server.Close()
			}()
			if got, err = io.ReadAll(client); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the client got %d bytes, %v", len(got), err)
			}
		})
	}
}

// TestRelayBreaks: when one end of a relayed connection is gone, so is the other one.
func TestRelayBreaks(t *testing.T) {
	near, far := startNode(t, 1, transport.Protection{}), startNode(t, 2, transport.Protection{})
	clients := make(chan net.Conn, 1)
	far.SetRelayed(func(_ uint64, _ []byte, client net.Conn) error {
		clients <- client
		return nil
	})
	near.SetPeers(map[uint64]string{2: far.addr})
	open := func() (client, server net.Conn) {
		t.Helper()
		client, accepted := tcpPair(t)
		relay, err := near.Relay(t.Context(), 2, nil, false)
		if err != nil {
			t.Fatal(err)
		}
		go relay.Carry(accepted)
		return client, <-clients
	}
	client, server := open()
	_ = client.(*net.TCPConn).SetLinger(0)
	client.Close()
	if _, err := io.ReadAll(server); errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	client, _ = open()
	for _, n := range []*shielded{near, far} {
		n.LimitRelays(1)
		if _, err := near.Relay(t.Context(), 2, nil, false); err == nil ||
			!strings.Contains(err.Error(), "open files") {
			t.Errorf("a second relay: %v", err)
		}
		n.LimitRelays(0)
	}
	if err := far.TCP.Close(); err != nil {
		t.Fatal(err)
	}
	if got, _ := io.ReadAll(client); len(got) > 0 {
		t.Errorf("the client got %q", got)
	}
}

// TestCloseWithAStuckClient: a node that closes does not wait for a server that reads nothing, as during a blocking
// command.
func TestCloseWithAStuckClient(t *testing.T) {
	near, far := startNode(t, 1, transport.Protection{}), startNode(t, 2, transport.Protection{})
	far.SetRelayed(func(_ uint64, _ []byte, client net.Conn) error {
		t.Cleanup(func() { client.Close() })
		return nil
	})
	near.SetPeers(map[uint64]string{2: far.addr})
	client, accepted := tcpPair(t)
	relay, err := near.Relay(t.Context(), 2, nil, false)
	if err != nil {
		t.Fatal(err)
	}
	go relay.Carry(accepted)
	_ = client.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
	for chunk := make([]byte, 1<<20); err == nil; {
		_, err = client.Write(chunk)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection has ended: %v", err)
	}
	closed := make(chan error, 1)
	go func() { closed <- far.TCP.Close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(timeout):
		t.Fatal("Close does not return")
	}
}

// countingContext is a context that counts who waits for its end.
type countingContext struct {
	context.Context
	end     chan struct{}
	waiting atomic.Int32
}

func (c *countingContext) Done() <-chan struct{} { return c.end }

// AfterFunc is for context.AfterFunc.
func (c *countingContext) AfterFunc(func()) (stop func() bool) {
	c.waiting.Add(1)
	return func() bool {
		c.waiting.Add(-1)
		return true
	}
}

// TestRelayLeavesNothing: a node may ask in vain for a relay as often as clients come, in a context that lasts as long
// as the node.
func TestRelayLeavesNothing(t *testing.T) {
	near := startNode(t, 1, transport.Protection{})
	ctx := &countingContext{Context: t.Context(), end: make(chan struct{})}
	if _, err := near.Relay(ctx, 2, nil, false); err == nil {
		t.Fatal("there is no node 2")
	}
	if n := ctx.waiting.Load(); n != 0 {
		t.Errorf("after the attempt %d functions wait for the end of the node", n)
	}
}

// TestRelayRefused: a node that can't serve the clients of others says so, before it gets anything from them.
func TestRelayRefused(t *testing.T) {
	near, far := startNode(t, 1, transport.Protection{}), startNode(t, 2, transport.Protection{})
	near.SetPeers(map[uint64]string{2: far.addr})
	for _, step := range []struct {
		to      uint64
		prepare func()
		want    string
		secret  bool
	}{
		{to: 3, want: "not a peer"},
		{to: 2, want: "serves no clients"},
		{to: 2, prepare: func() {
			far.SetRelayed(func(uint64, []byte, net.Conn) error { return errors.New("no time") })
		}, want: "no time"},
		{to: 2, secret: true, want: "no TLS with node 2"},
	} {
		if step.prepare != nil {
			step.prepare()
		}
		if _, err := near.Relay(t.Context(), step.to, nil, step.secret); err == nil ||
			!strings.Contains(err.Error(), step.want) {
			t.Errorf("got %v, want %q", err, step.want)
		}
	}
}
