package server

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/syntax"
)

// fakeEngine is an engine on a map. It knows a few commands and can be made to fail.
type fakeEngine struct {
	waitingEngine // for the methods that do nothing

	mu               sync.RWMutex
	dbs              [fsm.Databases]map[string][]byte
	requests         [][]fsm.Call // all requests, if record is set
	record           bool
	err              error         // if set, Do returns it
	hold             chan struct{} // if set, Do waits until it is closed
	entered          chan struct{} // receives a value when Do starts to wait
	status           nodeinfo.Status
	secret           bool // result of HasSecret
	replicaReadOnly  bool // the setting; as a voter, the engine refuses nothing
	packing          fsm.Packing
	asked            func()                    // called by WaitReplicas
	sent             [][]byte                  // broadcasts of this node
	toOther          chan []byte               // gets them, too; nil: there is no other node
	broadcastHandler nodeinfo.BroadcastHandler // receives broadcasts of other nodes
	snapshot         func(ctx context.Context) error

	shards link.Cluster
	answer func(args [][]byte) resp.Reply // if set, its replies other than None replace those of call

	opened      chan struct{} // result of Opened
	started     chan struct{} // result of Started
	behind      atomic.Bool
	relay       func(to uint64, about []byte) (func(net.Conn), error) // nil: there is no other node
	relays      atomic.Int64                                          // calls of Relay
	takeRelayed func(from uint64, about []byte, client net.Conn) error

	observer  fsm.Observer
	staleness atomic.Int64
	tries     atomic.Int64 // calls of TryRead
	unsynced  atomic.Bool  // see Synced
}

func newFakeEngine() *fakeEngine {
	e := &fakeEngine{
		shards:  link.Off{},
		packing: fsm.DefaultPacking,
		status: nodeinfo.Status{NodeID: 1, Leader: 1, Role: nodeinfo.RoleLeader, Applied: 7,
			Members: []nodeinfo.Member{{ID: 1, Self: true, Leader: true, Voter: true, Active: true},
				{ID: 2, ClientAddr: "127.0.0.1:7002", Voter: true, Active: true, Match: 6}}},
	}
	for i := range e.dbs {
		e.dbs[i] = map[string][]byte{}
	}
	e.opened, e.started = make(chan struct{}), make(chan struct{})
	close(e.opened)
	close(e.started)
	return e
}

func (e *fakeEngine) Users() *fsm.Users { return fsm.NewUsers(0) }

func (e *fakeEngine) Do(req *fsm.Request) error {
	if e.hold != nil {
		e.entered <- struct{}{}
		<-e.hold
	}
	write := false
	for i := range req.Calls {
		write = write || !req.Calls[i].Read
	}
	e.mu.RLock()
	record := e.record
	e.mu.RUnlock()
	if write || record {
		e.mu.Lock()
		defer e.mu.Unlock()
	} else {
		e.mu.RLock()
		defer e.mu.RUnlock()
	}
	req.Ran += int64(len(req.Calls)) * int64(time.Microsecond)
	for i := 0; req.Borrowed && i < len(req.Calls); i++ { // a node has the copies in its log
		for j, arg := range req.Calls[i].Args {
			req.Calls[i].Args[j] = bytes.Clone(arg)
		}
	}
	if record {
		e.requests = append(e.requests, append([]fsm.Call(nil), req.Calls...))
	}
	if e.err != nil {
		return e.err
	}
	req.Replies = req.Replies[:0]
	req.Stale = e.stale(req.Watched)
	if req.Stale {
		return nil
	}
	for i := range req.Calls {
		req.Replies = append(req.Replies, e.call(e.dbs[req.Calls[i].DB], req.Calls[i].Args))
	}
	e.notifyObserver(req)
	return nil
}

// TryRead completes half of the requests later, in another goroutine.
func (e *fakeEngine) TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	switch {
	case e.hold != nil:
		return nodeinfo.MustWait
	case !passed && e.tries.Add(1)%2 == 0:
		go ready(e.err)
		return nodeinfo.Later
	case e.Do(req) != nil:
		return nodeinfo.MustWait
	}
	return nodeinfo.Done
}

func (e *fakeEngine) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	go func() { done(e.Do(req)) }()
	return nodeinfo.Later
}

// stale reports whether a watched key has changed. The version of a key is a hash of its value.
func (e *fakeEngine) stale(watched []fsm.Watched) bool {
	return slices.ContainsFunc(watched, func(w fsm.Watched) bool { return e.version(e.dbs[w.DB], w.Key) != w.Version })
}

func (e *fakeEngine) version(db map[string][]byte, key []byte) uint64 {
	return uint64(crc32.ChecksumIEEE(db[string(key)]))
}

// notifyObserver notifies the observer of the changes of a request.
func (e *fakeEngine) notifyObserver(req *fsm.Request) {
	if e.observer == nil || !e.observer.Wants().Keys {
		return
	}
	var done fsm.Effects
	for _, c := range req.Calls {
		switch {
		case string(c.Args[0]) == "FLUSHALL":
			done.Replaced[0], done.ReplacedBy = true, req.Client
		case !c.Read:
			done.Changed = append(done.Changed, fsm.Changed{
				DB:     c.DB,
				Key:    c.Args[1],
				Kind:   fsm.String,
				Client: req.Client,
			})
		}
	}
	e.observer.Applied(&done)
}

func (e *fakeEngine) call(db map[string][]byte, args [][]byte) resp.Reply {
	if e.answer != nil {
		if reply := e.answer(args); reply.Kind != resp.None {
			return reply
		}
	}
	switch string(args[0]) {
	case "GET", "get":
		v, ok := db[string(args[1])]
		if !ok {
			return resp.Nil
		}
		return resp.NewBulk(v)
	case "SET", "set":
		db[string(args[1])] = args[2]
		return resp.OK
	case "ACL":
		return resp.OK
	case "SPOP": // a long reply, with a mistake
		return resp.NewStream(&resp.Stream{
			Kind:  resp.Set,
			Len:   1,
			Next:  func() ([]resp.Reply, error) { panic("reply") },
			Close: func() {},
		})
	case "INCR":
		n, err := strconv.ParseInt(string(db[string(args[1])])+"", 10, 64)
		if err != nil && db[string(args[1])] != nil {
			return syntax.ErrNotInteger
		}
		db[string(args[1])] = strconv.AppendInt(nil, n+1, 10)
		return resp.NewInt(n + 1)
	case "SETCONFIG":
		l := &e.status.FSM.Memory.Limit
		for i := 2; i < len(args); i += 2 {
			switch n, _ := strconv.ParseInt(string(args[i+1]), 10, 64); string(args[i]) {
			case "maxmemory":
				l.MaxMemory = n
			case "maxmemory-policy":
				l.Policy, _ = fsm.ParsePolicy(string(args[i+1]))
			case "hash-max-listpack-value":
				e.packing.HashValue = n
			}
		}
		return resp.OK
	case "NODE|SERVES":
		return resp.OK
	case "WATCHED":
		var elems []resp.Reply
		for _, key := range args[1:] {
			elems = append(elems, resp.NewInt(0), resp.NewInt(int64(e.version(db, key))))
		}
		return resp.NewArray(elems)
	case "FLUSHALL":
		clear(db)
		return resp.OK
	case "DBSIZE":
		return resp.NewInt(int64(len(db)))
	case "KEYS", "SCAN":
		return resp.NewArray(nil)
	case "FOLLOWREPORT":
		return following.ErrTurnOver
	}
	return syntax.Errorf("the fake engine has no %q", args[0])
}

func (e *fakeEngine) Status() nodeinfo.Status {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.status
}

func (e *fakeEngine) BriefStatus() nodeinfo.Status        { return e.Status() }
func (e *fakeEngine) AwaitVersions(context.Context) error { return nil }
func (e *fakeEngine) Durable() uint64                     { return math.MaxUint64 }
func (e *fakeEngine) Deliveries() nodeinfo.Deliveries     { return leaderDeliveries{e} }

func (e *fakeEngine) Observe(o fsm.Observer) { e.observer = o }

func (e *fakeEngine) Staleness() time.Duration { return time.Duration(e.staleness.Load()) }

func (e *fakeEngine) Started() <-chan struct{} {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.started
}

func (e *fakeEngine) Opened() <-chan struct{} {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.opened
}

func (e *fakeEngine) Behind() bool   { return e.behind.Load() }
func (e *fakeEngine) Loading() bool  { return e.behind.Load() }
func (e *fakeEngine) Current() bool  { return !e.behind.Load() }
func (e *fakeEngine) CanRelay() bool { return e.relay != nil }

func (e *fakeEngine) Relay(to uint64, about []byte, _ bool) (func(net.Conn), error) {
	e.mu.RLock()
	relay := e.relay
	e.mu.RUnlock()
	e.relays.Add(1)
	if relay == nil {
		return nil, errors.New("there is no other node")
	}
	return relay(to, about)
}

func (e *fakeEngine) SetRelayed(take func(uint64, []byte, net.Conn) error) { e.takeRelayed = take }

func (e *fakeEngine) TimeOfDay() time.Time { return time.Now() }

func (e *fakeEngine) Broadcast(message []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sent = append(e.sent, message)
	if e.toOther != nil {
		e.toOther <- message
	}
}

func (e *fakeEngine) Listen(a nodeinfo.BroadcastHandler) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.broadcastHandler = a
}

func (e *fakeEngine) Memory() fsm.Memory {
	return e.Status().FSM.Memory
}

func (e *fakeEngine) Settings() fsm.Settings {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return fsm.Settings{Limit: e.status.FSM.Memory.Limit, Packing: e.packing}
}

// answerWith sets answer while the server runs.
func (e *fakeEngine) answerWith(answer func(args [][]byte) resp.Reply) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.answer = answer
}

// set changes the status under the lock, as the server may be reading it.
func (e *fakeEngine) set(change func(st *nodeinfo.Status)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change(&e.status)
}

func (e *fakeEngine) View() nodeinfo.View {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return nodeinfo.View{Role: e.status.Role, Term: e.status.Term, Leader: e.status.Leader,
		LeaderAddr: e.status.LeaderClientAddr, LeaderTLSAddr: e.status.LeaderClientAddr, Live: true}
}

// dropPeers leaves the node alone, for commands that need an answer from all members.
func dropPeers(st *nodeinfo.Status) { st.Members = st.Members[:1] }

func (e *fakeEngine) Members() []nodeinfo.Member {
	e.mu.RLock()
	defer e.mu.RUnlock()
	members := slices.Clone(e.status.Members)
	for i := range members {
		members[i].TLSAddr = members[i].ClientAddr // as if clients used only TLS
	}
	return members
}

func (e *fakeEngine) Progress(context.Context) ([]nodeinfo.Member, error) { return e.Members(), nil }

func (e *fakeEngine) Time(func(nodeinfo.Event, time.Duration)) {}

func (e *fakeEngine) SetMaxStaleness(limit time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.status.MaxStalenessMS = limit.Milliseconds()
}

func (e *fakeEngine) Version() uint32 { return max(e.status.Version, 1) }

func (e *fakeEngine) Shards() link.Cluster { return e.shards }

func (e *fakeEngine) HasSecret() bool { return e.secret }

func (e *fakeEngine) ReplicaReadOnly() (set, refuses bool) { return e.replicaReadOnly, false }

func (e *fakeEngine) Raft(_ context.Context, args [][]byte) resp.Reply {
	return resp.NewSimple(fmt.Sprintf("%q", args))
}

func (e *fakeEngine) Snapshot(ctx context.Context) error {
	if e.snapshot != nil {
		return e.snapshot(ctx)
	}
	return nil
}

func (e *fakeEngine) WaitReplicas(ctx context.Context, n int) (int, error) {
	if e.asked != nil {
		e.asked()
	}
	if n > 1 {
		<-ctx.Done()
	}
	return 1, ctx.Err()
}

// leaderDeliveries needs a leader, and no receipts.
type leaderDeliveries struct{ engine *fakeEngine }

func (d leaderDeliveries) Begin() (finish func() error, err error) {
	if d.engine.View().Leader == 0 && d.engine.asked != nil {
		d.engine.asked()
	}
	if d.engine.View().Leader == 0 {
		return nil, nodeinfo.ErrNoLeader
	}
	return func() error { return nil }, nil
}

func (d leaderDeliveries) Attend() (stillReceiving func() bool, err error) {
	if _, err := d.Begin(); err != nil {
		return nil, err
	}
	return func() bool { return true }, d.engine.Do(&fsm.Request{}) // stands for the wait for the log
}

// testServer is a server on a loopback port.
type testServer struct {
	*Server
	engine   *fakeEngine
	addr     string
	sentinel string // address of the listener for clients of Redis Sentinel
}

func startServer(t testing.TB, cfg Config) *testServer {
	t.Helper()
	return startNode(t, 1, cfg)
}

// startNode is startServer for the server of the node with this id. prepare may change the engine before the server
// sees it.
func startNode(t testing.TB, id uint64, cfg Config, prepare ...func(*fakeEngine)) *testServer {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	engine := newFakeEngine()
	engine.status.NodeID = id
	for _, change := range prepare {
		change(engine)
	}
	cfg.Listen = ln.Addr().String()
	sentinel, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &testServer{New(cfg, table, engine), engine, ln.Addr().String(), sentinel.Addr().String()}
	served := make(chan error, 1)
	ln, sentinel = s.asFlagged(t, ln), s.Sentinel(s.asFlagged(t, sentinel))
	go func() { served <- s.Serve(ln, sentinel) }()
	awaitServing(t, s.acceptor)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error("close:", err)
		}
		if err := <-served; err != nil {
			t.Error("serve:", err)
		}
	})
	return s
}

// awaitServing waits until Serve has begun. Until then the server refuses guests, and Close would make Serve fail.
func awaitServing(t testing.TB, a *acceptor) {
	t.Helper()
	eventually(t, "the server takes clients", func() bool { return a.registered() != nil })
}

// client is a connection for raw requests and replies.
type client struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

func (s *testServer) dial(t testing.TB) *client { return dialAddr(t, s.addr) }

func dialAddr(t testing.TB, addr string) *client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	if *overTLS {
		cfg := testCerts(t).Client(tls.VersionTLS12)
		cfg.DynamicRecordSizingDisabled = true // so that a short pipeline arrives in one read, as it does without TLS
		conn = tls.Client(conn, cfg)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	return &client{conn, t, bufio.NewReader(conn)}
}

func (c *client) send(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Fatal("send:", err)
	}
}

// want checks that the next bytes from the server are text.
func (c *client) want(text string) {
	c.t.Helper()
	got := make([]byte, len(text))
	n, err := io.ReadFull(c.in, got)
	if string(got[:n]) != text {
		rest, _ := c.in.Peek(c.in.Buffered())
		c.t.Fatalf("got %q%q (%v), want %q", got[:n], rest, err, text)
	}
}

// wantClosed checks that the server closes the connection without sending more.
func (c *client) wantClosed() {
	c.t.Helper()
	if b, err := c.in.ReadByte(); err != io.EOF {
		c.t.Fatalf("got %q and %v, want the end of the connection", b, err)
	}
}

// call sends a command and returns the bytes of its reply.
func (c *client) call(args ...string) string {
	c.t.Helper()
	c.send(request(args...))
	return c.reply()
}

func (c *client) reply() string {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.t.Fatalf("reply: %q %v", line, err)
	}
	n, _ := strconv.Atoi(line[1 : len(line)-2])
	switch line[0] {
	case '$', '=':
		if n < 0 {
			return line
		}
		b := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, b); err != nil {
			c.t.Fatal("reply:", err)
		}
		return line + string(b)
	case '%':
		n *= 2
		fallthrough
	case '*', '~', '>':
		for range max(n, 0) {
			line += c.reply()
		}
	}
	return line
}

func request(args ...string) string { return string(resp.BulkArray(args).Append(nil, 2)) }

// eventually waits until another goroutine makes a condition true.
func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for: ", what)
		}
		time.Sleep(time.Millisecond)
	}
}
