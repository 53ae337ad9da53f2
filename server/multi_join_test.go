package server

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

func startJoining(t *testing.T, err error) *testServer {
	return startNode(t, 1, Config{}, func(e *fakeEngine) {
		e.status.Version = gate.Bounds
		e.record = true
		e.err = err
	})
}

func TestJoinedTransactions(t *testing.T) {
	for _, test := range []struct {
		err      error
		reply    string
		requests []int
	}{
		{nil, "*1\r\n+OK\r\n", []int{3}},
		{nodeinfo.ErrUncertain, "-UNCERTAIN outcome unknown: the write may or may not take effect\r\n", []int{3}},
		{nodeinfo.Refusal{Reply: command.OutOfMemory},
			"-EXECABORT Transaction discarded because of: " + command.OutOfMemory.Text + "\r\n", []int{3, 1, 1, 1}},
	} {
		s := startJoining(t, test.err)
		c := s.dial(t)
		c.send(strings.Repeat(request("MULTI")+request("SET", "a", "1")+request("EXEC"), 3))
		c.want(strings.Repeat("+OK\r\n"+queuedLine+test.reply, 3))
		var requests []int
		s.engine.mu.Lock()
		for _, calls := range s.engine.requests {
			if string(calls[0].Args[0]) == "SET" {
				requests = append(requests, len(calls))
			}
		}
		s.engine.mu.Unlock()
		if !slices.Equal(requests, test.requests) {
			t.Errorf("%v: requests of %v calls, want %v", test.err, requests, test.requests)
		}
	}
}

func TestEmptyTransactionSharesNoFailure(t *testing.T) {
	write, empty := request("MULTI")+request("SET", "a", "1")+request("EXEC"), request("MULTI")+request("EXEC")
	c := startJoining(t, nodeinfo.ErrUncertain).dial(t)
	c.send(empty + write + empty)
	c.want("+OK\r\n*0\r\n+OK\r\n" + queuedLine +
		"-UNCERTAIN outcome unknown: the write may or may not take effect\r\n+OK\r\n*0\r\n")
}

func TestPipelinedTransactionsEqualSingleCalls(t *testing.T) {
	usual := []string{"INCR a", "INCR b", "INCR c", "SET a 1", "SET b 1", "GET a"}
	odd := []string{"MULTI", "EXEC", "DISCARD", "GET", "PING", "SELECT 1", "SELECT 0", "WATCH a", "INCR a"}
	single, piped := startJoining(t, nil).dial(t), startJoining(t, nil).dial(t)
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 12 {
		var requests, replies strings.Builder
		add := func(calls ...string) {
			if random.IntN(200) < 2*round {
				calls = odd
			}
			args := strings.Fields(calls[random.IntN(len(calls))])
			requests.WriteString(request(args...))
			replies.WriteString(single.call(args...))
		}
		for range 80 {
			add("MULTI")
			for range random.IntN(4) {
				add(usual...)
			}
			add("EXEC")
		}
		piped.send(requests.String())
		piped.want(replies.String())
	}
}
