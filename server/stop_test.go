package server

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
)

// shutDown begins a graceful stop, and returns a function that waits for its end.
func (s *testServer) shutDown(t *testing.T) (wait func()) {
	ended := make(chan error, 1)
	s.BeginShutdown()
	go func() { ended <- s.Shutdown(t.Context()) }()
	return func() {
		t.Helper()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// The calls that a client has at other shards outlast the beginning of a stop, and end when the client is killed.
func TestKillDuringStop(t *testing.T) {
	s := startServer(t, Config{})
	s.dial(t).call("PING")
	client := s.clients.all()[0]
	var told atomic.Bool
	client.OnKill(func() { told.Store(true) })
	s.stop.beginDraining()
	time.Sleep(50 * time.Millisecond) // gives a premature call its chance
	if told.Load() {
		t.Fatal("the stop counts as a kill")
	}
	client.Life.Kill()
	eventually(t, "the kill is reported", told.Load)
}

func TestStopFinishesTransactionsAndPipelines(t *testing.T) {
	s := startBlockServer(t)
	s.stop.drainGrace = time.Hour
	idle := s.dial(t)
	watching := s.dial(t)
	queuing := s.dial(t)
	sending := s.dial(t)
	idle.call("PING")
	watching.call("WATCH", "w")
	queuing.call("MULTI")
	incr := request("INCR", "p")
	sending.send(incr + incr[:5])
	sending.want(":1\r\n")
	defer s.shutDown(t)()
	idle.wantClosed()
	watching.call("MULTI")
	for key, c := range map[string]*client{"w": watching, "q": queuing} {
		c.send(request("INCR", key) + request("EXEC"))
		c.want("+QUEUED\r\n*1\r\n:1\r\n")
		c.wantClosed()
	}
	sending.send(incr[5:] + incr)
	sending.want(":2\r\n:3\r\n")
	sending.wantClosed()
}

func TestStopLetsWorkersFinishTheirJobs(t *testing.T) {
	s := startBlockServer(t)
	s.stop.jobGrace = time.Hour
	worker := s.dial(t)
	worker.call("RPUSH", "jobs", "first", "second")
	worker.call("BLPOP", "jobs", "0")
	s.BeginShutdown()
	go func() { _ = s.Drain(t.Context()) }()
	if !s.Report().Stopping {
		t.Error("the node is still ready")
	}
	push := request("RPUSH", "jobs", "third")
	for _, writes := range []string{push, request("MULTI") + push + request("EXEC")} {
		late := s.dial(t)
		late.send(writes + request("BLPOP", "jobs", "0"))
		late.wantClosed()
	}
	worker.send(request("MULTI") + request("BLPOP", "none", "0") + request("EXEC"))
	worker.want("+OK\r\n+QUEUED\r\n*1\r\n*-1\r\n")
	for _, c := range []*client{worker, s.dial(t)} {
		c.send(request("LLEN", "jobs"))
		c.want(":1\r\n")
	}
	worker.send(request("BLPOP", "jobs", "0"))
	worker.wantClosed()
}

// Neither a client that never pauses nor a transaction that never ends holds up a stop.
func TestStopAnswersAllThatItExecutes(t *testing.T) {
	s := startBlockServer(t)
	s.stop.drainGrace = 0
	s.dial(t).call("MULTI")
	c := s.dial(t)
	go func() {
		for err := error(nil); err == nil; time.Sleep(time.Millisecond) {
			_, err = io.WriteString(c, request("INCR", "n"))
		}
	}()
	const before = 2 * attachAfterDefault
	for range before {
		c.reply()
	}
	wait := s.shutDown(t)
	rest, err := io.ReadAll(c.in)
	if err != nil {
		t.Errorf("the connection has ended with %v", err)
	}
	c.Close()
	wait()
	req := &fsm.Request{
		Calls: []fsm.Call{{Args: [][]byte{[]byte("GET"), []byte("n")}, Read: true}},
		Users: fsm.Unchecked,
	}
	if err := s.machine.Do(req); err != nil {
		t.Fatal(err)
	}
	if got, want := string(req.Replies[0].Bytes), fmt.Sprint(before+strings.Count(string(rest), ":")); got != want {
		t.Errorf("%s writes were executed, and %s answered", got, want)
	}
}
