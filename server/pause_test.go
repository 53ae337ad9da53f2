package server

import (
	"context"
	"testing"
	"time"

	"redoubt/server/internal/pause"
	"redoubt/test/nodetest"
)

// Once CLIENT PAUSE has answered, no write is executed any more, not even one that had begun before.
func TestPauseAwaitsWrites(t *testing.T) {
	s := startServer(t, Config{})
	writer, operator := s.dial(t), s.dial(t)
	s.engine.hold, s.engine.entered = make(chan struct{}), make(chan struct{}, 1)
	writer.send(request("SET", "a", "1"))
	<-s.engine.entered
	operator.send(request("CLIENT", "PAUSE", "100000", "WRITE"))
	eventually(t, "the pause has begun", func() bool { return s.gateway.pause.Mode() == pause.Writes })
	if s.recorder.stats.Blocked.Load() != 1 {
		t.Error("the pause does not wait for the write")
	}
	close(s.engine.hold)
	operator.want("+OK\r\n")
	if got := len(s.engine.dbs[0]); got != 1 {
		t.Errorf("%d keys after the reply to the pause", got)
	}
	writer.want("+OK\r\n")
	operator.call("CLIENT", "UNPAUSE")
}

// Calls of clients that leave during a pause are not executed, and do not keep their places.
func TestPausedClientsThatLeave(t *testing.T) {
	s := startWithoutTLS(t)
	operator := s.dial(t)
	operator.call("CLIENT", "PAUSE", "100000", "WRITE")
	c, err := nodetest.Dial(s.addr)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Send("SET", "a", "1"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the write waits", func() bool { return s.recorder.stats.Blocked.Load() == 1 })
	c.Close()
	eventually(t, "the client has gone", func() bool { return len(s.clients.all()) == 1 })
	operator.call("CLIENT", "UNPAUSE")
	if got := operator.call("GET", "a"); got != "$-1\r\n" {
		t.Errorf("the write of a client that has gone: GET answers %q", got)
	}
}

// A server that closes does not wait for the end of a pause, not even for a call that meets the pause only then.
func TestShutdownBeforePausedCall(t *testing.T) {
	s := startServer(t, Config{})
	operator, writer := s.dial(t), s.dial(t)
	operator.call("CLIENT", "PAUSE", "100000", "WRITE")
	s.engine.hold, s.engine.entered = make(chan struct{}), make(chan struct{}, 1)
	writer.send(request("GET", "a") + request("SET", "a", "1"))
	<-s.engine.entered
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- s.Shutdown(ctx) }()
	eventually(t, "the server closes", s.state.stop.isDraining)
	time.Sleep(20 * time.Millisecond) // those that wait already are woken meanwhile
	close(s.engine.hold)
	if err := <-ended; err != nil {
		t.Errorf("the server has waited for a call that is paused: %v", err)
	}
}
