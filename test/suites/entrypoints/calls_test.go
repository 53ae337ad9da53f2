// Package entrypoints_test checks that commands behave identically through every entry point: a regular connection, an
// event loop connection, the HTTP front end and the embedding API.
package entrypoints_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/server"
	"redoubt/test/nodetest"
)

const missEvents = "__keyevent@0__:keymiss"

// quickCalls is more than the number of quick calls after which an event loop serves a connection.
const quickCalls = 40

// fixture is a node that is alone, with a server.
type fixture struct {
	*testing.T
	node   *redoubt.Node
	server *server.Server
	addr   string
	misses *redoubt.Subscription
	heard  *conn // has subscribed, too
	admin  *conn
}

func start(t *testing.T) *fixture {
	node, err := redoubt.Open(redoubt.Config{
		DataDir:        t.TempDir(),
		RaftListen:     "127.0.0.1:0",
		RaftAdvertise:  "127.0.0.1:1",
		RequestTimeout: nodetest.Patience,
	})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{
		T:      t,
		node:   node,
		server: server.New(server.Config{}, node.Table(), node.Engine()),
		addr:   ln.Addr().String(),
	}
	served := make(chan error, 1)
	go func() { served <- f.server.Serve(ln) }()
	t.Cleanup(func() {
		for _, err := range []error{f.server.Close(), <-served, node.Close()} {
			if err != nil {
				t.Error(err)
			}
		}
	})
	f.must("CONFIG", "SET", "notify-keyspace-events", "Em")
	f.must("SET", "there", "value")
	if f.misses, err = node.Subscribe(t.Context(), missEvents); err != nil {
		t.Fatal(err)
	}
	f.heard, f.admin = f.dial(), f.dial()
	f.heard.call("SUBSCRIBE", missEvents)
	return f
}

func (f *fixture) must(args ...any) {
	f.Helper()
	if err := f.node.Do(f.Context(), args...).Err(); err != nil {
		f.Fatalf("%v: %v", args, err)
	}
}

// logged counts the calls of a command in the log. The last index would not tell whether a call was logged, since the
// node adds entries of its own.
func (f *fixture) logged(name string) int {
	return strings.Count(f.admin.call("RAFT", "LOG", "1", "1000000"), " "+name+" ")
}

// missed returns the keys of the keymiss events since it was called last, as a program and a client have
// heard them.
func (f *fixture) missed() string {
	const end = "end of the events"
	f.must("PUBLISH", missEvents, end)
	var program, client []string
	for m := range f.misses.Messages() {
		if m.Text == end {
			break
		}
		program = append(program, m.Text)
	}
	for {
		message := f.heard.reply() // "message", the channel, the key
		if message[2] == end {
			break
		}
		client = append(client, message[2])
	}
	if fmt.Sprint(program) != fmt.Sprint(client) {
		f.Errorf("a program has heard of %q, a client of %q", program, client)
	}
	return strings.Join(program, " ")
}

// conn is a client's connection.
type conn struct {
	f *fixture
	net.Conn
	in *bufio.Reader
}

func (f *fixture) dial() *conn {
	c, err := net.Dial("tcp", f.addr)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(2 * nodetest.Patience))
	return &conn{f, c, bufio.NewReader(c)}
}

func (c *conn) call(args ...string) string {
	if _, err := c.Write(nodetest.Command(args...)); err != nil {
		c.f.Fatal(err)
	}
	return strings.Join(c.reply(), " ")
}

// reply reads a reply: errors with their minus sign, null as nil, and the elements of an array.
func (c *conn) reply() (elems []string) {
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.f.Fatal(err)
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '-':
		return []string{line}
	case line[0] == '$' && n < 0:
		return []string{"nil"}
	case line[0] == '$':
		text := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, text); err != nil {
			c.f.Fatal(err)
		}
		return []string{string(text[:n])}
	case line[0] == '*':
		for range n {
			elems = append(elems, c.reply()...)
		}
		return elems
	}
	return []string{line[1:]}
}

// entryPoints returns the ways into the node. Each makes a call and returns the reply in the form of conn.call.
func (f *fixture) entryPoints() map[string]func(args ...string) string {
	plain, looped := f.dial(), f.dial()
	caller, err := f.server.Guest(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		f.Fatal(err)
	}
	return map[string]func(args ...string) string{
		"connection": func(args ...string) string {
			plain.call("PING") // keeps it from an event loop
			return plain.call(args...)
		},
		"event loop": func(args ...string) string {
			for range quickCalls {
				looped.call("GET", "there")
			}
			return looped.call(args...)
		},
		"HTTP": func(args ...string) string {
			words := make([][]byte, len(args))
			for i, arg := range args {
				words[i] = []byte(arg)
			}
			reply := caller.Do(0, words...)
			c := conn{f: f, in: bufio.NewReader(strings.NewReader(string(reply.Append(nil, 2))))}
			return strings.Join(c.reply(), " ")
		},
		"program": func(args ...string) string {
			words := make([]any, len(args))
			for i, arg := range args {
				words[i] = arg
			}
			reply := f.node.Do(f.Context(), words...)
			if reply.IsNil() {
				return "nil"
			}
			text, err := reply.Text()
			if err != nil {
				return "-" + err.Error()
			}
			return text
		},
	}
}

// TestSameCalls compares replies, what gets into the log, keymiss events and statistics.
func TestSameCalls(t *testing.T) {
	f := start(t)
	const (
		readKey  = "return redis.call('get', KEYS[1])"
		writeKey = "return redis.call('incr', KEYS[1])"
	)
	f.must("EVAL", readKey, 1, "there") // scripts that are new are logged, so that EVALSHA finds them
	f.must("EVAL", writeKey, 1, "count")
	f.must("FUNCTION", "LOAD",
		"#!lua name=lib\nredis.register_function('read', function(keys) return redis.call('get', keys[1]) end)")
	f.must("SET", "count", 0)
	for name, call := range f.entryPoints() {
		for _, test := range []struct {
			args          string // by commas
			reply, missed string
			logged        bool
		}{
			{"SET,key,1", "OK", "", true},
			{"GET,key", "1", "", false},
			{"GET,none", "nil", "none", false},
			{"GETDEL,gone", "nil", "gone", false},
			{"GETEX,gone,PERSIST", "nil", "gone", true},
			{"EVAL," + readKey + ",1,there", "value", "", false},
			{"EVAL," + readKey + ",1,none", "nil", "none", false},
			{"EVAL_RO," + readKey + ",1,none", "nil", "none", false},
			{"FCALL,read,1,there", "value", "", false},
			{"EVAL," + writeKey + ",1,count", "1", "", true},
			{"DECR,count", "0", "", true},
			{"HGET,key,field", "-WRONGTYPE Operation against a key holding the wrong kind of value", "", false},
			{"GET", "-ERR wrong number of arguments for 'get' command", "", false},
			{"NOSUCH,a", "-ERR unknown command 'NOSUCH', with args beginning with: 'a' ", "", false},
			{"OBJECT,NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try OBJECT HELP.", "", false},
		} {
			args := strings.Split(test.args, ",")
			if len(args) > 2 && args[0][0] == 'E' { // the script has a comma
				args = append([]string{args[0], args[1] + "," + args[2]}, args[3:]...)
			}
			f.missed()
			before, calls := f.logged(args[0]), f.calls(args[0])
			if got := call(args...); got != test.reply {
				t.Errorf("%s: %s: %q, want %q", name, test.args, got, test.reply)
			}
			if logged := f.logged(args[0]) > before; logged != test.logged {
				t.Errorf("%s: %s: logged: %v, want %v", name, test.args, logged, test.logged)
			}
			if got := f.missed(); got != test.missed {
				t.Errorf("%s: %s: keymiss of %q, want %q", name, test.args, got, test.missed)
			}
			if now := f.calls(args[0]); test.reply[0] != '-' && name != "program" && now <= calls {
				// A server does not count what programs call.
				t.Errorf("%s: %s: counted %d calls, then %d", name, test.args, calls, now)
			}
		}
	}
}

// calls is how often a command was called, by the server's statistics.
func (f *fixture) calls(name string) int64 {
	for _, c := range f.server.Statistics().Commands {
		if strings.EqualFold(c.Name, name) {
			return c.Calls
		}
	}
	return 0
}

// TestReadsWhileWritesArePaused: CLIENT PAUSE WRITE stops no reads, whatever way they come.
func TestReadsWhileWritesArePaused(t *testing.T) {
	f := start(t)
	for name, call := range f.entryPoints() {
		f.admin.call("CLIENT", "PAUSE", "600000", "WRITE")
		answered := make(chan string, 1)
		go func() { answered <- call("GET", "there") }()
		select {
		case got := <-answered:
			if got != "value" {
				t.Errorf("%s: %q", name, got)
			}
		case <-time.After(nodetest.Patience):
			t.Errorf("%s: the read waits", name)
		}
		f.admin.call("CLIENT", "UNPAUSE")
	}
}

// TestMissBesideWrite: a read that shares a log entry with a write runs on one node only. Its keymiss event
// still comes once.
func TestMissBesideWrite(t *testing.T) {
	f := start(t)
	f.node.Pipeline(t.Context(), redoubt.Cmd{"GET", "none"}, redoubt.Cmd{"SET", "key", 1})
	if got := f.missed(); got != "none" {
		t.Errorf("keymiss of %q", got)
	}
}
