package server_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server"
	"redoubt/test/tier"
)

// These tests look at a server with a real node from outside, and at the heap of the process.

const clientsMemory = 16 << 20

// smallNode is a server with little memory for its clients.
type smallNode struct {
	*server.Server
	t      *testing.T
	addr   string
	logs   *observer.ObservedLogs
	engine *writeMeter
}

// writeMeter notes the most bytes of writes that the engine has had at the same time.
type writeMeter struct {
	server.Engine
	mu        sync.Mutex
	now, most int
	// afterTransaction is called before the server gets the replies of one. It may be nil.
	afterTransaction func()
}

func (m *writeMeter) Do(req *fsm.Request) error {
	size := 0
	for _, call := range req.Calls {
		for _, arg := range call.Args {
			size += len(arg)
		}
	}
	m.add(size)
	defer m.add(-size)
	m.mu.Lock()
	if req.Atomic && m.afterTransaction != nil {
		defer m.afterTransaction()
	}
	m.mu.Unlock()
	return m.Engine.Do(req)
}

func (m *writeMeter) add(bytes int) (most int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now += bytes
	m.most = max(m.most, m.now)
	return m.most
}

func startSmallNode(t *testing.T) *smallNode { return startWrappedNode(t, nil) }

// startWrappedNode starts a smallNode whose engine is wrapped as a program may wrap it, unless wrap is nil.
func startWrappedNode(t *testing.T, wrap func(server.Engine) server.Engine) *smallNode {
	node, err := redoubt.Open(redoubt.Config{
		DataDir:        t.TempDir(),
		RaftListen:     "127.0.0.1:0",
		RaftAdvertise:  "127.0.0.1:1",
		CacheBytes:     1 << 20,
		RequestTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	core, logs := observer.New(zap.WarnLevel)
	n := &smallNode{t: t, addr: ln.Addr().String(), logs: logs, engine: &writeMeter{Engine: node.Engine()}}
	if wrap != nil {
		n.engine.Engine = wrap(node.Engine())
	}
	n.Server = server.New(server.Config{
		MaxMemoryClients: clientsMemory,
		MaxMemoryReplies: clientsMemory / 4,
		Logger:           zap.New(core),
	},
		node.Table(), n.engine)
	go func() { _ = n.Serve(ln) }()
	t.Cleanup(func() {
		_ = n.Close()
		_ = node.Close()
	})
	n.await("the node is ready", n.IsReady)
	return n
}

func (n *smallNode) await(what string, condition func() bool) {
	n.t.Helper()
	for end := time.Now().Add(time.Minute); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatal("timed out waiting for: ", what)
		}
	}
}

func (n *smallNode) dial() net.Conn {
	conn, err := net.Dial("tcp", n.addr)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// exchange sends all requests, and only then reads their replies.
func (n *smallNode) exchange(conn net.Conn, requests, replies string) {
	if _, err := io.WriteString(conn, requests); err != nil {
		n.t.Errorf("%.40q: %v", requests, err)
		return
	}
	for buffer := make([]byte, 64<<10); len(replies) > 0; {
		k, err := conn.Read(buffer[:min(len(buffer), len(replies))])
		if err != nil || string(buffer[:k]) != replies[:k] {
			n.t.Errorf("%.40q: got %.200q, %v, with %d bytes to come", requests, buffer[:k], err, len(replies))
			return
		}
		replies = replies[k:]
	}
}

// exchangeAll is exchange for so many clients at once.
func (n *smallNode) exchangeAll(clients int, requests, replies string) {
	var all sync.WaitGroup
	for range clients {
		conn := n.dial()
		all.Go(func() { n.exchange(conn, requests, replies) })
	}
	all.Wait()
}

// hasLogged reports whether a client was disconnected with these words in the reason.
func (n *smallNode) hasLogged(words string) bool {
	return n.logs.Filter(func(e observer.LoggedEntry) bool {
		return strings.Contains(fmt.Sprint(e.ContextMap()["reason"]), words)
	}).Len() > 0
}

func call(args ...string) string { return string(resp.BulkArray(args).Append(nil, 2)) }

func bulk(value string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(value), value) }

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // for pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// largeReads stores 24 values of 500 KB, and returns several ways to read all of them, with the replies.
func (n *smallNode) largeReads() map[string][2]string {
	const count = 24
	conn, mget := n.dial(), []string{"MGET"}
	var gets, values, mixed, mixedReplies string
	for i := range count {
		key, value := fmt.Sprint("key", i), strings.Repeat(string(rune('a'+i)), 500_000)
		n.exchange(conn, call("SET", key, value), "+OK\r\n")
		mget = append(mget, key)
		gets += call("GET", key)
		values += bulk(value)
		mixed, mixedReplies = mixed+call("SET", "other", "1")+call("GET", key), mixedReplies+"+OK\r\n"+bulk(value)
	}
	array := "*" + strconv.Itoa(count) + "\r\n" + values
	return map[string][2]string{
		"pipeline": {gets, values},
		"MGET":     {call(mget...), array},
		"transaction": {call("MULTI") + gets + call("EXEC"),
			"+OK\r\n" + strings.Repeat("+QUEUED\r\n", count) + array},
		"after a write":  {call("SET", "other", "1") + gets, "+OK\r\n" + values},
		"between writes": {mixed, mixedReplies},
	}
}

// TestClientsThatDoNotRead: however their replies are built, such clients together hold about maxmemory-clients.
func TestClientsThatDoNotRead(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("moves gigabytes, which takes minutes under the race detector")
	}
	n := startSmallNode(t)
	for name, read := range n.largeReads() {
		n.exchangeAll(1, read[0], read[1]) // fills the caches
		before, figures := liveHeap(), n.Figures()
		var conns []net.Conn
		for range 40 {
			conns = append(conns, n.dial())
			n.exchange(conns[len(conns)-1], read[0], "")
		}
		received := figures.In + int64(len(conns)*len(read[0]))
		n.await("the node has done what it can", func() bool {
			sent := n.Figures().Out
			time.Sleep(200 * time.Millisecond)
			now := n.Figures()
			return now.In >= received && now.Out == sent
		})
		const most = 4 * clientsMemory // the engine takes some, too
		grown := liveHeap() - before
		for tries := 0; grown > most && tries < 50; tries++ { // reads may still be running
			time.Sleep(200 * time.Millisecond)
			grown = liveHeap() - before
		}
		t.Logf("%s: the heap has grown by %d MB", name, grown>>20)
		if grown > most {
			t.Fail()
		}
		for _, conn := range conns {
			_ = conn.Close()
		}
		n.await("the clients are gone", func() bool { return n.Figures().Clients <= figures.Clients })
	}
}

// TestRepliesTakeTurns: clients that do read get all their replies, though these have no room at the same time.
func TestRepliesTakeTurns(t *testing.T) {
	if testing.Short() {
		t.Skip("moves hundreds of megabytes through a real node")
	}
	n := startSmallNode(t)
	for name, read := range n.largeReads() {
		clients := 6
		if name == "between writes" { // such reads can't wait
			clients = 1
		}
		n.exchangeAll(clients, read[0], read[1])
	}
}

// TestReadsBeforeWritesTakeTurns: such reads can't wait in the log, so their requests wait before it, for as much room
// as the last one of their client took.
func TestReadsBeforeWritesTakeTurns(t *testing.T) {
	n := startSmallNode(t)
	read := n.largeReads()["between writes"]
	conns := make([]net.Conn, 6)
	for i := range conns {
		conns[i] = n.dial()
		n.exchange(conns[i], read[0], read[1])
	}
	var all sync.WaitGroup
	for _, conn := range conns {
		all.Go(func() { n.exchange(conn, read[0], read[1]) })
	}
	all.Wait()
}

// TestManyReadsBeforeWrites: they are not refused while their replies fit into the memory together.
func TestManyReadsBeforeWrites(t *testing.T) {
	const clients = 80
	n, value := startSmallNode(t), strings.Repeat("v", 100_000)
	n.exchange(n.dial(), call("SET", "key", value), "+OK\r\n")
	var executed sync.WaitGroup
	executed.Add(clients)
	n.engine.mu.Lock()
	n.engine.afterTransaction = func() {
		executed.Done()
		executed.Wait()
	}
	n.engine.mu.Unlock()
	n.exchangeAll(clients, call("MULTI")+call("GET", "key")+call("DEL", "other")+call("EXEC"),
		"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n"+bulk(value)+":0\r\n")
}

// TestReadsBeyondTheMemory: reads before a write are answered later, from the state at their place. Those that can be
// neither deferred nor repeated get an error, and the writes beside them are executed once.
func TestReadsBeyondTheMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("moves hundreds of megabytes through a real node")
	}
	n := startSmallNode(t)
	conn, value := n.dial(), strings.Repeat("v", 500_000)
	n.exchange(conn, call("SET", "key", value), "+OK\r\n")
	gets, queued := strings.Repeat(call("GET", "key"), 100), strings.Repeat("+QUEUED\r\n", 100)
	n.exchange(conn, call("MULTI")+gets+call("EXEC"),
		"+OK\r\n"+queued+"-EXECABORT Transaction discarded because of: OOM ")
	newer := strings.Repeat("w", 400_000)
	n.exchange(n.dial(),
		call("MULTI")+call("SET", "new", newer)+call("RPUSH", "list", newer, "b")+gets+call("GET", "new")+
			call("LRANGE", "list", "0", "-1")+call("MGET", "new", "none", "key")+
			call("DEL", "new", "list")+call("EXEC"),
		"+OK\r\n"+queued+strings.Repeat("+QUEUED\r\n", 6)+"*106\r\n+OK\r\n:2\r\n"+
			strings.Repeat(bulk(value), 100)+bulk(newer)+
			"*2\r\n"+bulk(newer)+bulk("b")+"*3\r\n"+bulk(newer)+"$-1\r\n"+bulk(value)+":2\r\n")

	// The node may return the memory of those replies only after their client has read them, so the scripts get another
	// node.
	n = startSmallNode(t)
	conn, gets = n.dial(), strings.Repeat(call("EVAL_RO", "return redis.call('GET', 'key')", "0"), 100)
	n.exchange(conn, call("SET", "key", value), "+OK\r\n")
	n.exchange(conn, call("MULTI")+gets+call("INCR", "n")+call("EXEC"), "+OK\r\n"+queued+"+QUEUED\r\n*101\r\n")
	refused := 0
	for in, line := bufio.NewReader(conn), ""; line != ":1\r\n"; {
		var err error
		if line, err = in.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(line, "-OOM ") {
			refused++
		}
	}
	if refused == 0 || refused == 100 {
		t.Errorf("%d of 100 reads were refused", refused)
	}
}

// TestWritesTakeTurns: writes count with their copies, and requests that are received in steps do not wait for each
// other.
func TestWritesTakeTurns(t *testing.T) {
	if testing.Short() {
		t.Skip("moves hundreds of megabytes through a real node")
	}
	const count, size = 30, 100_000
	n := startSmallNode(t)
	value, mset := strings.Repeat("v", size), []string{"MSET"}
	for i := range count {
		mset = append(mset, strconv.Itoa(i), value)
	}
	n.exchangeAll(8, call("SET", "key", strings.Repeat(value, count)), "+OK\r\n")
	n.exchangeAll(8, call(mset...), "+OK\r\n")
	n.exchangeAll(8, call("MULTI")+strings.Repeat(call("SET", "key", value), count)+call("EXEC"),
		"+OK\r\n"+strings.Repeat("+QUEUED\r\n", count)+"*30\r\n"+strings.Repeat("+OK\r\n", count))
	if most := n.engine.add(0); 4*most > clientsMemory {
		t.Errorf("writes of %d MB were in the engine at the same time", most>>20)
	}
}

// TestSlowSubscribers: each stays below client-output-buffer-limit, but together they are beyond maxmemory-clients.
func TestSlowSubscribers(t *testing.T) {
	n := startSmallNode(t)
	for range 12 {
		n.exchange(n.dial(), call("SUBSCRIBE", "c"), "*3\r\n"+bulk("subscribe")+bulk("c")+":1\r\n")
	}
	publisher, before := n.dial(), liveHeap()
	in, message := bufio.NewReader(publisher), call("PUBLISH", "c", strings.Repeat("m", 100_000))
	for range 160 {
		n.exchange(publisher, message, "")
		if line, err := in.ReadString('\n'); err != nil || line[0] != ':' {
			t.Fatalf("PUBLISH: %q, %v", line, err)
		}
	}
	if grown := liveHeap() - before; grown > 4*clientsMemory {
		t.Fatalf("the heap has grown by %d MB", grown>>20)
	}
	n.await("the reason is logged", func() bool { return n.hasLogged("it has the most") })
}

// TestPipelineThatIsSentFirst: a client that reads only when it has sent everything is served while its requests have
// room, and disconnected when they have none.
func TestPipelineThatIsSentFirst(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("waits for a timeout of seconds")
	}
	n := startSmallNode(t)
	conn := n.dial()
	key := strings.Repeat("k", 100)
	value := strings.Repeat("v", 1000)
	_ = conn.(*net.TCPConn).SetWriteBuffer(64 << 10)
	n.exchange(conn, call("SET", key, value), "+OK\r\n")
	const count = 60_000
	gets := strings.Repeat(call("GET", key), count)
	n.exchange(conn, gets, strings.Repeat(bulk(value), count))

	_ = conn.SetDeadline(time.Now().Add(40 * time.Second)) // less than a client may stall otherwise
	var err error
	for err == nil {
		_, err = io.WriteString(conn, gets)
	}
	if !n.hasLogged("without reading replies") {
		t.Errorf("the connection has ended with %v, and the log has %v", err, n.logs.All())
	}
}
