package server

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// machineEngine is a single-node engine with a real state machine in memory. It can be made to fail.
type machineEngine struct {
	*fakeEngine
	machine *fsm.Machine

	mu       sync.Mutex
	index    uint64
	observer fsm.Observer
	refusal  error // if set, Do returns it at once
	writes   int   // requests with writes
	tries    int   // calls of waiters among them

	latestReads atomic.Int64           // requests that ask for all acknowledged writes
	catchUp     atomic.Pointer[func()] // if set, it runs before such a request

	afterWrite atomic.Pointer[func(*fsm.Request)] // if set, it runs before BeginWrite reports the outcome
}

func (e *machineEngine) Observe(o fsm.Observer) { e.observer = o }

func (e *machineEngine) Do(req *fsm.Request) error {
	now := int64(0)
	if req.Latest {
		now = time.Now().UnixMilli()
		e.latestReads.Add(1)
		if catchUp := e.catchUp.Load(); catchUp != nil {
			(*catchUp)()
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refusal != nil {
		return e.refusal
	}
	for i := range req.Calls {
		if !req.Calls[i].Read {
			e.index++
			e.writes++
			if string(req.Calls[i].Args[0]) == "TRY" {
				e.tries += len(req.Calls)
			}
			return e.machine.Apply([]fsm.Entry{
				{Position: fsm.Position{Index: e.index, Term: 1}, Time: time.Now().UnixMilli(),
					Batches: []fsm.Batch{{Payload: fsm.AppendCalls(nil, req.Calls), Local: req}}},
			})
		}
	}
	_, err := e.machine.Read(req, now)
	return err
}

func (e *machineEngine) TryRead(req *fsm.Request, _ bool, _ func(error)) nodeinfo.Progress {
	e.mu.Lock()
	defer e.mu.Unlock()
	if done, err := e.machine.TryRead(req, 0); !done || err != nil || e.refusal != nil {
		req.Discard()
		return nodeinfo.MustWait
	}
	return nodeinfo.Done
}

func (e *machineEngine) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	go func() {
		err := e.Do(req)
		if after := e.afterWrite.Load(); after != nil {
			(*after)(req)
		}
		done(err)
	}()
	return nodeinfo.Later
}

func (e *machineEngine) refuse(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refusal = err
}

func (e *machineEngine) logged() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.writes
}

func (e *machineEngine) tried() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.tries
}

// forwarder forwards to the server's observer, which does not exist yet when the machine is opened.
type forwarder struct{ engine *machineEngine }

func (r forwarder) Wants() fsm.Wants {
	if r.engine.observer == nil {
		return fsm.Wants{}
	}
	return r.engine.observer.Wants()
}

func (r forwarder) Applied(e *fsm.Effects) { r.engine.observer.Applied(e) }
func (r forwarder) Skipped()               { r.engine.observer.Skipped() }

type noLog struct{}

func (noLog) Infof(string, ...any)              {}
func (noLog) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (noLog) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// blockServer is a server with a real keyspace.
type blockServer struct {
	*testServer
	machine *machineEngine
	t       *testing.T
}

func startBlockServer(t *testing.T) *blockServer {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	engine := &machineEngine{fakeEngine: newFakeEngine()}
	// The state begins with the first version, and knows no later commands until a test raises it.
	engine.status.Version = gate.Next
	engine.machine, err = fsm.Open(fsm.Options{FS: vfs.NewMem(), Dir: "state", Exec: table.Exec, CacheBytes: 1 << 20,
		Observer: forwarder{engine}, Logger: noLog{}})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &blockServer{&testServer{New(Config{}, table, engine), engine.fakeEngine, ln.Addr().String(), ""}, engine, t}
	served := make(chan error, 1)
	go func() { served <- s.Serve(s.asFlagged(t, ln)) }()
	t.Cleanup(func() {
		awaitServing(t, s.acceptor)
		if err := s.Close(); err != nil {
			t.Error("close:", err)
		}
		if err := <-served; err != nil {
			t.Error("serve:", err)
		}
		eventually(t, "all sessions end", func() bool { return s.clients.count() == 0 })
		eventually(t, "the queues are idle", func() bool { return !s.queues.IsServing() })
		if err := engine.machine.Close(); err != nil {
			t.Error("close the machine:", err)
		}
	})
	return s
}

// waiter connects a client and sends a call that blocks.
func (s *blockServer) waiter(call string) *client {
	s.t.Helper()
	before := s.blockedClients()
	c := s.dial(s.t)
	c.send(request(strings.Fields(call)...))
	eventually(s.t, call+" waits", func() bool { return s.blockedClients() == before+1 })
	return c
}

// do sends one call on its own connection and returns the reply.
func (s *blockServer) do(call string) string {
	s.t.Helper()
	c := s.dial(s.t)
	defer c.Close()
	return c.call(strings.Fields(call)...)
}

// array returns a reply that is an array of bulk strings.
func array(words ...string) string { return request(words...) }

const nothing = "*-1\r\n"

func TestBlockServesInOrder(t *testing.T) {
	s := startBlockServer(t)
	var all []*client
	for range 20 {
		all = append(all, s.waiter("BLPOP q 0"))
	}
	want := 0
	for _, n := range []int{1, 2, 7, 10} { // elements in one push
		push := "RPUSH q"
		for i := range n {
			push += " " + strconv.Itoa(want+i)
		}
		s.do(push)
		for range n {
			all[want].want(array("q", strconv.Itoa(want)))
			want++
		}
	}
	if got := s.do("EXISTS q"); got != ":0\r\n" {
		t.Errorf("EXISTS: %q", got)
	}
	if n := s.queues.Count(); n != 0 {
		t.Errorf("%d waiters are left", n)
	}
}

// A push of several elements causes one more log entry, with one call for each element.
func TestBlockTriesNoMoreThanNeeded(t *testing.T) {
	s := startBlockServer(t)
	var all []*client
	for range 10 {
		all = append(all, s.waiter("BRPOP q 0"))
	}
	before := s.machine.logged()
	s.do("RPUSH q a b c d e f g h i")
	for _, c := range all[:9] {
		c.reply()
	}
	if n := s.machine.logged() - before; n != 2 {
		t.Errorf("a push that serves nine clients took %d log entries, want 2", n)
	}
	s.do("SET q x")
	s.do("ZADD z 1 m")
	s.do("DEL q z")
	if n := s.machine.logged() - before; n != 5 {
		t.Errorf("%d log entries, want 5: keys of other types must not cause attempts", n)
	}
	s.do("RPUSH q x")
	all[9].want(array("q", "x"))
}

// An attempt that finds nothing would update the seen-time of its consumer, and cost all nodes a call for each idle
// reader.
func TestBlockTriesOneConsumerForEachEntry(t *testing.T) {
	s := startBlockServer(t)
	s.do("XGROUP CREATE s g $ MKSTREAM")
	var all []*client
	for i := range 10 {
		all = append(all, s.waiter(fmt.Sprintf("XREADGROUP GROUP g c%d COUNT 1 BLOCK 0 STREAMS s >", i)))
	}
	before := s.machine.tried()
	for i, c := range all[:3] {
		id := fmt.Sprint(i+1, "-1")
		s.do("XADD s " + id + " f v")
		c.want("*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n" + id + "\r\n" + array("f", "v"))
	}
	if n := s.machine.tried() - before; n != 3 {
		t.Errorf("3 entries caused %d attempts", n)
	}
}

func TestBlockOnSeveralKeys(t *testing.T) {
	s := startBlockServer(t)
	c := s.waiter("BLPOP a b a 0")
	s.do("RPUSH b 1")
	c.want(array("b", "1"))
	c = s.waiter("BLPOP a b 0")
	s.do("RPUSH other 2")
	s.do("RENAME other a")
	c.want(array("a", "2"))

	// The first client prefers a, so b is left for the second.
	first, second := s.waiter("BLPOP a b 0"), s.waiter("BLPOP b 0")
	s.dial(t).send(request("RPUSH", "a", "3") + request("RPUSH", "b", "4"))
	first.want(array("a", "3"))
	second.want(array("b", "4"))

	// A key of the wrong type is an error, even if a later key has an element.
	c = s.waiter("BLPOP a b 0")
	s.do("SET a x")
	s.do("RPUSH b 5")
	c.want("-WRONGTYPE Operation against a key holding the wrong kind of value\r\n")
}

func TestBlockTypes(t *testing.T) {
	s := startBlockServer(t)
	forList, forSet := s.waiter("BLPOP k 0"), s.waiter("BZPOPMAX k 0")
	s.do("ZADD k 1 a 2 b")
	forSet.want("*3\r\n$1\r\nk\r\n$1\r\nb\r\n$1\r\n2\r\n")
	s.do("DEL k")
	s.do("RPUSH other v")
	s.do("COPY other k")
	forList.want(array("k", "v"))
	c := s.waiter("BLMPOP 0 2 x y LEFT COUNT 2")
	s.do("RPUSH y 1 2 3")
	c.want("*2\r\n$1\r\ny\r\n" + array("1", "2"))
	c = s.waiter("BZMPOP 0 1 zz MIN COUNT 3")
	s.do("ZADD zz 1 a")
	c.want("*2\r\n$2\r\nzz\r\n*1\r\n" + array("a", "1"))
}

func TestBlockChain(t *testing.T) {
	s := startBlockServer(t)
	second, first := s.waiter("BLMOVE b c LEFT LEFT 0"), s.waiter("BRPOPLPUSH a b 0")
	s.do("RPUSH a x")
	first.want("$1\r\nx\r\n")
	second.want("$1\r\nx\r\n")
	if got := s.do("LRANGE c 0 -1"); got != array("x") {
		t.Errorf("c is %q", got)
	}
	// If the call of the first waiter fails, the next one gets the element.
	s.do("SET string v")
	bad, good := s.waiter("BLMOVE a string LEFT LEFT 0"), s.waiter("BLPOP a 0")
	s.do("RPUSH a y")
	bad.want("-WRONGTYPE Operation against a key holding the wrong kind of value\r\n")
	good.want(array("a", "y"))
}

func TestBlockDatabases(t *testing.T) {
	s := startBlockServer(t)
	c := s.waiter("BLPOP k 0")
	other := s.dial(t)
	other.call("SELECT", "1")
	other.call("RPUSH", "k", "v")
	other.call("SWAPDB", "0", "1")
	c.want(array("k", "v"))
	c = s.waiter("BLPOP k 0")
	other.call("RPUSH", "k", "w")
	other.call("MOVE", "k", "0")
	c.want(array("k", "w"))
}

func TestBlockTimeouts(t *testing.T) {
	s := startBlockServer(t)
	c := s.dial(t)
	for _, call := range []string{"BLPOP k 0.01", "BRPOP a b 0.001", "BLMOVE k l LEFT LEFT 0.01", "BRPOPLPUSH k l .01",
		"BLMPOP 0.01 1 k LEFT", "BZPOPMIN k 0.01", "BZMPOP 1e-2 1 k MAX", "XREAD BLOCK 10 STREAMS k 0"} {
		if got := c.call(strings.Fields(call)...); got != nothing {
			t.Errorf("%s: %q", call, got)
		}
	}
	for arg, want := range map[string]string{"-1": "is negative", "x": "is not a float or out of range",
		"1e30": "is out of range", "inf": "is out of range", "-inf": "is negative",
		"nan": "is not a float or out of range"} {
		if got := c.call("BLPOP", "k", arg); got != "-ERR timeout "+want+"\r\n" {
			t.Errorf("%s: %q", arg, got)
		}
	}
	if got := c.call("PING"); got != "+PONG\r\n" { // the deadlines of the waits are cleared
		t.Errorf("%q", got)
	}
	if s.queues.Count() != 0 || s.blockedClients() != 0 {
		t.Error("there are still waiters")
	}
}

// A client that has disconnected gets no element, even if it had sent more commands after the blocking one.
func TestBlockClientGone(t *testing.T) {
	s := startBlockServer(t)
	gone, stays := s.dial(t), (*client)(nil)
	gone.send(request("BLPOP", "q", "0") + strings.Repeat(request("PING"), 2000))
	eventually(t, "the call waits", func() bool { return s.blockedClients() == 1 })
	stays = s.waiter("BLPOP q 0")
	gone.send(request("PING"))
	gone.Close()
	eventually(t, "the server notices the disconnect", func() bool { return s.blockedClients() == 1 })
	s.do("RPUSH q 1")
	stays.want(array("q", "1"))

	killed := s.waiter("BLPOP q 0")
	if got := s.do("CLIENT KILL TYPE normal SKIPME yes"); got < ":1" {
		t.Errorf("CLIENT KILL: %q", got)
	}
	killed.wantClosed()
	eventually(t, "the wait ends", func() bool { return s.blockedClients() == 0 })
}

func TestClientUnblock(t *testing.T) {
	s := startBlockServer(t)
	for _, call := range []string{"BLPOP q 0", "WAIT 2 0", "XREAD BLOCK 0 STREAMS s $"} {
		for how, want := range map[string]string{"": nothing, " TIMEOUT": nothing,
			" ERROR": "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"} {
			if strings.HasPrefix(call, "WAIT") && want == nothing {
				want = ":1\r\n"
			}
			c := s.waiter(call)
			id := ""
			for line := range strings.SplitSeq(s.do("CLIENT LIST"), "\n") {
				if strings.Contains(line, " flags=b ") {
					id = strings.TrimPrefix(strings.Fields(line)[0], "id=")
				}
			}
			if got := s.do("CLIENT UNBLOCK " + id + how); got != ":1\r\n" {
				t.Errorf("%s: CLIENT UNBLOCK %s: %q", call, id+how, got)
			}
			c.want(want)
			if got := s.do("CLIENT UNBLOCK " + id + how); got != ":0\r\n" {
				t.Errorf("%s: CLIENT UNBLOCK of a client that does not wait: %q", call, got)
			}
			if got := c.call("PING"); got != "+PONG\r\n" {
				t.Errorf("%q", got)
			}
		}
	}
}

func TestBlockStreams(t *testing.T) {
	s := startBlockServer(t)
	s.do("XADD s 1-1 f old")
	entry := func(id, value string) string {
		return "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n" + fmt.Sprintf("$%d\r\n%s\r\n", len(id), id) + array("f", value)
	}
	var readers []*client
	for range 5 {
		readers = append(readers, s.waiter("XREAD BLOCK 0 STREAMS s $"))
	}
	s.do("XADD s 2-1 f new")
	for _, c := range readers {
		c.want(entry("2-1", "new"))
	}
	s.do("XGROUP CREATE s g $")
	first, second := s.waiter("XREADGROUP GROUP g a BLOCK 0 STREAMS s >"),
		s.waiter("XREADGROUP GROUP g b BLOCK 0 STREAMS s >")
	before := s.machine.logged()
	s.do("XADD s 3-1 f x")
	first.want(entry("3-1", "x"))
	s.do("XACK s g 3-1") // does not wake the other reader
	if n := s.machine.logged() - before; n > 4 {
		t.Errorf("%d log entries, want at most 4: readers without new elements must not cause attempts", n)
	}
	s.do("DEL s")
	second.want("-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n")
}

// TestBlockOnPending: nothing is written when an entry has been pending for long enough, and its reader gets it all the
// same.
func TestBlockOnPending(t *testing.T) {
	s := startBlockServer(t)
	if err := s.machine.Do(&fsm.Request{
		Calls:   []fsm.Call{{Args: [][]byte{[]byte("SETVERSION"), []byte("2")}}},
		Replies: make([]resp.Reply, 1),
	}); err != nil {
		t.Fatal(err)
	}
	s.do("XADD s 1-1 f v")
	s.do("XGROUP CREATE s g 0")
	s.do("XREADGROUP GROUP g a STREAMS s >")
	if reply := s.do("XREADGROUP GROUP g b CLAIM 200 BLOCK 0 STREAMS s >"); !strings.Contains(reply, "\r\n1-1\r\n") {
		t.Errorf("got %q", reply)
	}
	if reply := s.do("XREADGROUP GROUP g a CLAIM 1000000 BLOCK 1 STREAMS s >"); reply != nothing {
		t.Errorf("got %q", reply)
	}
}

// Waiting clients keep waiting while there is no leader, and are served when there is one again.
func TestBlockWithoutLeader(t *testing.T) {
	s := startBlockServer(t)
	list, stream := s.waiter("BLPOP q 0"), s.waiter("XREAD BLOCK 0 STREAMS s 0")
	// Its wait may be over before the test sees it among the blocked clients.
	late, before := s.dial(t), s.machine.logged()
	late.send(request("BLPOP", "other", "0.2"))
	eventually(t, "its first attempt is in the log", func() bool { return s.machine.logged() > before })
	s.machine.refuse(nodeinfo.ErrNoLeader)
	s.queues.Skipped()
	late.want(nothing)
	if got := s.do("BLPOP q 0"); !strings.HasPrefix(got, "-CLUSTERDOWN") {
		t.Errorf("a new call without a leader: %q", got)
	}
	s.machine.refuse(nil)
	s.do("RPUSH q 1")
	s.do("XADD s 1-1 f v")
	list.want(array("q", "1"))
	stream.reply()

	list = s.waiter("BLPOP q 0")
	s.machine.refuse(nodeinfo.ErrUncertain)
	s.queues.Skipped()
	list.want("-UNCERTAIN outcome unknown: the write may or may not take effect\r\n")
	s.machine.refuse(nil)
}

func TestBlockPause(t *testing.T) {
	s := startBlockServer(t)
	pushed := s.dial(t)
	c := s.waiter("BLPOP q 0")
	s.do("CLIENT PAUSE 100000 WRITE")
	// This push bypasses the pause, like one from another node.
	req := &fsm.Request{Calls: []fsm.Call{{Args: [][]byte{[]byte("RPUSH"), []byte("q"), []byte("1")}}}}
	if err := s.machine.Do(req); err != nil {
		t.Fatal(err)
	}
	if got := pushed.call("LLEN", "q"); got != ":1\r\n" {
		t.Errorf("the element was taken during the pause: LLEN is %q", got)
	}
	s.do("CLIENT UNPAUSE")
	c.want(array("q", "1"))
}

// Shutdown ends all waits.
func TestBlockShutdown(t *testing.T) {
	s := startBlockServer(t)
	c, w := s.waiter("BLPOP q 0"), s.waiter("WAIT 2 0")
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.wantClosed()
	w.want(":1\r\n")
	w.wantClosed()
}

// Commands before a blocking call in a pipeline get their replies at once. Commands after it run when it has
// ended.
func TestBlockInPipeline(t *testing.T) {
	s := startBlockServer(t)
	c := s.dial(t)
	c.send(request("SET", "a", "1") + request("BLPOP", "q", "0") + request("GET", "a") + request("BLPOP", "q", "0"))
	c.want("+OK\r\n")
	s.do("SET a 2")
	s.do("RPUSH q x y")
	c.want(array("q", "x") + "$1\r\n2\r\n" + array("q", "y"))
}

// A client can't take an element ahead of earlier waiters, even if it has pushed the element itself.
func TestBlockInOrderOfPipelines(t *testing.T) {
	s := startBlockServer(t)
	s.queues.SetYieldMax(time.Hour)
	for range 20 {
		first, second := s.waiter("BLPOP q 0"), s.dial(t)
		second.send(request("LPUSH", "q", "1") + request("BLPOP", "q", "0"))
		first.want(array("q", "1"))
		second.want(":1\r\n")
		s.do("LPUSH q 2")
		second.want(array("q", "2"))

		first, second = s.waiter("BLMOVE a b LEFT LEFT 0"), s.waiter("BLMOVE b c LEFT LEFT 0")
		pusher := s.dial(t)
		for _, call := range []struct{ args, want string }{
			{"RPUSH a x", ":1\r\n"}, {"LPOP a", "$-1\r\n"}, {"LPOP b", "$-1\r\n"},
			{"LPOP c", "$1\r\nx\r\n"},
		} {
			pusher.send(request(strings.Fields(call.args)...))
			pusher.want(call.want)
		}
		first.reply()
		second.reply()
	}
	for range 20 {
		waits := s.waiter("BLPOP q 0")
		later := make([]*client, 3)
		for i := range later { // concurrent with the push
			later[i] = s.dial(t)
			later[i].send(request("BLPOP", "q", "0"))
		}
		s.do("RPUSH q 1")
		waits.want(array("q", "1"))
		s.do("RPUSH q 2 3 4")
		for _, c := range later {
			c.reply()
		}
	}
	// A new client gets the error for a key of the wrong type, although others wait already.
	s.waiter("BLPOP q r 0")
	s.do("SET r x")
	if got := s.do("BLPOP q r 0"); !strings.HasPrefix(got, "-WRONGTYPE") {
		t.Errorf("got %q", got)
	}
}

// All nodes remember the keys that a client waits for.
func TestBlockOnTooManyKeys(t *testing.T) {
	s := startBlockServer(t)
	c := s.dial(t)
	call := append([]string{"BLPOP"}, slices.Repeat([]string{"q"}, blockedKeysMax+1)...)
	if got := c.call(append(call, "0")...); got != "-ERR a command can wait for at most 100000 keys\r\n" {
		t.Errorf("got %q", got)
	}
	if got := c.call("PING"); got != "+PONG\r\n" || s.queues.Count() != 0 {
		t.Errorf("got %q with %d waiting clients", got, s.queues.Count())
	}
}
