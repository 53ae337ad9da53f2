package server

import (
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// startPlanning starts a server whose engine fails all requests with err.
func startPlanning(t *testing.T, err error) *testServer {
	return startNode(t, 1, Config{}, func(e *fakeEngine) {
		e.status.Version = gate.Units
		e.record = true
		e.err = err
	})
}

func pipelineOf(calls string) (text string) {
	for call := range strings.SplitSeq(calls, ";") {
		text += request(strings.Fields(call)...)
	}
	return text
}

// writeRequests returns the database of each call, for the requests that begin with a write.
func (s *testServer) writeRequests() (requests [][]int) {
	s.engine.mu.Lock()
	defer s.engine.mu.Unlock()
	for _, calls := range s.engine.requests {
		var dbs []int
		for _, c := range calls {
			dbs = append(dbs, c.DB)
		}
		if !calls[0].Read {
			requests = append(requests, dbs)
		}
	}
	return requests
}

func TestFailedRequestAnswersItsSteps(t *testing.T) {
	const uncertain = "-UNCERTAIN outcome unknown: the write may or may not take effect\r\n"
	oom := command.OutOfMemory.Text + "\r\n"
	for _, test := range []struct {
		err        error
		call, exec string
	}{
		{nil, "+OK\r\n", "*2\r\n+OK\r\n+PONG\r\n"},
		{nodeinfo.ErrUncertain, uncertain, uncertain},
		{nodeinfo.Refusal{Reply: command.OutOfMemory}, "-" + oom, "-EXECABORT Transaction discarded because of: " + oom},
	} {
		s := startPlanning(t, test.err)
		c := s.dial(t)
		c.send(pipelineOf("MULTI;SET a 1;PING;EXEC;MULTI;EXEC;SELECT 1;SET b 1;ECHO e;MULTI;SET c 1;PING;EXEC"))
		exec := "+OK\r\n" + queuedLine + queuedLine + test.exec
		c.want(exec + "+OK\r\n*0\r\n+OK\r\n" + test.call + "$1\r\ne\r\n" + exec)
		c.call("SET", "d", "1")
		if got := s.writeRequests(); !slices.EqualFunc(got, [][]int{{0, 1, 1}, {1}}, slices.Equal) {
			t.Errorf("%v: the requests were in the databases %v", test.err, got)
		}
	}
}

func TestMessagesOfRefusedRequestAreBroadcast(t *testing.T) {
	s := startPlanning(t, nodeinfo.Refusal{Reply: command.NoRoom})
	c := s.dial(t)
	c.send(pipelineOf("SET a 1;PUBLISH news 1;SELECT 1;SET a 1;PUBLISH news 2"))
	refusal := "-" + command.NoRoom.Text + "\r\n"
	c.want(refusal + ":0\r\n+OK\r\n" + refusal + ":0\r\n")
	if got := s.writeRequests(); !slices.EqualFunc(got, [][]int{{0, 0, 1, 0}, {1}}, slices.Equal) {
		t.Errorf("the requests were in the databases %v", got)
	}
}
