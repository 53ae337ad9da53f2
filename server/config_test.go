package server

import (
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// A new timeout also applies to clients that are idle already, but never to subscribers.
func TestTimeoutChanges(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	idle := s.dial(t)
	subscriber := s.dial(t)
	admin := s.dial(t)
	idle.call("PING")
	subscriber.call("SUBSCRIBE", "c")
	start := time.Now()
	admin.call("CONFIG", "SET", "timeout", "1")
	idle.wantClosed()
	admin.wantClosed()
	if took := time.Since(start); took < time.Second {
		t.Errorf("a client was closed after %v", took)
	}
	if got := subscriber.call("PING"); got != "*2\r\n$4\r\npong\r\n$0\r\n\r\n" {
		t.Errorf("the subscriber gets %q", got)
	}
}

// A client that has sent nothing yet is idle since it has connected, not since the server has started.
func TestIdleSinceConnection(t *testing.T) {
	s := startServer(t, Config{})
	dialed := s.clock.now()
	s.dial(t)
	eventually(t, "the server waits for the client", func() bool {
		return len(s.clients.all()) == 1 && !s.clients.all()[0].Conn.Executing()
	})
	c, now := s.clients.all()[0], s.clock.now()
	if idle := c.Profile.IdleFor(c.Conn, now); idle > now-dialed {
		t.Errorf("idle for %v, connected for at most %v", idle, now-dialed)
	}
}

// Programs and settings files of Redis set parameters of what is not there. Those that ask for nothing are accepted.
func TestParametersOfRedis(t *testing.T) {
	c := startServer(t, Config{}).dial(t)
	for _, set := range []struct{ name, value, why string }{
		{"repl-backlog-size", "1mb", ""}, {"slave-lazy-flush", "yes", ""}, {"min-slaves-to-write", "1", ""},
		{"min-replicas-to-write", "2",
			"a write is answered when a majority has it: 1 nodes beside the leader, of 2 in all"},
		{"client-output-buffer-limit", "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", ""},
		{"client-output-buffer-limit", "normal 1mb 0 0",
			"The limit of normal clients is 256 MB: their commands wait while more replies are queued."},
		{"replica-priority", "100", ""},
		{"replica-priority", "0",
			"only the current value is supported: any voter may lead, and leader-priority says which one should"},
		{"slaveof", "", "can't set immutable config"},
		{"repl-diskless-load", "x", "argument(s) must be one of the following: disabled, on-empty-db, swapdb"},
	} {
		want := "+OK\r\n"
		if set.why != "" {
			want = "-ERR CONFIG SET failed (possibly related to argument '" + set.name + "') - " + set.why + "\r\n"
		}
		if got := c.call("CONFIG", "SET", set.name, set.value); got != want {
			t.Errorf("%s %s: got %q, want %q", set.name, set.value, got, want)
		}
	}
}

func TestResetStat(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	count := func(hits uint64) {
		s.engine.set(func(st *nodeinfo.Status) { st.FSM.KeyHits, st.FSM.ExpiredKeys = hits, hits })
	}
	count(5)
	c.call("CONFIG", "RESETSTAT")
	count(7)
	for _, want := range []string{"keyspace_hits:2\r\n", "expired_keys:2\r\n"} {
		if got := c.call("INFO", "stats"); !strings.Contains(got, want) {
			t.Errorf("no %q in %q", want, got)
		}
	}
}
