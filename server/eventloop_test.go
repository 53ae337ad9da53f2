//go:build linux

package server

import (
	"fmt"
	"io"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/socket/connection"
)

// isAttached reports whether an event loop serves a client's session.
func (s *testServer) isAttached(client *client) bool {
	for _, session := range s.clients.all() {
		c := session.loop.conn.Load()
		if c == nil || session.Conn.RemoteAddr().String() != client.LocalAddr().String() {
			continue
		}
		c.loop.mu.Lock()
		defer c.loop.mu.Unlock()
		return c.loop.conns[c.number] == c
	}
	return false
}

// dialAttached returns a client that an event loop serves.
func (s *testServer) dialAttached(t *testing.T) *client {
	t.Helper()
	c := s.dial(t)
	for range attachAfterDefault {
		c.call("SET", "key", "value")
	}
	eventually(t, "an event loop serves the session", func() bool { return s.isAttached(c) })
	return c
}

// TestClientsShareLoopsEvenly runs on four processors, for which there are two loops.
func TestClientsShareLoopsEvenly(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	s := startWithoutTLS(t)
	for range 6 {
		s.dialAttached(t)
	}
	served := make(map[*eventLoop]int)
	for _, session := range s.clients.all() {
		if c := session.loop.conn.Load(); c != nil {
			served[c.loop]++
		}
	}
	if counts := slices.Collect(maps.Values(served)); !slices.Equal(counts, []int{3, 3}) {
		t.Errorf("the loops serve %v clients", counts)
	}
}

// TestEventLoop: an event loop takes over a session after many quick calls, and returns it to its goroutine
// for other calls. The replies are the same either way.
func TestEventLoop(t *testing.T) {
	s := startWithoutTLS(t)
	c := s.dialAttached(t)
	for _, test := range []struct{ send, want string }{
		{request("GET", "key"), "$5\r\nvalue\r\n"},
		{request("SET", "key", "other") + request("GET", "key") + request("GET", "none"),
			"+OK\r\n$5\r\nother\r\n$-1\r\n"},
		{request("PING"), "+PONG\r\n"},
		{request("GET", "key") + request("PING") + request("GET", "key"), "$5\r\nother\r\n+PONG\r\n$5\r\nother\r\n"},
		{"GET key\r\n", "$5\r\nother\r\n"},
		{request("GET"), "-ERR wrong number of arguments for 'get' command\r\n"},
		{request("SET", "key", strings.Repeat("x", 2*loopReadMax)), "+OK\r\n"},
		{request("MULTI") + request("GET", "none") + request("EXEC"), "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n"},
	} {
		c.send(test.send)
		c.want(test.want)
		for range attachAfterDefault + 1 {
			if got := c.call("GET", "none"); got != "$-1\r\n" {
				t.Fatalf("after %.40q: %q", test.send, got)
			}
		}
		eventually(t, "it is attached again", func() bool { return s.isAttached(c) })
	}
}

// TestRareLongRequest: a session that a loop has served for long returns to it soon after a request that it could not
// take.
func TestRareLongRequest(t *testing.T) {
	s := startWithoutTLS(t)
	c := s.dialAttached(t)
	for range attachAfterDefault {
		c.call("GET", "key")
	}
	c.call("SET", "key", strings.Repeat("x", 2*loopReadMax))
	c.call("GET", "none")
	eventually(t, "it is attached again", func() bool { return s.isAttached(c) })
}

// TestLoopKeepsToTheBudget: a large request that a loop could read at once counts towards maxmemory-clients like any
// other.
func TestLoopKeepsToTheBudget(t *testing.T) {
	s := startWithoutTLS(t)
	c := s.dialAttached(t)
	budget := s.resources.Limits.Budget
	value := strings.Repeat("x", loopReadMax*3/4)
	budget.SetStallTimeout(time.Millisecond)
	eventually(t, "the loop serves large requests", func() bool {
		before := s.isAttached(c)
		return c.call("SET", "key", value) == "+OK\r\n" && before && s.isAttached(c)
	})
	// The loop reads it, and hands it back.
	c.send(request("SET", "key", value) + request("PING") + request("GET", "none"))
	c.want("+OK\r\n+PONG\r\n$-1\r\n")
	eventually(t, "the memory is released", func() bool {
		return budget.Taken(connection.Requests, connection.Copies) == 0
	})
	other := budget.NewShare(nil)
	defer other.Close()
	other.Force(connection.Requests, budget.Size())
	if got := c.call("SET", "key", value); got != "-"+connection.TooBusy+"\r\n" {
		t.Fatalf("without memory: %q", got)
	}
}

// TestReadsBesideWrites: a loop answers reads while writes are in progress. Each client gets its own replies in order,
// also if it sends more meanwhile, and a killed one ends.
func TestReadsBesideWrites(t *testing.T) {
	s := startWithoutTLS(t)
	clients := make([]*client, 8)
	for i := range clients {
		clients[i] = s.dialAttached(t)
	}
	for round := range 300 {
		for step := range 2 {
			for i, c := range clients {
				if key := fmt.Sprint("key", i); (i+step)%2 == 0 {
					c.send(request("SET", key, fmt.Sprint(1000+round)))
				} else {
					c.send(request("GET", "key"))
				}
			}
		}
		for i, c := range clients {
			c.want([]string{"+OK\r\n$5\r\nvalue\r\n", "$5\r\nvalue\r\n+OK\r\n"}[i%2])
		}
	}
	for i, c := range clients {
		c.send([]string{request("SET", "other", "value"), request("GET", "key")}[i%2])
	}
	s.dial(t).call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
	eventually(t, "the sessions are gone", func() bool { return s.clients.count() <= 1 })
}

// TestRequestInPieces: the part of a request that an event loop has read is not lost when the session's
// goroutine reads the rest.
func TestRequestInPieces(t *testing.T) {
	s := startWithoutTLS(t)
	c := s.dialAttached(t)
	whole := request("GET", "key") + request("GET", "key")
	c.send(whole[:len(whole)-5])
	eventually(t, "the session is detached", func() bool { return !s.isAttached(c) })
	c.send(whole[len(whole)-5:])
	c.want("$5\r\nvalue\r\n$5\r\nvalue\r\n")
}

// TestLongReplies: a client that does not read its long replies does not block other clients of its event loop.
func TestLongReplies(t *testing.T) {
	s := startWithoutTLS(t)
	large := strings.Repeat("x", 4<<20)
	s.dial(t).call("SET", "large", large)
	for _, first := range []string{"", request("SET", "a", "b")} {
		slow, other := s.dialAttached(t), s.dialAttached(t)
		slow.send(first + strings.Repeat(request("GET", "large"), 10))
		eventually(t, "the slow session is detached", func() bool { return !s.isAttached(slow) })
		if got := other.call("GET", "key"); got != "$5\r\nvalue\r\n" {
			t.Errorf("meanwhile another client gets %q", got)
		}
		if first != "" {
			slow.want("+OK\r\n")
		}
		for range 10 {
			slow.want(fmt.Sprintf("$%d\r\n%s\r\n", len(large), large))
		}
	}
}

// TestFullSocketsAmongOthers: what a socket does not take of a reply that a loop writes together with others follows
// later, whole and in order.
func TestFullSocketsAmongOthers(t *testing.T) {
	s := startWithoutTLS(t)
	clients := make([]*client, 6)
	replies := make([]string, 6)
	calls := make([]int, 6)
	for i := range clients {
		value := strings.Repeat(fmt.Sprint(i, "abcdef"), clientstate.ShortReplyMax/10)
		s.dial(t).call("SET", fmt.Sprint("key", i), value)
		clients[i], replies[i] = s.dialAttached(t), fmt.Sprintf("$%d\r\n%s\r\n", len(value), value)
	}
	writing := func() (n int) {
		for _, session := range s.clients.all() {
			if session.Conn.Out.IsWriting() {
				n++
			}
		}
		return n
	}
	for writing() < len(clients) {
		want := s.recorder.Stats.Load(metric.SocketWrites) + int64(len(clients))
		for i, c := range clients {
			c.send(request("GET", fmt.Sprint("key", i)))
			calls[i]++
		}
		eventually(t, "all are answered", func() bool { return s.recorder.Stats.Load(metric.SocketWrites) >= want })
	}
	for i, c := range clients {
		for range calls[i] {
			c.want(replies[i])
		}
	}
}

// TestAttachedConnectionEnds: an attached session ends with its connection, whatever closes it.
func TestAttachedConnectionEnds(t *testing.T) {
	for name, end := range map[string]func(s *testServer, c *client){
		"the client leaves": func(_ *testServer, c *client) { c.Close() },
		"the client closes after its last request": func(_ *testServer, c *client) {
			c.send(request("GET", "key"))
			_ = c.Conn.(*net.TCPConn).CloseWrite()
			c.want("$5\r\nvalue\r\n")
			c.wantClosed()
		},
		"CLIENT KILL": func(s *testServer, c *client) {
			s.dial(c.t).call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
			c.wantClosed()
		},
		"the connection breaks": func(s *testServer, _ *client) {
			for _, session := range s.clients.all() {
				session.Conn.Out.Fail(io.ErrClosedPipe)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := startWithoutTLS(t)
			c := s.dialAttached(t)
			end(s, c)
			eventually(t, "the session is gone", func() bool { return !s.isAttached(c) && s.clients.count() <= 1 })
		})
	}
}

// TestEndBehindRequests: a client closes its side behind a request that arrives while the one before is executed.
func TestEndBehindRequests(t *testing.T) {
	s := startWithoutTLS(t)
	c := s.dialAttached(t)
	session := s.clients.all()[0]
	s.engine.mu.Lock() // blocks writes
	c.send(request("SET", "key", "last"))
	eventually(t, "the write is in progress", session.Conn.Executing)
	c.send(request("GET", "key"))
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Error(err)
	}
	eventually(t, "the end has arrived", session.Conn.HasLeft)
	s.engine.mu.Unlock()
	c.want("+OK\r\n$4\r\nlast\r\n")
	c.wantClosed()
}

// TestShutdownAnswersAttached: a client gets the reply to a write that is in progress when the server shuts
// down. A write of a killed connection does not delay the shutdown.
func TestShutdownAnswersAttached(t *testing.T) {
	s := startWithoutTLS(t)
	c, killed := s.dialAttached(t), s.dialAttached(t)
	s.engine.mu.Lock() // blocks writes
	c.send(request("SET", "key", "last"))
	killed.send(request("SET", "other", "thing"))
	eventually(t, "both writes are in progress", func() bool {
		busy := 0
		for _, session := range s.clients.all() {
			if session.Conn.Executing() {
				busy++
			}
		}
		return busy == 2
	})
	stopped := make(chan error, 1)
	for _, session := range s.clients.all() {
		if session.Conn.RemoteAddr().String() == killed.LocalAddr().String() {
			session.Life.Kill()
		}
	}
	go func() { stopped <- s.Shutdown(t.Context()) }()
	eventually(t, "the server stops", s.stop.isDraining)
	s.engine.mu.Unlock()
	c.want("+OK\r\n")
	c.wantClosed()
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	eventually(t, "the event loops end", func() bool {
		for _, l := range s.loops.loops {
			l.mu.Lock()
			closed := l.closed
			l.mu.Unlock()
			if !closed {
				return false
			}
		}
		return true
	})
}

// TestStreamedRepliesAreNotWrittenByLoops has a reply that is made while the client takes it, which may take long.
func TestStreamedRepliesAreNotWrittenByLoops(t *testing.T) {
	long := resp.Sequence(resp.Array, 100_000, func(i int) resp.Reply { return resp.NewInt(int64(i)) })
	if size := clientstate.ReplyBytes([]resp.Reply{resp.ArrayOf(resp.OK, long)}); size <= clientstate.ShortReplyMax {
		t.Errorf("the size of a streamed reply is %d", size)
	}
}

// TestPanicInReplyOfLoop: a mistake in a long reply ends the connection and not the node, also if an event loop has
// left the reply to the session's goroutine.
func TestPanicInReplyOfLoop(t *testing.T) {
	s := startWithoutTLS(t)
	c, other := s.dialAttached(t), s.dial(t)
	c.send(request("SPOP", "key", "1000000"))
	c.wantClosed()
	if got := other.call("PING"); got != "+PONG\r\n" {
		t.Errorf("another client gets %q", got)
	}
}

// TestReadsOfCollectionsInLoops: a short range stays in the loop, and a long one is answered all the same.
func TestReadsOfCollectionsInLoops(t *testing.T) {
	disableTLS(t)
	s := startBlockServer(t)
	const elements = 20_000
	s.do("RPUSH list" + strings.Repeat(" x", elements))
	c := s.dial(t)
	for range attachAfterDefault + 1 {
		c.call("LRANGE", "list", "0", "1")
	}
	eventually(t, "an event loop serves the session", func() bool { return s.isAttached(c) })
	c.send(request("LRANGE", "list", "0", "-1"))
	c.want(array(slices.Repeat([]string{"x"}, elements)...))
}
