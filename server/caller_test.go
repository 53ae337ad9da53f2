package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/pause"
)

// newGuest returns a server, and a guest on this machine.
func newGuest(t *testing.T, engine Engine) (*Server, *Caller) {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{}, table, engine)
	t.Cleanup(func() { _ = s.Close() })
	c, err := s.Guest(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	return s, c
}

// TestCallersOfOtherListeners checks which guests are admitted when no users are defined, and what they may
// call.
func TestCallersOfOtherListeners(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{}, table, newFakeEngine())
	defer s.Close()
	here, away := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	if _, err := s.Guest(away); !errors.Is(err, ErrProtected) {
		t.Errorf("a guest from another machine: %v", err)
	}
	c, err := s.Guest(here)
	if err != nil {
		t.Fatal(err)
	}
	if reply := c.Do(0, []byte("SET"), []byte("k"), []byte("v")); reply.IsError() {
		t.Errorf("SET: %v", reply)
	}
	for _, call := range []string{"PING", "SUBSCRIBE", "NOSUCH"} {
		if reply := c.Do(0, []byte(call), []byte("x")); !reply.IsError() {
			t.Errorf("%s: %v", call, reply)
		}
	}
	if refusal := c.May([]byte("CONFIG"), []byte("GET"), []byte("x")); refusal.Kind != resp.None {
		t.Errorf("CONFIG GET: %v", refusal)
	}
	if _, err := s.Login("nobody", "x", here); !errors.Is(err, ErrWrongPass) {
		t.Errorf("an unknown user: %v", err)
	}
}

// TestPasswordOfTheConfiguration: a configured password is required from the start.
func TestPasswordOfTheConfiguration(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{RequirePass: "sesame"}, table, newFakeEngine())
	defer s.Close()
	away := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	if _, err := s.Guest(away); !errors.Is(err, ErrNoAuth) {
		t.Errorf("a guest: %v", err)
	}
	if _, err := s.Login("", "wrong", away); !errors.Is(err, ErrWrongPass) {
		t.Errorf("a wrong password: %v", err)
	}
	if c, err := s.Login("", "sesame", away); err != nil || c.Name() != "default" {
		t.Errorf("the password: %v", err)
	}
}

// TestCallsOfOtherListenersCount: calls from other listeners appear in the statistics, SLOWLOG and MONITOR
// like those of a connection.
func TestCallsOfOtherListenersCount(t *testing.T) {
	s := startServer(t, Config{})
	admin := s.dial(t)
	admin.call("CONFIG", "SET", "slowlog-log-slower-than", "0")
	admin.call("CONFIG", "RESETSTAT")
	admin.call("SLOWLOG", "RESET")
	m := s.dial(t)
	m.call("MONITOR")
	from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4000}
	c, err := s.Guest(from)
	if err != nil {
		t.Fatal(err)
	}
	word := func(text string) []byte { return []byte(text) }
	long := strings.Repeat("x", 130)
	c.DoAll(2, true, [][]byte{word("SET"), word("a"), word(long)}, [][]byte{word("GET"), word("a")})
	for _, want := range []string{`2 "SET" "a" "` + long + `"`, `2 "GET" "a"`} {
		if got := m.line(); got != want {
			t.Errorf("MONITOR: %s, want %s", got, want)
		}
	}
	c.Do(2, word("INCR"), word("a"))
	c.Do(2, word("GET"))                       // too few arguments
	c.Do(2, word("AUTH"), word("a"), word("")) // not available to these callers
	for _, e := range []error{nodeinfo.ErrNoLeader, nodeinfo.ErrUncertain} {
		s.engine.err = e
		c.Do(2, word("SET"), word("a"), word("1"))
	}
	s.engine.err = nil
	s.wantStat(t, "set", 2, 1, 1)
	s.wantStat(t, "get", 1, 0, 1)
	s.wantStat(t, "incr", 1, 1, 0)
	s.wantStat(t, "auth", 0, 0, 1)
	if set := s.statOf("set"); set.Took.Count != 2 || set.Busy <= 0 || set.Took.Sum < set.Busy {
		t.Errorf("times of SET: %+v", set)
	}
	if got, want := s.Statistics().Errors, map[string]int64{
		"ERR": 3, "CLUSTERDOWN": 1, "UNCERTAIN": 1,
	}; got["ERR"] != want["ERR"] ||
		got["CLUSTERDOWN"] != want["CLUSTERDOWN"] || got["UNCERTAIN"] != want["UNCERTAIN"] {
		t.Errorf("errors %v, want %v", got, want)
	}
	noted, _ := s.SlowCalls(10)
	noted = slices.DeleteFunc(noted, func(call SlowCall) bool { return call.Addr != from.String() })
	if len(noted) != 5 || string(noted[4].Args[2]) != long[:128]+"... (2 more bytes)" || noted[4].Name != "" ||
		noted[4].Took <= 0 {
		t.Errorf("SLOWLOG: %+v", noted)
	}
	if watched, refusal := c.Watch(2, word("a")); refusal.IsError() {
		t.Error(refusal)
	} else if _, stale := c.DoIf(2, watched, [][]byte{word("GET"), word("a")}); stale {
		t.Error("the watched key counts as changed")
	}
	s.wantStat(t, "version", 1, 0, 0)
}

// laggingEngine has an old version of the default user until it asks the leader.
type laggingEngine struct {
	*fakeEngine
	asked bool
}

func (e *laggingEngine) Do(req *fsm.Request) error {
	e.asked = true
	return e.fakeEngine.Do(req)
}

func (e *laggingEngine) Users() *fsm.Users {
	version, rules := uint64(1), `{"on":true,"nopass":true,"selectors":[{"allkeys":true}]}`
	if e.asked {
		version, rules = 2, `{"on":true,"nopass":true,"selectors":[{"allkeys":true,"allchannels":true,"future":true}]}`
	}
	return fsm.NewUsers(version, fsm.UserRow{Name: "default", Born: 1, Rules: []byte(rules)})
}

// TestCallerAsksLeaderBeforeDenial: a node asks the leader before it denies a call, as it may not know the
// latest rights.
func TestCallerAsksLeaderBeforeDenial(t *testing.T) {
	_, c := newGuest(t, &laggingEngine{fakeEngine: newFakeEngine()})
	if c.Sees([]byte("GET"), []byte("k")) {
		t.Error("the user has the right before the leader was asked")
	}
	if refusal := c.May([]byte("GET"), []byte("k")); refusal.IsError() {
		t.Errorf("after the leader was asked: %v", refusal)
	}
}

// TestDenialIsForgotten: a denial that the leader has lifted does not affect later errors. The later error
// here comes from an unknown command, to which no rule applies.
func TestDenialIsForgotten(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	start := func() *Server {
		s := New(Config{}, table, &laggingEngine{fakeEngine: newFakeEngine()})
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	check := func(s *Server, reply string) {
		t.Helper()
		if !strings.Contains(reply, "ERR unknown command") {
			t.Errorf("reply to an unknown command: %q", reply)
		}
		if denials := s.users.Denials.Show(10); len(denials.Elems) > 0 {
			t.Errorf("ACL LOG: %v", denials)
		}
	}
	t.Run("Caller", func(t *testing.T) {
		s := start()
		c, err := s.Guest(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		if c.Sees([]byte("GET"), []byte("k")) {
			t.Error("the user has the right before the leader was asked")
		}
		check(s, c.May([]byte("NOSUCH")).Text)
	})
	t.Run("connection", func(t *testing.T) {
		s := start()
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		secured := s.asFlagged(t, ln)
		go func() { _ = s.Serve(secured) }()
		c := dialAddr(t, ln.Addr().String())
		if reply := c.call("GET", "k"); reply != "$-1\r\n" {
			t.Errorf("after the leader was asked: %q", reply)
		}
		check(s, c.call("NOSUCH"))
	})
}

// forgetfulEngine executes nothing for clients that have left.
type forgetfulEngine struct{ *fakeEngine }

func (e forgetfulEngine) Do(req *fsm.Request) error {
	if req.Abandoned != nil && req.Abandoned() {
		return nodeinfo.ErrNoLeader
	}
	return e.fakeEngine.Do(req)
}

// TestCallerThatLeaves: the engine can learn that the client of another listener has left.
func TestCallerThatLeaves(t *testing.T) {
	_, c := newGuest(t, forgetfulEngine{newFakeEngine()})
	ctx, leave := context.WithCancel(t.Context())
	c.Until(ctx)
	set := func() string { return c.Do(0, []byte("SET"), []byte("k"), []byte("v")).Text }
	if reply := set(); reply != "OK" {
		t.Errorf("the client is there: %q", reply)
	}
	leave()
	if reply := set(); !strings.HasPrefix(reply, "CLUSTERDOWN") {
		t.Errorf("the client has left: %q", reply)
	}
}

// TestCallerThatLeavesPause: a client that has left during CLIENT PAUSE takes no job, but its write is executed.
func TestCallerThatLeavesPause(t *testing.T) {
	s, c := newGuest(t, newFakeEngine())
	ctx, leave := context.WithCancel(t.Context())
	c.Until(ctx)
	s.pause.Set(pause.Writes, time.Now().Add(50*time.Millisecond), load.Client{}, false)
	leave()
	if reply := c.Do(0, []byte("LPOP"), []byte("q")); !strings.HasPrefix(reply.Text, "CLUSTERDOWN") {
		t.Errorf("the pop was executed after the pause: %q", reply.Text)
	}
	if reply := c.Do(0, []byte("SET"), []byte("k"), []byte("v")); reply.Text != "OK" {
		t.Errorf("the write was dropped: %q", reply.Text)
	}
}

// TestStopRefusesPausedCallers: a stop ends the wait of a call, but does not lift the pause.
func TestStopRefusesPausedCallers(t *testing.T) {
	s, c := newGuest(t, newFakeEngine())
	s.pause.Set(pause.Writes, time.Now().Add(time.Hour), load.Client{}, false)
	go s.stop.beginDraining()
	if reply := c.Do(0, []byte("SET"), []byte("k"), []byte("v")); reply.Cause != resp.CauseClosing {
		t.Errorf("a paused write: %q", reply.Text)
	}
	if s.pause.Writing() {
		t.Error("CLIENT PAUSE would wait for a write that was refused")
	}
	if reply := c.Do(0, []byte("GET"), []byte("k")); !reply.IsNull() {
		t.Errorf("a read that is not paused: %+v", reply)
	}
	s.pause.Set(pause.All, time.Now().Add(time.Hour), load.Client{}, false)
	if reply := c.Do(0, []byte("GET"), []byte("k")); reply.Cause != resp.CauseClosing {
		t.Errorf("a paused read: %+v", reply)
	}
}

// TestPauseAwaitsCallers: when CLIENT PAUSE is answered, no write of a Caller is in progress.
func TestPauseAwaitsCallers(t *testing.T) {
	e := newFakeEngine()
	e.entered, e.hold = make(chan struct{}), make(chan struct{})
	s, c := newGuest(t, e)
	written := make(chan struct{})
	go func() {
		c.Do(0, []byte("SET"), []byte("k"), []byte("v"))
		close(written)
	}()
	<-e.entered
	if !s.pause.Writing() {
		t.Error("CLIENT PAUSE would not wait for the write")
	}
	close(e.hold)
	<-written
	if s.pause.Writing() {
		t.Error("CLIENT PAUSE would wait for a write that has ended")
	}
}

func TestCallersAreAudited(t *testing.T) {
	s, c := newGuest(t, newFakeEngine())
	core, lines := observer.New(zap.InfoLevel)
	s.recorder.Audit.Logger = zap.New(core)
	for _, on := range []bool{true, false} {
		s.recorder.Audit.On.Store(on)
		c.Do(0, []byte("FLUSHALL"))
		c.DoAll(0, true, [][]byte{[]byte("FLUSHALL")})
		_, _ = s.Login("ann", "wrong", c.client.Addr)
	}
	var got string
	for _, line := range lines.FilterField(zap.String("addr", "127.0.0.1:0")).All() {
		fields := line.ContextMap()
		got += fmt.Sprintln(fields["user"], fields["call"], fields["outcome"])
	}
	const want = "default FLUSHALL intent\ndefault FLUSHALL ok\ndefault FLUSHALL intent\ndefault FLUSHALL ok\n" +
		"(unknown user) AUTH denied\n"
	if got != want {
		t.Errorf("audited:\n%swant:\n%s", got, want)
	}
}
