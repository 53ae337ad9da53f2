//go:build linux

package server

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// startBusyWorker returns a worker that an event loop serves, and that has just taken the last job of the list q.
func startBusyWorker(t *testing.T) (*blockServer, *client) {
	t.Helper()
	disableTLS(t)
	s := startIdleServer(t)
	s.waiter("BLPOP other 0")
	s.receive(noDepartures)
	s.do("RPUSH q" + strings.Repeat(" job", attachAfterDefault))
	c := s.dial(t)
	for range attachAfterDefault {
		c.call("BLPOP", "q", "0")
	}
	eventually(t, "an event loop serves the worker", func() bool { return s.isAttached(c) })
	return s, c
}

// awaitBlockedWorker waits until the worker of startBusyWorker is blocked, beside the client that always is.
func (s *blockServer) awaitBlockedWorker() {
	s.t.Helper()
	eventually(s.t, "the worker waits", func() bool { return s.blockedClients() == 2 })
}

func TestBusyWorkerStaysInLoop(t *testing.T) {
	s, c := startBusyWorker(t)
	for _, call := range []string{"RPUSH q job", "ZADD z 1 job", "XADD s 1 f job", "XGROUP CREATE s g 0"} {
		s.do(call)
	}
	for _, call := range []string{
		"BLMOVE q r LEFT LEFT 0", "BRPOP q r 1", "BZPOPMIN z 0", "XREADGROUP GROUP g me BLOCK 0 STREAMS s >",
		"XREADGROUP GROUP g me STREAMS s 0",
	} {
		tried := s.machine.tried()
		s.stop.jobs.last.Store(0)
		if got := c.call(strings.Fields(call)...); !strings.Contains(got, "job") || s.machine.tried() != tried {
			t.Errorf("%s: %q after %d attempts of the wait queues", call, got, s.machine.tried()-tried)
		}
		if noted, blocks := s.stop.jobs.last.Load() != 0, strings.Contains(call, "B"); noted != blocks {
			t.Errorf("%s: a stop would wait for the job: %v", call, noted)
		}
	}
	if n := s.stop.jobs.taking.Load(); n != 1 || !s.isAttached(c) {
		t.Errorf("%d calls are in progress; attached: %v", n, s.isAttached(c))
	}
}

func TestBusyWorkerWaits(t *testing.T) {
	for name, after := range map[string]string{"alone": "", "in a pipeline": request("LLEN", "q")} {
		t.Run(name, func(t *testing.T) {
			s, c := startBusyWorker(t)
			c.send(request("BLPOP", "q", "0") + after)
			s.awaitBlockedWorker()
			s.do("RPUSH q a")
			c.want(array("q", "a"))
			eventually(t, "the call has ended", func() bool { return s.stop.jobs.taking.Load() == 1 })
		})
	}
}

func TestBusyWorkerBecomesIdle(t *testing.T) {
	s, c := startBusyWorker(t)
	before := s.machine.logged()
	for range 2 * attachAfterDefault {
		if got := c.call("BLPOP", "q", "0.001"); got != nothing {
			t.Fatalf("got %q", got)
		}
	}
	if n := s.machine.logged() - before; n != 1 {
		t.Errorf("%d calls were logged, want only the first", n)
	}
}

func TestBusyWorkerOvertakesNobody(t *testing.T) {
	s, c := startBusyWorker(t)
	s.queues.SetGrace(time.Hour)
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	s.do("RPUSH q a")
	c.send(request("BLPOP", "q", "0"))
	s.awaitBlockedWorker()
	s.wantWaiting("q", "2:1 here")
}

func TestBusyWorkerGetsErrors(t *testing.T) {
	s, c := startBusyWorker(t)
	s.machine.refuse(nodeinfo.ErrUncertain)
	c.send(request("BLPOP", "q", "0"))
	c.want("-" + nodeinfo.ErrorReply(nodeinfo.ErrUncertain).Text + "\r\n")

	s, c = startBusyWorker(t)
	s.machine.afterWrite.Store(new(func(req *fsm.Request) { req.Replies = nil }))
	if got := c.call("BLPOP", "q", "0"); !strings.HasPrefix(got, "-") {
		t.Errorf("without a reply of the engine: %q", got)
	}
}

func TestBusyWorkerLeavesDuringAttempt(t *testing.T) {
	s, c := startBusyWorker(t)
	attempted, resume := make(chan *fsm.Request), make(chan struct{})
	s.machine.afterWrite.Store(new(func(req *fsm.Request) {
		attempted <- req
		<-resume
	}))
	c.send(request("BLPOP", "q", "0"))
	id := int64((<-attempted).Client)
	c.Close()
	eventually(t, "the socket is closed", func() bool {
		return slices.ContainsFunc(s.clients.all(), func(c *session) bool { return c.ID == id && c.Conn.HasLeft() })
	})
	s.apply(callOf("RPUSH q a"))
	close(resume)
	eventually(t, "its session ends", func() bool { return len(s.clients.all()) == 1 })
	if got := s.do("LLEN q"); got != ":1\r\n" {
		t.Errorf("LLEN: %q", got)
	}
}

func TestBusyWorkerTakesNothingAtStop(t *testing.T) {
	s, c := startBusyWorker(t)
	s.do("RPUSH q a")
	before := s.machine.logged()
	s.BeginShutdown()
	c.send(request("BLPOP", "q", "0"))
	if got, _ := io.ReadAll(c); len(got) > 0 || s.machine.logged() != before {
		t.Errorf("%q after %d entries", got, s.machine.logged()-before)
	}
}

func TestOneJobMakesNoBusyWorker(t *testing.T) {
	s, _ := startBusyWorker(t)
	s.do("RPUSH q a")
	c := s.dial(t)
	c.call("BLPOP", "q", "0")
	before := s.machine.logged()
	if got := c.call("BLPOP", "q", "0.001"); got != nothing || s.machine.logged() != before {
		t.Errorf("%q after %d entries", got, s.machine.logged()-before)
	}
}

func TestBusyWorkerOfClosedNodeGetsNoReply(t *testing.T) {
	s, c := startBusyWorker(t)
	s.machine.refuse(nodeinfo.ErrClosed)
	c.send(request("BLPOP", "q", "0"))
	if got, _ := io.ReadAll(c); len(got) > 0 {
		t.Errorf("got %q", got)
	}
}
