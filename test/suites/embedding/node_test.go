// Package embedding_test tests package redoubt through its exported API, on clusters inside the test process.
package embedding_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt"
	"redoubt/server"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

var background = context.Background()

// cluster starts nodes in this process. change may change the configuration of each.
func cluster(t *testing.T, size int, change func(id uint64, cfg *redoubt.Config)) []*redoubt.Node {
	t.Helper()
	configs := configure(t, size)
	nodes := make([]*redoubt.Node, size)
	for i := range nodes {
		if change != nil {
			change(uint64(i+1), &configs[i])
		}
		nodes[i] = open(t, configs[i])
	}
	return nodes
}

func configure(t testing.TB, size int) []redoubt.Config {
	t.Helper()
	configs, addrs := make([]redoubt.Config, size), map[uint64]string{}
	for i := range configs {
		ln, err := net.Listen("tcp", ports.Library.Free(t)) // a node that restarts has to find its port free
		if err != nil {
			t.Fatal(err)
		}
		addrs[uint64(i+1)] = ln.Addr().String()
		configs[i] = redoubt.Config{
			ID:           uint64(i + 1),
			DataDir:      t.TempDir(),
			Cluster:      addrs,
			RaftListener: ln,
			CacheBytes:   1 << 20,
		}
	}
	return configs
}

func open(t *testing.T, cfg redoubt.Config) *redoubt.Node {
	t.Helper()
	cfg.RequestTimeout = cmp.Or(cfg.RequestTimeout, 20*time.Second) // a busy machine may need longer than the default
	n, err := redoubt.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil && !errors.Is(err, redoubt.ErrClosed) {
			t.Error(err)
		}
	})
	return n
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(60 * time.Second); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("never: ", what)
		}
	}
}

// text returns the reply as String formats it.
func text(n *redoubt.Node, args ...any) string { return n.Do(background, args...).String() }

func TestDo(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	type kind string
	hundreds := []any{"EVAL", "return math.ceil(redis.call('TTL', KEYS[1]) / 100)", 1, "x"} // of seconds to live
	for _, c := range []struct {
		args []any
		want string
	}{
		{[]any{"SET", "s", []byte("\x00\xff")}, "OK"},
		{[]any{"GET", "s"}, "\x00\xff"},
		{[]any{
			kind("HSET"), "h", "int", -3, "uint", uint8(3), "float", 1.5, "bool", true, "nil", nil, "d", time.Second,
		}, "6"},
		{[]any{"HMGET", "h", "int", "uint", "float", "bool", "nil", "d", "none"}, "[-3 3 1.5 1  1000000000 (nil)]"},
		{[]any{"GET", "none"}, "(nil)"},
		{[]any{"GET", "h"}, "(error) WRONGTYPE Operation against a key holding the wrong kind of value"},
		{[]any{"GET"}, "(error) ERR wrong number of arguments for 'get' command"},
		{[]any{"NONE", 1}, "(error) ERR unknown command 'NONE', with args beginning with: '1' "},
		{[]any{"SET", "x", struct{}{}},
			"(error) argument 2: a value of type struct {} can't be an argument of a command"},
		{[]any{}, "(error) a command without a name"},
		{[]any{"SET", "x", 1, "px", 100 * time.Second}, "OK"}, {[]any{"EXPIRE", "x", 200*time.Second - 1, "LT"}, "0"},
		{hundreds, "1"}, {[]any{"GETEX", "x", "EX", 300 * time.Second}, "1"}, {hundreds, "3"},
		{[]any{"PSETEX", "x", 400*time.Second - 1, time.Second}, "OK"}, {hundreds, "4"},
		{[]any{"GET", "x"}, "1000000000"},
		{[]any{"BLPOP", "l", 0}, "(nil)"},
		{[]any{"PING"}, "PONG"}, {[]any{"ECHO", "x"}, "x"},
		{[]any{"CLIENT", "LIST"},
			"(error) ERR 'client|list' needs a connection: a program can't call it in its own process"},
		{[]any{"CONFIG", "SET", "notify-keyspace-events", "KEA"}, "OK"},
		{[]any{"CONFIG", "GET", "notify-keyspace-events"}, "[notify-keyspace-events AKE]"},
		{[]any{"CONFIG", "SET", "port", "1"},
			"(error) ERR 'port' is not a cluster-wide parameter: only those can be used without a connection"},
		{[]any{"EVAL", "return redis.call('INCR', KEYS[1])", 1, "n"}, "1"},
		{[]any{"COMMAND", "GETKEYS", "SET", "k", "v"}, "[k]"},
		{[]any{"PUBLISH", "c", "m"}, "0"},
	} {
		if got := text(n, c.args...); got != c.want {
			t.Errorf("%v: %q, want %q", c.args, got, c.want)
		}
	}
	if got := n.DB(1).Do(background, "EXISTS", "s").String() +
		n.DB(16).Do(background, "GET", "s").String(); got != "0(error) ERR DB index is out of range" {
		t.Errorf("other databases: %s", got)
	}
	if role, err := n.Do(background, "RAFT", "STATUS").Map(); err != nil || role["role"].String() != "leader" {
		t.Errorf("RAFT STATUS: %v %v", role, err)
	}
}

// TestScriptsWithLocalReads: a script that writes does not depend on the age of this node's state. That is not
// known yet when the node has just started.
func TestScriptsWithLocalReads(t *testing.T) {
	n := cluster(t, 1, func(_ uint64, cfg *redoubt.Config) { cfg.Reads = redoubt.ReadsLocal })[0]
	if got := text(n, "EVAL", "return redis.call('SET', KEYS[1], 'v')", 1, "k"); got != "OK" {
		t.Errorf("a script that writes: %s", got)
	}
}

func TestReplies(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	for _, cmd := range []redoubt.Cmd{
		{"SET", "n", 42}, {"SET", "s", "text"}, {"HSET", "h", "a", 1, "b", 2}, {"ZADD", "z", 1.5, "m"},
	} {
		if err := n.Do(background, cmd...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	if v, err := n.Do(background, "GET", "n").Int(); v != 42 || err != nil {
		t.Error(v, err)
	}
	if v, err := n.Do(background, "ZSCORE", "z", "m").Float(); v != 1.5 || err != nil {
		t.Error(v, err)
	}
	if v, err := n.Do(background, "EXISTS", "n").Bool(); !v || err != nil {
		t.Error(v, err)
	}
	if v, err := n.Do(background, "HGETALL", "h").Map(); len(v) != 2 || v["b"].String() != "2" || err != nil {
		t.Error(v, err)
	}
	if v, err := n.Do(background, "MGET", "n", "none").Texts(); !slices.Equal(v, []string{"42", ""}) || err != nil {
		t.Error(v, err)
	}
	if _, err := n.Do(background, "GET", "s").Int(); err == nil {
		t.Error("text is an integer")
	}
	if _, err := n.Do(background, "GET", "s").Slice(); err == nil {
		t.Error("text is a list")
	}
	r := n.Do(background, "GET", "none")
	if _, err := r.Text(); !errors.Is(err, redoubt.ErrNil) || r.Err() != nil || !r.IsNil() {
		t.Error("null: ", err, r.Err())
	}
	var answer redoubt.Error
	if err := n.Do(background, "INCR", "s").Err(); !errors.As(err, &answer) || answer.Code() != "ERR" {
		t.Error(err)
	}
	b, err := n.Do(background, "GET", "s").Bytes()
	if err != nil {
		t.Fatal(err)
	}
	b[0] = 'X'
	if got := text(n, "GET", "s"); got != "text" {
		t.Errorf("a reply is not the caller's own: %q", got)
	}
}

// TestLargeReplies reads a reply that the server would send in pieces.
func TestLargeReplies(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20})
	const count = 40000
	cmd := redoubt.Cmd{"RPUSH", "l"}
	for i := range count {
		cmd = append(cmd, fmt.Sprintf("%0100d", i))
	}
	if err := n.Do(background, cmd...).Err(); err != nil {
		t.Fatal(err)
	}
	got, err := n.Do(background, "LRANGE", "l", 0, -1).Texts()
	if err != nil || len(got) != count || got[count-1] != cmd[count+1] {
		t.Errorf("%d elements, %v", len(got), err)
	}
}

func TestPipelinesAndTransactions(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	a, b := nodes[0], nodes[1]
	var many []redoubt.Cmd
	for range 5000 {
		many = append(many, redoubt.Cmd{"INCR", "n"})
	}
	many = append(many, redoubt.Cmd{"KEYS", "*"}, redoubt.Cmd{"NONE"}, redoubt.Cmd{"PING"}, redoubt.Cmd{"GET", "n"})
	replies := a.Pipeline(background, many...)
	if got := fmt.Sprint(
		replies[4999:]); got != "[5000 [n] (error) ERR unknown command 'NONE', with args beginning with:  PONG 5000]" {
		t.Errorf("the end of a pipeline: %s", got)
	}
	if got, err := b.Atomic(background, redoubt.Cmd{"SET", "x", "y"}, redoubt.Cmd{"INCR", "x"},
		redoubt.Cmd{"GET", "x"}); err != nil ||
		fmt.Sprint(got) != "[OK (error) ERR value is not an integer or out of range y]" {
		t.Errorf("a transaction: %v %v", got, err)
	}
	for _, bad := range []redoubt.Cmd{{"INCR"}, {"NONE"}, {"CLIENT", "ID"}} {
		if got, err := b.Atomic(background, redoubt.Cmd{"SET", "x", "z"}, bad); err == nil {
			t.Errorf("%v: %v", bad, got)
		}
	}
	w, err := a.Watch(background, "x", "none")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := w.Atomic(background, redoubt.Cmd{"SET", "ran", 1}); err != nil || fmt.Sprint(got) != "[OK]" {
		t.Errorf("unchanged: %v %v", got, err)
	}
	if got := text(b, "SET", "x", "y"); got != "OK" { // writing the same value counts as a change
		t.Fatal(got)
	}
	if got, err := w.Atomic(background, redoubt.Cmd{"SET", "ran", 2}); !errors.Is(err, redoubt.ErrChanged) {
		t.Errorf("changed: %v %v", got, err)
	}
	if got := text(b, "GET", "ran"); got != "1" {
		t.Errorf("ran %s", got)
	}
}

// endingContext ends as soon as somebody waits for it.
type endingContext struct {
	context.Context
	cancel context.CancelFunc
}

func (c endingContext) Done() <-chan struct{} {
	c.cancel()
	return c.Context.Done()
}

// endsDuringCall returns a context that is alive when a call begins, and ends before the call does.
func endsDuringCall() context.Context {
	ctx, cancel := context.WithCancel(background)
	return endingContext{ctx, cancel}
}

// awaitConnections waits until every node reaches all others. Messages that are published earlier may be lost.
func awaitConnections(t *testing.T, nodes []*redoubt.Node) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, "the node reaches its peers", func() bool {
			up := 0
			for _, peer := range n.Figures().Peers {
				if peer.Up {
					up++
				}
			}
			return up == len(nodes)-1 && n.View().Live
		})
	}
}

// TestContexts: without a leader, commands fail with ErrNoLeader or the error of their context. Two of the
// three nodes never start.
func TestContexts(t *testing.T) {
	t.Parallel()
	cfg := configure(t, 3)[0]
	cfg.RequestTimeout = 700 * time.Millisecond
	n := open(t, cfg)
	for _, words := range []redoubt.Cmd{{"SET", "k", "v"}, {"GET", "k"}} {
		if err := n.Do(background, words...).Err(); !errors.Is(err, redoubt.ErrNoLeader) {
			t.Errorf("%v without a leader: %v", words, err)
		}
		ended, cancel := context.WithCancel(background)
		cancel()
		if err := n.Do(ended, words...).Err(); !errors.Is(err, context.Canceled) ||
			errors.Is(err, redoubt.ErrUncertain) {
			t.Errorf("%v after the end: %v", words, err)
		}
	}
	slow := configure(t, 3)[0]
	slow.RequestTimeout = time.Minute
	n = open(t, slow)
	if err := n.Do(endsDuringCall(), "SET", "k", "v").Err(); !errors.Is(err, redoubt.ErrUncertain) ||
		!errors.Is(err, context.Canceled) {
		t.Errorf("a write: %v", err)
	}
	if err := n.Do(endsDuringCall(), "GET", "k").Err(); !errors.Is(err, context.Canceled) ||
		errors.Is(err, redoubt.ErrUncertain) {
		t.Errorf("a read: %v", err)
	}
	short, cancel := context.WithTimeout(background, time.Millisecond)
	defer cancel()
	if _, err := n.Subscribe(short, "*"); err == nil {
		t.Error("subscribed without a leader")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.Do(background, "GET", "k").Err(); !errors.Is(err, redoubt.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// TestSubscribe: a subscriber receives the messages of all nodes. On a busy machine the cluster may lose its leader,
// and then reports that a command has failed or that messages were missed. Like a program, the test then subscribes
// again.
func TestSubscribe(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	awaitConnections(t, nodes)
	for round := 0; ; round++ {
		err := publishOnAllNodes(t, nodes, fmt.Sprint("news", round))
		if err == nil {
			return
		}
		interrupted := errors.Is(err, redoubt.ErrMissed) || errors.Is(err, redoubt.ErrNoLeader) ||
			errors.Is(err, redoubt.ErrUncertain)
		if !interrupted || round == 10 {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

// publishOnAllNodes subscribes to a topic on the first node, and checks the messages that each kind of publisher
// causes. It returns the error of a command or of the subscription.
func publishOnAllNodes(t *testing.T, nodes []*redoubt.Node, topic string) error {
	t.Helper()
	sub, err := nodes[0].Subscribe(background, topic+".*", "__key*__:"+topic)
	if err != nil {
		return err
	}
	defer sub.Close()
	for _, step := range []struct {
		node           int
		cmd            redoubt.Cmd
		reply, message string
	}{
		{0, redoubt.Cmd{"PUBLISH", topic + ".a", "here"}, "1", topic + ".a here"},
		{1, redoubt.Cmd{"PUBLISH", "other", "x"}, "0", ""},
		{1, redoubt.Cmd{"PUBLISH", topic + ".b", "there"}, "0", topic + ".b there"},
		{2, redoubt.Cmd{"CONFIG", "SET", "notify-keyspace-events", "K$"}, "OK", ""},
		{2, redoubt.Cmd{"SET", topic, "v"}, "OK", "__keyspace@0__:" + topic + " set"},
		{2, redoubt.Cmd{"EVAL", "redis.call('PUBLISH', ARGV[1], 'script')", 0, topic + ".c"}, "(nil)",
			topic + ".c script"},
	} {
		reply := nodes[step.node].Do(background, step.cmd...)
		if err := cmp.Or(reply.Err(), sub.Err()); err != nil {
			return err
		}
		if reply.String() != step.reply {
			t.Errorf("%v: %s, want %s", step.cmd, reply, step.reply)
		}
		if step.message == "" {
			continue
		}
		select {
		case m, open := <-sub.Messages():
			if !open {
				return sub.Err()
			}
			if got := m.Channel + " " + m.Text; got != step.message {
				t.Fatalf("got %q, want %q", got, step.message)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no %q", step.message)
		}
	}
	return nil
}

// TestSubscriptionEnds uses a single node, on which no message can be missed.
func TestSubscriptionEnds(t *testing.T) {
	t.Parallel()
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	sub, err := n.Subscribe(background, "news.*")
	if err != nil {
		t.Fatal(err)
	}
	sub.Close()
	if _, open := <-sub.Messages(); open || !errors.Is(sub.Err(), redoubt.ErrClosed) {
		t.Errorf("after Close: %v", sub.Err())
	}

	slow, err := n.Subscribe(background, "news.*")
	if err != nil {
		t.Fatal(err)
	}
	for range 1025 {
		n.Do(background, "PUBLISH", "news", "")
		n.Do(background, "PUBLISH", "news.x", "")
	}
	if !errors.Is(slow.Err(), redoubt.ErrSlow) {
		t.Errorf("a slow subscriber: %v", slow.Err())
	}
	ctx, cancel := context.WithCancel(background)
	ended, err := n.Subscribe(ctx, "*")
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if _, open := <-ended.Messages(); open || !errors.Is(ended.Err(), context.Canceled) {
		t.Errorf("after the end of the context: %v", ended.Err())
	}
}

// TestSubscriberLosesNodes: a node that is stopped has sent all its messages. Without a leader some may be missing.
func TestSubscriberLosesNodes(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	nodes := cluster(t, 3, nil)
	eventually(t, "nodes say farewell", func() bool {
		return nodes[0].Status().Version >= 2 && nodes[2].Status().Version >= 2
	})
	awaitConnections(t, nodes)
	lost, err := nodes[0].Subscribe(background, "*")
	if err != nil {
		t.Fatal(err)
	}
	if err := nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	nodes[1].Do(background, "PUBLISH", "news.d", "still there")
	if m := <-lost.Messages(); m.Text != "still there" {
		t.Errorf("after the end of a node: %q, %v", m.Text, lost.Err())
	}
	if err := nodes[1].Close(); err != nil {
		t.Fatal(err)
	}
	for range lost.Messages() {
	}
	if !errors.Is(lost.Err(), redoubt.ErrMissed) {
		t.Errorf("without a leader: %v", lost.Err())
	}
}

// journal records the calls of hooks.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

func (j *journal) text() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.lines, "\n")
}

func (j *journal) hooks() redoubt.Hooks {
	return redoubt.Hooks{
		Start:     func(*redoubt.Node) { j.add("start") },
		Leader:    func(_ *redoubt.Node, v redoubt.View) { j.add("leader term %d", v.Term) },
		Follower:  func(_ *redoubt.Node, v redoubt.View) { j.add("follower of %d in %d", v.Leader, v.Term) },
		Candidate: func(_ *redoubt.Node, v redoubt.View) { j.add("candidate in %d", v.Term) },
		Members:   func(_ *redoubt.Node, members []redoubt.Member) { j.add("%d members", len(members)) },
		Stop:      func(_ *redoubt.Node, err error) { j.add("stop %v", err) },
	}
}

func leaderOf(t *testing.T, nodes []*redoubt.Node) (leader int) {
	t.Helper()
	eventually(t, "one leads", func() bool {
		leader = slices.IndexFunc(nodes, (*redoubt.Node).Leading)
		return leader >= 0
	})
	return leader
}

func TestHooks(t *testing.T) {
	t.Parallel()
	journals := make([]journal, 3)
	nodes := cluster(t, 3, func(id uint64, cfg *redoubt.Config) { cfg.Hooks = journals[id-1].hooks() })
	var first, other int
	has := func(i int, line string) func() bool {
		return func() bool { return strings.Contains(journals[i].text()+"\n", line) }
	}
	told := func(leader, follower int) bool {
		term := nodes[leader].View().Term
		return has(leader, fmt.Sprintf("leader term %d\n", term))() &&
			has(follower, fmt.Sprintf("follower of %d in %d\n", leader+1, term))()
	}
	eventually(t, "the leader and a follower are told", func() bool {
		first = leaderOf(t, nodes)
		other = (first + 1) % 3
		return told(first, other)
	})
	eventually(t, "both are told that they have swapped roles", func() bool {
		if !nodes[other].Leading() {
			text(nodes[other], "RAFT", "TRANSFER", other+1)
		}
		return told(other, first)
	})
	gone := (first + 2) % 3
	if err := nodes[gone].Close(); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(journals[gone].text(), "\n")
	if lines[0] != "start" || lines[1] != "3 members" || lines[len(lines)-1] != "stop <nil>" {
		t.Errorf("the order is %q", lines)
	}
	eventually(t, "the member is removed", func() bool {
		text(nodes[other], "RAFT", "REMOVE", gone+1)
		return has(first, "2 members")()
	})
	for i := range journals {
		lines := strings.Split(journals[i].text(), "\n")
		roles := slices.DeleteFunc(lines, func(line string) bool { return strings.HasSuffix(line, "members") })
		if len(slices.Compact(slices.Clone(roles))) != len(roles) {
			t.Errorf("told twice: %q", roles)
		}
	}
}

// TestSlowHooks: a hook that does not return holds up nothing but other hooks.
func TestSlowHooks(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	var calls atomic.Int32
	slow := func(*redoubt.Node, redoubt.View) {
		calls.Add(1)
		<-hold
	}
	nodes := cluster(t, 3, func(_ uint64, cfg *redoubt.Config) {
		cfg.Hooks = redoubt.Hooks{Leader: slow, Follower: slow, Candidate: slow}
	})
	first := leaderOf(t, nodes)
	eventually(t, "hooks are called", func() bool { return calls.Load() == 3 })
	eventually(t, "leadership goes", func() bool {
		text(nodes[first], "RAFT", "TRANSFER")
		return !nodes[first].Leading() && text(nodes[first], "SET", "k", "v") == "OK"
	})
	if calls.Load() != 3 {
		t.Error("a hook was called before the one before it had returned")
	}
	close(hold)
}

// put returns a command that writes its own name to a key.
func put(name string, arity int, added uint32) redoubt.Command {
	return redoubt.Command{Name: name, Arity: arity, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Added: added,
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("SET", args[1], name) }}
}

// TestRightsOfOwnCommands: users need the right to call a command, and the rights to its keys. What the
// command calls needs no rights.
func TestRightsOfOwnCommands(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	look := func(tx *redoubt.Tx, _ [][]byte) redoubt.Reply { return tx.Call("GET", "hidden") }
	hide := func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("SET", "hidden", args[1]) }
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: []redoubt.Command{
		{Name: "HIDE", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Func: hide},
		{Name: "LOOK", Arity: 2, Flags: redoubt.ReadOnly, Keys: redoubt.KeyAt(1), Func: look}}})
	srv := server.New(server.Config{Listen: ln.Addr().String()}, n.Table(), n.Engine())
	go srv.Serve(ln)
	t.Cleanup(func() { _ = srv.Close() })
	for _, c := range []struct{ rules, call, want string }{
		{"~own:* -@all +hide", "HIDE own:x", "+OK"},
		{"~own:* -@all +hide", "HIDE other", "-NOPERM No permissions to access a key"},
		{"%R~* +@all", "HIDE own:x", "-NOPERM No permissions to access a key"},
		{"%R~* -@all +@read", "LOOK own:x", "$5"},
		{"%W~* +@all", "LOOK own:x", "-NOPERM No permissions to access a key"},
		{"~* -@all +@read", "HIDE own:x", "-NOPERM User u has no permissions to run the 'hide' command"},
		{"~* +@all -@write", "HIDE own:x", "-NOPERM User u has no permissions to run the 'hide' command"},
		{"~own:* -@all +hide +eval", `EVAL "return redis.call('hide', 'own:x')" 0`, "+OK"},
		{"~own:* -@all +hide +eval", `EVAL "return redis.pcall('hide', 'x').err and 1" 0`, ":1"},
	} {
		args := []any{"ACL", "SETUSER", "u", "reset", "on", "nopass"}
		for rule := range strings.FieldsSeq(c.rules) {
			args = append(args, rule)
		}
		if got := text(n, args...); got != "OK" {
			t.Fatal(got)
		}
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "AUTH u x\r\n%s\r\n", c.call)
		in := bufio.NewReader(conn)
		login, _ := in.ReadString('\n')
		got, err := in.ReadString('\n')
		if login != "+OK\r\n" || err != nil || strings.TrimSpace(got) != c.want {
			t.Errorf("%s: %s is answered %q, %q, %v, want %s", c.rules, c.call, login, got, err, c.want)
		}
		_ = conn.Close()
	}
}

// TestOtherCommandsAreRefused: a node whose commands differ from those of the two others is refused, whatever
// the difference.
func TestOtherCommandsAreRefused(t *testing.T) {
	t.Parallel()
	other := put("OWN", 2, 0)
	other.Flags |= redoubt.Fast
	for name, change := range map[string]func(cfg *redoubt.Config){
		"none":  func(cfg *redoubt.Config) { cfg.Commands = nil },
		"arity": func(cfg *redoubt.Config) { cfg.Commands = []redoubt.Command{put("OWN", -2, 0)} },
		"flags": func(cfg *redoubt.Config) { cfg.Commands = []redoubt.Command{other} },
		"more":  func(cfg *redoubt.Config) { cfg.Commands = append(cfg.Commands, put("TWO", 2, 0)) },
		"set":   func(cfg *redoubt.Config) { cfg.CommandSet = "v2" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			logs := make([]*observer.ObservedLogs, 3)
			nodes := cluster(t, 3, func(id uint64, cfg *redoubt.Config) {
				core, seen := observer.New(zap.WarnLevel)
				logs[id-1], cfg.Logger = seen, zap.New(core)
				cfg.Commands = []redoubt.Command{put("OWN", 2, 0)}
				cfg.RequestTimeout = 700 * time.Millisecond
				if id == 3 {
					change(cfg)
				}
			})
			eventually(t, "two of a kind work", func() bool { return text(nodes[0], "OWN", "k") == "OK" })
			refused := func(id int) func() bool {
				return func() bool {
					for _, e := range logs[id-1].All() {
						if strings.Contains(fmt.Sprint(e.ContextMap()["error"]), "have added different commands") {
							return true
						}
					}
					return false
				}
			}
			eventually(t, "it is said on both sides", func() bool { return refused(1)() && refused(3)() })
			if err := nodes[2].Do(background, "GET", "k").Err(); !errors.Is(err, redoubt.ErrNoLeader) {
				t.Errorf("the third node: %v", err)
			}
		})
	}
}

// TestRollingUpgrade replaces the program of one node after the other by one with a new command.
func TestRollingUpgrade(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	configs := configure(t, 3)
	old, newer := []redoubt.Command{put("OWN", 2, 0)}, []redoubt.Command{put("OWN", 2, 0), put("LATER", 2, 1)}
	nodes := make([]*redoubt.Node, 3)
	for i := range nodes {
		configs[i].Commands = old
		nodes[i] = open(t, configs[i])
		configs[i].RaftListener = nil
	}
	eventually(t, "the old one works", func() bool { return text(nodes[0], "OWN", "k") == "OK" })
	const refusal = "(error) ERR 'later' is refused until every node of the cluster runs a build that knows it"
	for i := range nodes {
		if err := nodes[i].Close(); err != nil {
			t.Fatal(err)
		}
		configs[i].Commands = newer
		nodes[i] = open(t, configs[i])
		eventually(t, "it is back", func() bool { return text(nodes[i], "OWN", "k") == "OK" })
		if i == 2 {
			break
		}
		for what, got := range map[string]string{
			"alone": text(nodes[i], "LATER", "k"),
			"pipeline": nodes[i].Pipeline(background, redoubt.Cmd{"SET", "p", i},
				redoubt.Cmd{"LATER", "k"})[1].String(),
			"transaction": fmt.Sprintf("(error) %v", second(nodes[i].Atomic(background, redoubt.Cmd{"LATER", "k"}))),
		} {
			if got != refusal {
				t.Errorf("%s: %s", what, got)
			}
		}
		if got := text(nodes[i], "EVAL", "return redis.pcall('LATER', 'k')", 0); !strings.Contains(got,
			"Unknown Redis command") {
			t.Errorf("from a script: %s", got)
		}
	}
	eventually(t, "the new command works", func() bool { return text(nodes[1], "LATER", "k") == "OK" })
	if got := text(nodes[1], "EVAL", "return redis.pcall('LATER', 'k')", 0); got != "OK" {
		t.Errorf("from a script: %s", got)
	}
	// The old program can't start any more.
	eventually(t, "all have it", func() bool { return text(nodes[0], "GET", "k") == "LATER" })
	if err := nodes[0].Close(); err != nil {
		t.Fatal(err)
	}
	configs[0].Commands = old
	if n, err := redoubt.Open(configs[0]); err == nil || !strings.Contains(err.Error(), "run the newer one") {
		t.Errorf("an old program starts: %v %v", n, err)
	}
}

func second[T any](_ T, err error) error { return err }

// TestPanicOnAllNodes: if a function panics after a write, all nodes answer with the same error, and the
// cluster goes on.
func TestPanicOnAllNodes(t *testing.T) {
	t.Parallel()
	core, seen := observer.New(zap.ErrorLevel)
	boom := redoubt.Command{
		Name:  "BOOM",
		Arity: 2,
		Flags: redoubt.Write,
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			tx.Call("SET", args[1], "half")
			panic("after a write")
		},
	}
	nodes := cluster(t, 3, func(_ uint64, cfg *redoubt.Config) {
		cfg.Commands, cfg.Logger = []redoubt.Command{boom}, zap.New(core)
	})
	for i, n := range nodes {
		if got := text(n, "BOOM", "k"); got != "(error) ERR internal error: 'boom' panicked, and has written nothing" {
			t.Errorf("node %d: %s", i+1, got)
		}
		if got := text(n, "EXISTS", "k"); got != "0" {
			t.Errorf("node %d: it has written", i+1)
		}
	}
	eventually(t, "all nodes have logged it", func() bool {
		return seen.FilterMessageSnippet("panicked").Len() >= len(nodes)*len(nodes)
	})
	eventually(t, "states are compared", func() bool { return nodes[leaderOf(t, nodes)].Status().CheckedIndex > 3 })
	for _, n := range nodes {
		if why := n.Status().Corrupt; why != "" {
			t.Error(why)
		}
		if got := n.Figures().Panics; got < uint64(len(nodes)) {
			t.Errorf("%d panics are counted", got)
		}
	}
}

// TestNothingIsLeftBehind: a closed cluster leaves no goroutines.
func TestNothingIsLeftBehind(t *testing.T) {
	run := func() {
		configs := configure(t, 3)
		var nodes []*redoubt.Node
		for i := range configs {
			configs[i].RequestTimeout = time.Minute
			n, err := redoubt.Open(configs[i])
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, n)
		}
		if got := text(nodes[1], "SET", "k", "v"); got != "OK" {
			t.Fatal(got)
		}
		if _, err := nodes[1].Subscribe(background, "*"); err != nil {
			t.Fatal(err)
		}
		short, cancel := context.WithCancel(background)
		cancel()
		nodes[1].Do(short, "SET", "k", "v")
		for _, n := range nodes {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	run() // some libraries keep goroutines from their first use on
	before := runtime.NumGoroutine()
	run()
	for deadline := time.Now().Add(30 * time.Second); runtime.NumGoroutine() > before; time.Sleep(
		10 * time.Millisecond) {
		if time.Now().After(deadline) {
			stacks := make([]byte, 1<<20)
			t.Fatalf("%d goroutines, before %d:\n%s",
				runtime.NumGoroutine(), before, stacks[:runtime.Stack(stacks, true)])
		}
	}
}
