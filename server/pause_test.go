package server

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/socket/connection"
)

// Once CLIENT PAUSE has answered, no write is executed any more, not even one that had begun before.
func TestPauseAwaitsWrites(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.set(dropPeers)
	writer, operator := s.dial(t), s.dial(t)
	s.engine.hold, s.engine.entered = make(chan struct{}), make(chan struct{}, 1)
	writer.send(request("SET", "a", "1"))
	<-s.engine.entered
	operator.send(request("CLIENT", "PAUSE", "100000", "WRITE"))
	eventually(t, "the pause has begun", func() bool { return s.pause.Mode() == pause.Writes })
	if s.blockedClients() != 1 {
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

func TestPauseAwaitsWritesDuringStop(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.set(dropPeers)
	operator := s.dial(t)
	finishWrite, _ := s.pause.Enter(t.Context(), true)
	operator.send(request("CLIENT", "PAUSE", "100000", "WRITE"))
	eventually(t, "the pause has begun", func() bool { return s.pause.Mode() == pause.Writes })
	s.stop.beginDraining()
	time.Sleep(50 * time.Millisecond) // gives a premature reply its chance
	if s.blockedClients() != 1 {
		t.Error("the pause does not wait for the write")
	}
	finishWrite()
	operator.want("+OK\r\n")
}

// A pause keeps its mode until a call finds that its time is over.
func TestStopIgnoresExpiredPause(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.call("CLIENT", "PAUSE", "0", "WRITE")
	s.stop.beginDraining()
	c.send(request("SET", "a", "1"))
	c.want("+OK\r\n")
}

// Clients that leave during a pause keep their places for their writes, up to a tenth of all places. Pops are skipped.
func TestPausedClientsThatLeave(t *testing.T) {
	s := startWithoutTLS(t)
	operator := s.dial(t)
	s.resources.Limits.Budget.SetSlots(10)
	operator.call("CLIENT", "PAUSE", "100000", "WRITE")
	worker := s.dial(t)
	worker.send(request("LPOP", "jobs"))
	eventually(t, "the pop waits", func() bool { return s.blockedClients() == 1 })
	worker.Close()
	eventually(t, "the worker has gone", func() bool { return len(s.clients.all()) == 1 })

	writer := s.dial(t)
	writer.send(request("SET", "a", "1"))
	eventually(t, "the write waits", func() bool { return s.blockedClients() == 1 })
	writer.Close()
	eventually(t, "the writer is counted", s.clients.all()[0].HasTooManyDeparted)
	operator.send(request("SET", "a", "2"))
	operator.want("-" + errPauseIsFull.Text + "\r\n")
	operator.call("CLIENT", "UNPAUSE")
	eventually(t, "the write is executed", func() bool { return operator.call("GET", "a") == "$1\r\n1\r\n" })
}

// The writes of a pool that times out at once have all been admitted, so they exceed the tenth.
func TestDepartedPoolLeavesRoomForLiveClients(t *testing.T) {
	const slots = 20
	s := startWithoutTLS(t)
	operator := s.dial(t)
	s.clients.max.Store(slots)
	operator.call("CLIENT", "PAUSE", "100000", "WRITE")
	pool := make([]*client, slots-1)
	for i := range pool {
		pool[i] = s.dial(t)
		pool[i].send(request("SET", strconv.Itoa(i), "1"))
	}
	eventually(t, "the writes wait", func() bool { return s.blockedClients() == slots-1 })
	for _, c := range pool {
		c.Close()
	}
	eventually(t, "they are found", func() bool {
		return !s.clients.isFull() && !slices.ContainsFunc(s.clients.all(), func(c *session) bool {
			return c.Life.HasLeft() && !c.Backlog().Admitted
		})
	})
	for range slots - 1 - slots/10 {
		eventually(t, "there is room", func() bool { return !s.clients.isFull() })
		if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
			t.Fatalf("a live client gets %q", got)
		}
	}
	if !s.clients.isFull() {
		t.Error("closed connections hold less than a tenth")
	}
	operator.call("CLIENT", "UNPAUSE")
	for i := range pool {
		eventually(t, "the write runs", func() bool { return operator.call("GET", strconv.Itoa(i)) == "$1\r\n1\r\n" })
	}
}

// A stop cancels the contexts of the sessions one by one, so some of many clients learn of it long before others.
func TestShutdownEndsPause(t *testing.T) {
	s := startServer(t, Config{})
	s.dial(t).call("CLIENT", "PAUSE", "1000000")
	clients := make([]*client, 20)
	for i := range clients {
		clients[i] = s.dial(t)
		clients[i].send(request("PING"))
	}
	for range 100_000 { // these stand for idle sessions
		_, cancel := context.WithCancel(s.stop.draining)
		defer cancel()
	}
	eventually(t, "the clients wait", func() bool { return s.blockedClients() == int64(len(clients)) })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		t.Fatalf("the server has waited for calls that are paused: %v", err)
	}
	for _, c := range clients {
		c.wantClosed()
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
	eventually(t, "the server closes", s.stop.isDraining)
	close(s.engine.hold)
	if err := <-ended; err != nil {
		t.Errorf("the server has waited for a call that is paused: %v", err)
	}
}

func TestWhatAPauseOfWritesHolds(t *testing.T) {
	const reading = "#!lua flags=no-writes\nreturn 1"
	s := startBlockServer(t)
	c, publisher := s.dial(t), s.dial(t)
	c.call("FUNCTION", "LOAD", `#!lua name=l
		redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
		redis.register_function('writes', function() return 1 end)`)
	publisher.play(t, []step{{"MULTI", "OK"}, {"PUBLISH news 1", "QUEUED"}})
	c.call("CLIENT", "PAUSE", "1000000", "WRITE")

	digest := strings.Fields(c.call("SCRIPT", "LOAD", reading))[1]
	for _, call := range [][]string{
		{"EVAL", reading + " + 0", "0"}, {"EVALSHA", digest, "0"}, {"FCALL", "reads", "0"},
	} {
		c.send(request(call...) + request("MULTI") + request(call...) + request("EXEC"))
		c.want(":1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n")
	}
	held := [][]string{{"PUBLISH", "news", "1"}, {"SPUBLISH", "news", "1"}, {"PFCOUNT", "a"}, {"EVAL", "return 1", "0"},
		{"EVAL", "#!lua\nreturn 1", "0"}, {"EVAL", "(", "0"}, {"EVALSHA", "none", "0"}, {"FCALL", "writes", "0"},
		{"FCALL", "none", "0"}}
	for _, call := range held {
		s.dial(t).send(request(call...))
	}
	publisher.send(request("EXEC"))
	eventually(t, "all calls wait", func() bool { return s.blockedClients() == int64(len(held)+1) })
	c.call("CLIENT", "UNPAUSE")
	publisher.want("*1\r\n:0\r\n")
}

// CLIENT PAUSE may be answered while a session waits for memory, so that session has to notice the pause itself.
func TestPauseThatBeginsDuringAWaitForMemory(t *testing.T) {
	s := startServer(t, Config{})
	budget := s.resources.Limits.Budget
	var freed, executed atomic.Bool
	s.engine.answerWith(func(args [][]byte) resp.Reply {
		if string(args[0]) != "GET" {
			return resp.Reply{}
		}
		if freed.Load() {
			executed.Store(true)
			return resp.Reply{}
		}
		lacking := resp.NewFailure(resp.CauseReplyQuota, "OOM")
		lacking.Int = budget.Size() / 4
		return lacking
	})
	other := budget.NewShare(nil)
	other.Take(connection.Replies, budget.Size()/2)
	c := s.dial(t)
	c.send(request("GET", "k"))
	eventually(t, "the client waits for memory", func() bool { return budget.Waiting() == 1 })
	waiting := s.clients.all()[0]
	s.dial(t).send(request("CLIENT", "PAUSE", "600000", "ALL"))
	eventually(t, "the pause has begun", func() bool { return s.pause.Holds(false) })
	freed.Store(true)
	other.Close()
	eventually(t, "the client has its memory", func() bool { return waiting.Wait.Blocked() || executed.Load() })
	if executed.Load() {
		t.Error("the call was executed during the pause")
	}
}
