package server

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/server/internal/commands"
)

// unopenedEngine is the engine of a node that opens its data. A method that Engine does not allow then panics.
type unopenedEngine struct {
	waitingEngine
	fake *fakeEngine
}

func (unopenedEngine) Behind() bool { return false }

func (e unopenedEngine) Relay(to uint64, about []byte, secret bool) (func(net.Conn), error) {
	return e.fake.Relay(to, about, secret)
}

// delayStart has the node open its data until start is called.
func (s *testServer) delayStart() (start func()) {
	opened, started := make(chan struct{}), make(chan struct{})
	s.acceptor.loadingTimeout = time.Nanosecond
	s.engine.set(func(*nodeinfo.Status) {
		s.engine.opened = opened
		s.engine.started = started
		s.engine.record = true
	})
	return func() {
		close(opened)
		close(started)
	}
}

// TestLoadingNode has a node that opens its data, and has nobody who serves its clients. They stay connected, and the
// replies are those of Redis while it reads its file: SELECT holds, and no part of a transaction is executed.
func TestLoadingNode(t *testing.T) {
	s := startServer(t, Config{})
	start := s.delayStart()
	loading := "-" + commands.ErrLoading.Text + "\r\n"
	c := s.dial(t)
	selects := s.dial(t)
	transfers := s.dial(t)
	c.send(request("SET", "k", "refused") + "PING\r\n" + request("HEXPIRE", "k", "1", "FIELDS", "1", "f") +
		"*2\r\n$4\r\nECHO")
	c.want(loading + loading + loading)
	selects.send(request("SELECT", "3"))
	selects.want("+OK\r\n")
	transfers.send(request("MULTI") + request("INCR", "from"))
	transfers.want("+OK\r\n" + loading)
	if got := selects.call("INFO"); !strings.Contains(got, "\r\nprocess_id:") ||
		!strings.Contains(got, "\r\nloading:1\r\n") {
		t.Errorf("INFO: %s", got)
	}
	if s.IsReady() || s.IsOpen() || s.Report().Staleness >= 0 {
		t.Error("the node says that it is ready")
	}
	start()
	c.send("\r\n$4\r\nhere\r\n")
	c.want("$4\r\nhere\r\n")
	transfers.send(request("INCR", "to") + request("EXEC"))
	transfers.want("+QUEUED\r\n-" + errExecAborted.Text + "\r\n")
	selects.send(request("SET", "k", "v"))
	selects.want("+OK\r\n")
	if got := s.engine.requests; len(got) != 1 || got[0][0].DB != 3 {
		t.Errorf("executed: %v", got)
	}
}

// TestEarlySessionsLeaveTheEngineAlone calls every command while the node opens its data, alone and in a transaction.
func TestEarlySessionsLeaveTheEngineAlone(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	table.OnPanic(func(who string, _ any, stack []byte) { t.Errorf("%s has asked the engine:\n%s", who, stack) })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{ClusterFace: true}, table, unopenedEngine{fake: newFakeEngine()})
	s.acceptor.loadingTimeout = time.Nanosecond
	flagged := s.asFlagged(t, ln)
	go func() { _ = s.Serve(flagged) }()
	defer s.Close()
	calls := [][]string{
		{"HELLO", "3", "AUTH", "user", "password"}, {"CLIENT", "TRACKING", "ON"}, {"INFO", "everything"},
	}
	for _, e := range s.entries.All() {
		spec := e.Spec
		call := strings.Fields(spec.Name)
		calls = append(calls,
			append(call, slices.Repeat([]string{"0"}, max(spec.Arity, -spec.Arity, len(call))-len(call))...))
	}
	c := dialAddr(t, ln.Addr().String())
	for _, call := range calls {
		if call[0] == "QUIT" || s.entries.Lookup([]byte(call[0])).Subscribes { // those wait for the start
			continue
		}
		c.send(request(call...) + request("MULTI") + request(call...) + request("EXEC") + request("RESET") +
			request("ECHO", "the end"))
		for line := ""; line != "the end\r\n"; {
			if line, err = c.in.ReadString('\n'); err != nil {
				t.Fatalf("%s: %v", call, err)
			}
		}
	}
}

// TestProtectedModeOfALoadingNode checks that the users of the cluster decide, which the node does not know yet.
func TestProtectedModeOfALoadingNode(t *testing.T) {
	s, far := startFar(t, Config{}, false)
	s.delayStart()
	c := dialFar(t, far)
	c.want("-" + commands.ErrLoading.Text + "\r\n")
	c.wantClosed()

	s, far = startFar(t, Config{RequirePass: "outdated"}, false)
	start := s.delayStart()
	c = dialFar(t, far)
	c.send(request("AUTH", "outdated"))
	c.want("+OK\r\n")
	s.setUsers(t, 1, "user default on >newer")
	s.users.Applied(fsm.NewUsers(2), 0)
	start()
	c.send(request("GET", "k"))
	c.want(deniedReply)
}
