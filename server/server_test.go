package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
)

func TestPipelineIsOneRequest(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	c.send(request("SET", "a", "1") + request("INCR", "a") + request("GET", "a"))
	c.want("+OK\r\n:2\r\n$1\r\n2\r\n")
	if n := len(s.engine.requests); n != 1 {
		t.Fatalf("%d requests for one pipeline", n)
	}
	for i, read := range []bool{false, false, true} {
		if s.engine.requests[0][i].Read != read {
			t.Errorf("call %d: Read is %v", i, !read)
		}
	}
}

// A pipeline that is longer than redcon's buffer is not split there.
func TestLongPipeline(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	const calls = 50_000
	go c.send(strings.Repeat(request("INCR", "n"), calls))
	for i := range calls {
		if got, want := c.reply(), fmt.Sprintf(":%d\r\n", i+1); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	total := 0
	for _, r := range s.engine.requests {
		total += len(r)
		if len(r) > requestCallsMax {
			t.Errorf("a request has %d calls", len(r))
		}
	}
	if total != calls || len(s.engine.requests) > calls/500 {
		t.Fatalf("%d calls in %d requests", total, len(s.engine.requests))
	}
}

func TestRequestsAreBoundedInBytes(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	value := strings.Repeat("v", 400_000)
	go c.send(strings.Repeat(request("SET", "k", value), 10))
	c.want(strings.Repeat("+OK\r\n", 10))
	for _, r := range s.engine.requests {
		if len(r) > 3 {
			t.Errorf("a request has %d calls of 400 kB", len(r))
		}
	}
}

func TestSegments(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	c.send(request("GET", "a") + request("PING") + request("SELECT", "3") + request("SET", "a", "x") +
		request("KEYS", "*") + request("GET", "a") + request("GET") + request("NOPE") + request("GET", "a"))
	c.want("$-1\r\n+PONG\r\n+OK\r\n+OK\r\n*0\r\n$1\r\nx\r\n" +
		"-ERR wrong number of arguments for 'get' command\r\n" +
		"-ERR unknown command 'NOPE', with args beginning with: \r\n$1\r\nx\r\n")
	var got []string
	for _, r := range s.engine.requests {
		words := ""
		for _, call := range r {
			words += fmt.Sprintf("%d:%s ", call.DB, call.Args[0])
		}
		got = append(got, words)
	}
	want := []string{"0:GET ", "3:SET ", "3:KEYS ", "3:GET ", "3:GET "}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("requests %q, want %q", got, want)
	}
}

func TestScansShareRequestsOnlyWithScans(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c, scan := s.dial(t), request("SCAN", "0")
	c.send(strings.Repeat(scan, requestScansMax+2) + request("SET", "a", "x") + scan + request("KEYS", "*"))
	c.want(strings.Repeat("*0\r\n", requestScansMax+2) + "+OK\r\n*0\r\n*0\r\n")
	var got []int
	for _, r := range s.engine.requests {
		got = append(got, len(r))
	}
	if want := []int{requestScansMax, 2, 1, 1, 1}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("requests of %v calls, want %v", got, want)
	}
}

// A session caches the last command by its first word. That is not enough for subcommands, an empty word, and
// ONCE, which contains another command.
func TestNameAloneIsNotEnough(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	for _, step := range [][2]string{
		{request("XGROUP", "CREATE", "s", "g", "$"), ""},
		{request("", "CREATE", "s", "g", "$"),
			"-ERR unknown command '', with args beginning with: 'CREATE' 's' 'g' '$' \r\n"},
		{request("ONCE", "s", "1", "0", "INCR", "n"), ""},
		{request("ONCE", "s", "1", "0", "NOPE", "n"),
			"-ERR unknown command 'NOPE', with args beginning with: 'n' \r\n"},
		{request("ONCE", "s", "1", "0", "GET", "n"),
			"-ERR 'get' can't be executed by ONCE: it has to be a command that writes, " +
				"and does not wait\r\n"},
		{request("ONCE", "s", "1", "0", "INCR"), "-ERR wrong number of arguments for 'incr' command\r\n"},
	} {
		c.send(step[0])
		if got := c.reply(); step[1] != "" && got != step[1] {
			t.Errorf("%q: got %q, want %q", step[0], got, step[1])
		}
	}
	if n := len(s.engine.requests); n != 2 {
		t.Errorf("%d requests, want 2", n)
	}
}

// TestNewOptionIsRefused: an option that some nodes don't support yet is refused, even right after a call of
// the same command without the option.
func TestNewOptionIsRefused(t *testing.T) {
	put := command.Spec{
		Name:      "PUT",
		Arity:     -2,
		Flags:     command.Write,
		Run:       func(*fsm.Txn, [][]byte) resp.Reply { return resp.OK },
		VersionOf: func(args [][]byte) uint32 { return uint32(len(args)) },
	}
	table, err := command.NewTable(put)
	if err != nil {
		t.Fatal(err)
	}
	engine := newFakeEngine()
	engine.status.Version = 2
	s := New(Config{}, table, engine)
	defer s.Close()
	who := &access.Identity{}
	last, refusal := s.gateway.admit(who, nil, 0, [][]byte{[]byte("PUT"), []byte("k")})
	if refusal.IsError() {
		t.Fatal(refusal)
	}
	_, refusal = s.gateway.admit(who, last, 0, [][]byte{[]byte("PUT"), []byte("k"), []byte("NEW")})
	if !refusal.IsError() {
		t.Error("the option is accepted")
	}
}

func TestEngineErrors(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	for _, test := range []struct {
		err  error
		want string
	}{
		{nodeinfo.ErrNoLeader, "-CLUSTERDOWN "},
		{fmt.Errorf("wrapped: %w", nodeinfo.ErrUncertain), "-UNCERTAIN "},
		{nodeinfo.ErrClosed, "-ERR "},
		{errors.New("disk on\r\nfire"), "-ERR disk on"},
	} {
		s.engine.err = test.err
		c.send(request("SET", "a", "1") + request("GET", "a"))
		for range 2 {
			if got := c.reply(); !strings.HasPrefix(got, test.want) {
				t.Errorf("%v: got %q", test.err, got)
			}
		}
	}
	s.engine.err = nil
	if got := c.call("GET", "a"); got != "$-1\r\n" {
		t.Errorf("after errors: %q", got)
	}
}

// After ErrUncertain the engine may still use the request, so the session must not reuse it.
func TestUncertainRequestIsLeftAlone(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.record = true
	c := s.dial(t)
	s.engine.err = nodeinfo.ErrUncertain
	c.call("SET", "key", "value")
	kept := s.engine.requests[0]
	s.engine.err = nil
	for range 100 {
		c.call("SET", "other", "thing")
	}
	if string(kept[0].Args[1]) != "key" || string(kept[0].Args[2]) != "value" {
		t.Fatalf("the uncertain call became %q", kept[0].Args)
	}
}

func TestMaxClients(t *testing.T) {
	s := startServer(t, Config{MaxClients: 2})
	first, second := s.dial(t), s.dial(t)
	first.call("PING")
	second.call("PING")
	third := s.dial(t)
	third.want("-ERR max number of clients reached\r\n")
	third.wantClosed()
	second.Close()
	eventually(t, "the connection is no longer counted", func() bool { return !s.clients.isFull() })
	if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
		t.Fatalf("got %q", got)
	}
}

// TestFewFiles: clients must not take the files that the node needs.
func TestFewFiles(t *testing.T) {
	s := startServer(t, Config{MaxClients: 100, ClientsPossible: 50})
	c := s.dial(t)
	if got := c.call("CONFIG", "GET", "maxclients"); !strings.Contains(got, "\r\n50\r\n") {
		t.Errorf("maxclients is %q, want 50", got)
	}
	if got := c.call("CONFIG", "SET", "maxclients", "51"); !strings.Contains(got, "try with 50") {
		t.Errorf("51 clients: %q", got)
	}
	if got := c.call("CONFIG", "SET", "maxclients", "50"); got != "+OK\r\n" {
		t.Errorf("50 clients: %q", got)
	}
}

func TestProtocolErrors(t *testing.T) {
	s := startServer(t, Config{})
	for _, test := range []struct{ send, want string }{
		{request("SET", "a", "1") + "*1\r\n$-5\r\n", "+OK\r\n-ERR Protocol error: invalid bulk length\r\n"},
		{"*2\r\n$3\r\nGET\r\n$4611686018427387904\r\n", "-ERR Protocol error: invalid bulk length\r\n"},
		{"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$629145600\r\n", "-ERR Protocol error: invalid bulk length\r\n"},
		{"PING\r\n*1\r\nPING\r\n", "+PONG\r\n-ERR Protocol error: expected '$', got 'P'\r\n"},
		{"*9999999999\r\n", "-ERR Protocol error: invalid multibulk length\r\n"},
		{"set a \"b\r\n", "-ERR Protocol error: unbalanced quotes in request\r\n"},
		{strings.Repeat("x", 100_000), "-ERR Protocol error: too big inline request\r\n"},
		{"*" + strings.Repeat("1", 100_000), "-ERR Protocol error: too big mbulk count string\r\n"},
	} {
		c := s.dial(t)
		// Input after a protocol error must not prevent the client from reading the error.
		go func() { _, _ = io.WriteString(c, test.send+strings.Repeat("garbage\r\n", 200_000)) }()
		c.want(test.want)
		c.wantClosed()
	}
	if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
		t.Fatalf("got %q", got)
	}
}

// A large value is stored and returned unchanged. Its memory is released although the connection stays open.
func TestLargeValue(t *testing.T) {
	const size = 16 << 20
	s := startServer(t, Config{ProtoMaxBulkLen: size})
	c := s.dial(t)
	value := strings.Repeat("0123456789abcdef", size/16)
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	go c.send(request("SET", "k", value) + request("GET", "k"))
	c.want("+OK\r\n")
	c.want(fmt.Sprintf("$%d\r\n", len(value)))
	c.want(value + "\r\n")
	c.call("SET", "k", "small")
	eventually(t, "the memory is released", func() bool { return heap() < before+size/2 })
	runtime.KeepAlive(value)
}

func TestIdleConnections(t *testing.T) {
	want := 2000
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	limit.Cur = limit.Max
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	if most := (int(limit.Cur) - 200) / 2; want > most { // this process has both ends of each connection
		want = most
	}
	t.Logf("%d connections", want)
	s := startServer(t, Config{MaxClients: want + 1})
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	conns := make([]net.Conn, want)
	for i := range conns {
		conn, err := net.Dial("tcp", s.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns[i] = conn
		if i%2 == 0 { // half of the clients send a command and the beginning of another
			_, _ = io.WriteString(conn, request("PING")+"*2\r\n$3\r\nGET\r\n$100\r\nabc")
		}
	}
	eventually(t, "all are connected", func() bool { return s.clients.count() == want })
	if got := s.dial(t).call("PING"); got != "+PONG\r\n" {
		t.Fatalf("got %q", got)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	each := int64(after.HeapInuse+after.StackInuse-before.HeapInuse-before.StackInuse) / int64(want)
	t.Logf("%d bytes for each connection", each)
	if each > 48<<10 {
		t.Errorf("%d bytes for each connection, want at most 48 KB", each)
	}
}

// A client may send a long pipeline before it reads any reply. This must not cause a deadlock.
func TestClientThatReadsLate(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	value := strings.Repeat("v", 100_000)
	c.call("SET", "k", value)
	const calls = 300 // 30 MB of replies: more than socket buffers hold
	c.send(strings.Repeat(request("GET", "k"), calls))
	for range calls {
		c.want("$100000\r\n" + value + "\r\n")
	}
	if got := c.call("PING"); got != "+PONG\r\n" {
		t.Fatalf("got %q", got)
	}
}

func TestShutdownFinishesWhatRuns(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.hold = make(chan struct{})
	s.engine.entered = make(chan struct{}, 1)
	idle, busy := s.dial(t), s.dial(t)
	idle.call("PING")
	busy.send(request("SET", "a", "1") + request("PING"))
	<-s.engine.entered
	done := make(chan error, 1)
	go func() { done <- s.Shutdown(context.Background()) }()
	idle.wantClosed()
	close(s.engine.hold)
	busy.want("+OK\r\n+PONG\r\n")
	busy.wantClosed()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if _, err := net.Dial("tcp", s.addr); err == nil {
		t.Fatal("the port is still open")
	}
}

func TestShutdownGivesUp(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.hold = make(chan struct{})
	s.engine.entered = make(chan struct{}, 1)
	busy := s.dial(t)
	busy.send(request("SET", "a", "1"))
	<-s.engine.entered
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	busy.wantClosed()
	close(s.engine.hold)
}

func TestServeOnce(t *testing.T) {
	s := startServer(t, Config{})
	s.dial(t).call("PING")
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if err := s.Serve(ln); err == nil {
		t.Fatal("served two listeners")
	}
}

// failingListener fails a few times before it accepts.
type failingListener struct {
	net.Listener
	failures int
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, os.NewSyscallError("accept", syscall.EMFILE)
	}
	return l.Listener.Accept()
}

func TestAcceptErrors(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{}, table, newFakeEngine())
	served := make(chan error, 1)
	go func() { served <- s.Serve(&failingListener{ln, 3}) }()
	if got := dialAddr(t, ln.Addr().String()).call("PING"); got != "+PONG\r\n" {
		t.Fatalf("got %q", got)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-served; err != nil {
		t.Fatal(err)
	}
}

// TestPanicIsNoOutage: a mistake in a command that the server executes is an error, and one in what it does with the
// call ends the connection. Other clients go on.
func TestPanicIsNoOutage(t *testing.T) {
	s := startServer(t, Config{})
	causes := make(chan any, 10)
	s.table.OnPanic(func(_ string, cause any, _ []byte) { causes <- cause })
	routeOf := func(words ...string) *commands.Entry {
		args := make([][]byte, len(words))
		for i, word := range words {
			args[i] = []byte(word)
		}
		return s.entries.Find(args)
	}
	s.sessionEnv.handlers.Set(routeOf("ECHO"), func(handlerClient, [][]byte) resp.Reply { panic("handler") },
		commands.Plain)
	routeOf("BLPOP").Spec.Wait = func([][]byte) (command.Waiting, bool) { panic("parser") }
	c, other := s.dial(t), s.dial(t)
	c.send(request("PING") + request("ECHO", "x") + request("PING"))
	c.want("+PONG\r\n-" + errPanicked.Text + "\r\n+PONG\r\n")
	c.send(request("BLPOP", "k", "0"))
	c.wantClosed()
	if got := other.call("PING"); got != "+PONG\r\n" {
		t.Errorf("another client gets %q", got)
	}
	if got := fmt.Sprint(<-causes, " ", <-causes); got != "handler parser" {
		t.Errorf("reported: %s", got)
	}
}
