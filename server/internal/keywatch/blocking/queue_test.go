package blocking

import (
	"context"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

// lists is a Node with lists as its only type and BLPOP with one key as its only blocking command.
type lists struct {
	mu     sync.Mutex
	lists  map[string][]string
	queues *Queues
	sent   []string                    // broadcasts
	held   int                         // how many more calls of waiters meet a held key
	popped func(resp.Reply) resp.Reply // if set, it runs while a pop is in flight, and replaces its reply
	peeked func()                      // if set, it runs once, after a peek has read the lists
	peer   uint64                      // another member; 0: there is none
}

func newLists(t *testing.T) *lists {
	n := &lists{lists: map[string][]string{}}
	n.queues = New(t.Context(), n, 1, zap.NewNop())
	return n
}

func (n *lists) Execute(req *fsm.Request) (replies []resp.Reply, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, call := range req.Calls {
		switch name := string(call.Args[0]); name {
		case "PEEK":
			count, kind := len(n.lists[string(call.Args[1])]), fsm.Kind(0)
			if count > 0 {
				kind = fsm.List
			}
			replies = append(replies, resp.ArrayOf(resp.NewInt(int64(kind)), resp.NewInt(int64(count))))
			if run := n.peeked; run != nil {
				n.peeked = nil
				run()
			}
		case "LINEUP", "NODE|WOULDWAIT":
			replies = append(replies, resp.Nil)
		default:
			args := command.WaitingCall(call).Args
			if string(args[0]) == "HELD" && n.held > 0 {
				n.held--
				replies, err = append(replies, resp.Nil), nodeinfo.ErrLocked
				continue
			}
			replies = append(replies, n.pop(string(args[1])))
		}
	}
	return replies, err
}

func (n *lists) pop(key string) resp.Reply {
	all := n.lists[key]
	if len(all) == 0 {
		return resp.NilArray
	}
	n.lists[key] = all[1:]
	if n.popped != nil {
		return n.popped(resp.NewBulk([]byte(all[0])))
	}
	return resp.NewBulk([]byte(all[0]))
}

// push adds elements and notifies the queues, as an applied log entry does.
func (n *lists) push(key string, elements ...string) {
	n.mu.Lock()
	n.lists[key] = append(n.lists[key], elements...)
	n.mu.Unlock()
	n.queues.Applied(&fsm.Effects{Changed: []fsm.Changed{{Key: []byte(key), Kind: fsm.List}}})
}

func (n *lists) ErrorReply(err error) resp.Reply { return nodeinfo.ErrorReply(err) }
func (n *lists) Paused() bool                    { return false }
func (n *lists) AwaitUnpaused()                  {}
func (n *lists) CurrentUsers() *acl.Users        { return &acl.Users{} }
func (n *lists) View() nodeinfo.View             { return nodeinfo.View{} }
func (n *lists) TimeOfDay() time.Time            { return time.Now() }
func (n *lists) Members() []nodeinfo.Member {
	return []nodeinfo.Member{{ID: 1, Self: true}, {ID: n.peer}}
}
func (n *lists) Broadcast(m []byte) { n.sent = append(n.sent, string(m[1:])) }

// caller is the Client of all waiters.
type caller struct{ node *lists }

func (c caller) ID() uint64                              { return 1 }
func (c caller) HasLeft() bool                           { return false }
func (c caller) ReadLatest(fsm.Call) (resp.Reply, error) { return resp.Nil, nil }
func (c caller) NoTouch() bool                           { return false }
func (c caller) Refusal(fsm.Call, *acl.Users) resp.Reply { return resp.Reply{} }
func (c caller) Execute(calls ...fsm.Call) ([]resp.Reply, error) {
	return c.node.Execute(&fsm.Request{Calls: calls})
}

// blpop enters the queue of a key and makes the first attempt. The reply is null if the client waits.
func (n *lists) blpop(t *testing.T, key string) (*Waiter, resp.Reply) {
	t.Helper()
	return n.enter(t, caller{n}, 1, "BLPOP", key, "0")
}

// enter does the same for a call that takes so many elements of its first argument.
func (n *lists) enter(t *testing.T, c Client, takes int64, words ...string) (*Waiter, resp.Reply) {
	t.Helper()
	here, there := net.Pipe()
	t.Cleanup(func() {
		here.Close()
		there.Close()
	})
	conn := connection.New(here, &connection.Limits{Budget: connection.NewBudget(connection.BudgetConfig{})},
		&metric.Values{})
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	w := n.queues.Enter(c, nil, connection.NewParking(t.Context(), conn), 0,
		command.Waiting{Keys: args[1:2], Kind: fsm.List, Takes: takes})
	reply, waits := w.Start(fsm.Call{Args: args, Read: takes == 0}, false)
	if waits {
		return w, resp.Nil
	}
	return w, reply
}

// reader is the Client of a call that only reads.
type reader struct {
	caller
	read func() resp.Reply
}

func (r *reader) Execute(...fsm.Call) ([]resp.Reply, error) { return []resp.Reply{r.read()}, nil }

// TestLateRepliesAreClosed: a long reply that is there when its client does not wait any more holds on to no state.
func TestLateRepliesAreClosed(t *testing.T) {
	n := newLists(t)
	closed := false
	r := &reader{caller{n}, func() resp.Reply { return resp.NilArray }}
	w, _ := n.enter(t, r, 0, "READ", "q")
	r.read = func() resp.Reply {
		w.Unblock(TimedOut)
		return resp.ArrayOf(resp.NewStream(&resp.Stream{Kind: resp.Array, Close: func() { closed = true }}))
	}
	n.push("q", "1")
	if reply, _ := w.Await(time.Time{}); !reply.IsNull() || !closed {
		t.Errorf("got %v, and the other reply is closed: %v", reply, closed)
	}
}

func TestElementsGoToWaitersInTheirOrder(t *testing.T) {
	n := newLists(t)
	n.push("q", "0")
	if _, reply := n.blpop(t, "q"); string(reply.Bytes) != "0" {
		t.Fatalf("the first attempt returns %v", reply)
	}
	var waiters []*Waiter
	for range 5 {
		w, reply := n.blpop(t, "q")
		if !reply.IsNull() {
			t.Fatalf("BLPOP of an empty list returns %v", reply)
		}
		waiters = append(waiters, w)
	}
	if !waiters[1].Unblock(TimedOut) || waiters[1].Unblock(TimedOut) {
		t.Error("Unblock must end a wait exactly once")
	}
	n.push("q", "1", "2", "3")
	n.push("q", "4")
	var got []string
	for _, w := range waiters {
		reply, gone := w.Await(time.Time{})
		if gone {
			t.Error("a connected client is reported as gone")
		}
		got = append(got, string(reply.Bytes))
	}
	if want := []string{"1", "", "2", "3", "4"}; !slices.Equal(got, want) {
		t.Errorf("the waiters got %q, want %q", got, want)
	}
	if n.queues.Count() != 0 {
		t.Errorf("%d still wait", n.queues.Count())
	}
}

// TestWaitersWhoseKeysAreHeld: they are served when the key is released, and others at once.
func TestWaitersWhoseKeysAreHeld(t *testing.T) {
	n := newLists(t)
	first, _ := n.enter(t, caller{n}, 1, "HELD", "q", "0")
	second, _ := n.blpop(t, "q")
	n.held = 2
	n.push("q", "1", "2")
	for i, w := range []*Waiter{second, first} {
		if reply, _ := w.Await(time.Time{}); string(reply.Bytes) != []string{"1", "2"}[i] {
			t.Errorf("waiter %d got %v", i, reply)
		}
	}
}

// TestOutdatedPeek serves a remote waiter between this node's peek and its choice. The element that it took must not be
// assigned again, or the local waiter overtakes the last remote one.
func TestOutdatedPeek(t *testing.T) {
	const ahead = 2 * inTurnMax
	n := newLists(t)
	q := n.queues
	event := func(i uint64, waiting bool) *fsm.Effects {
		return &fsm.Effects{Waits: []fsm.WaitEvent{{Node: 2, Number: 7<<runBits + i, Waiting: waiting, Index: i + 1,
			Keys: [][]byte{[]byte("q")}, Kind: fsm.List, Takes: 1}}}
	}
	n.peer = 2
	q.SetGrace(time.Hour)
	for i := range uint64(ahead) {
		q.Applied(event(i, true))
	}
	n.blpop(t, "q")
	settle := func() {
		for serving := true; serving; runtime.Gosched() {
			q.mu.Lock()
			serving = q.serving
			q.mu.Unlock()
		}
	}
	settle()
	n.peeked = func() {
		n.pop("q")
		q.Applied(event(0, false))
	}
	n.push("q", slices.Repeat([]string{"job"}, ahead)...)
	settle()
	if left := len(n.lists["q"]); left != ahead-1 {
		t.Errorf("%d elements are left for %d earlier waiters", left, ahead-1)
	}
}

// TestWaitersOfSilentNode: while another node can't tell that its clients have left, they must not pile up here.
func TestWaitersOfSilentNode(t *testing.T) {
	n := newLists(t)
	n.peer = 2
	q, index := n.queues, uint64(0)
	wait := func() int {
		for range 100 {
			index++
			q.Applied(&fsm.Effects{
				Waits: []fsm.WaitEvent{{Node: 2, Number: 7<<runBits + index, Waiting: true, Index: index,
					Keys: [][]byte{[]byte("q")}, Kind: fsm.List, Takes: 1}},
			})
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.cluster.nodes[2].waiters)
	}
	if got := wait(); got != 100 {
		t.Errorf("%d clients of a node that is heard are known", got)
	}
	q.Lost(2)
	if got := wait(); got != 0 {
		t.Errorf("nobody waits here, and %d clients of a silent node are remembered", got)
	}
	n.blpop(t, "other")
	for range 10 * asksMax {
		if got := wait(); got > 100*(2*asksMax+1) {
			t.Fatalf("%d clients of a silent node are remembered", got)
		}
		q.mu.Lock()
		q.cluster.asking = false // the next question is due
		q.askStale()
		q.mu.Unlock()
	}
}

func TestAwaitEndsAtItsTime(t *testing.T) {
	n := newLists(t)
	w, _ := n.blpop(t, "q")
	if reply, gone := w.Await(time.Now().Add(time.Millisecond)); !reply.IsNull() || gone {
		t.Errorf("got %v, gone: %v", reply, gone)
	}
}

func TestCloseEndsAllWaits(t *testing.T) {
	n := newLists(t)
	ctx, cancel := context.WithCancel(t.Context())
	n.queues = New(ctx, n, 1, zap.NewNop())
	w, _ := n.blpop(t, "q")
	cancel()
	if reply, _ := w.Await(time.Time{}); !reply.IsError() {
		t.Errorf("got %v", reply)
	}
}

// TestProducersOfBusyNode: serve never ends on a busy node, and a producer must not wait for the writes of other
// clients.
func TestProducersOfBusyNode(t *testing.T) {
	const producer = 7
	for _, chained := range []bool{false, true} {
		n := newLists(t)
		q := n.queues
		w, _ := n.blpop(t, "q")
		n.blpop(t, "next")
		q.mu.Lock()
		q.serving = true // the test takes the place of serve
		if chained {
			w.what.Target = []byte("next")
		}
		q.mu.Unlock()
		changed := func(client uint64) {
			q.Applied(&fsm.Effects{Changed: []fsm.Changed{{Key: []byte("q"), Kind: fsm.List, Client: client}}})
		}
		changed(producer)
		q.choose(q.nextRound(), []content{{kind: fsm.List, count: 1}})
		if !q.MustYield(producer) {
			t.Error("the producer continues before its element is taken")
		}
		changed(0)
		q.nextRound()
		if q.MustYield(producer) != chained {
			t.Errorf("the element moves on to a waiter: %t, but the producer waits: %t", chained, !chained)
		}
	}
}

func TestReplyForClientThatLeftIsClosed(t *testing.T) {
	n := newLists(t)
	w, _ := n.blpop(t, "q")
	closed := make(chan struct{})
	n.popped = func(resp.Reply) resp.Reply {
		w.abandon()
		return resp.NewStream(&resp.Stream{Kind: resp.Array, Close: func() { close(closed) }})
	}
	n.push("q", "1")
	select {
	case <-closed:
	case <-time.After(time.Minute):
		t.Error("the reply still holds its view")
	}
}

func TestPopInFlightSurvivesClose(t *testing.T) {
	n := newLists(t)
	first, _ := n.blpop(t, "q")
	second, _ := n.blpop(t, "q")
	n.popped = func(job resp.Reply) resp.Reply {
		n.queues.close()
		return job
	}
	n.push("q", "1")
	if reply, _ := first.Await(time.Time{}); string(reply.Bytes) != "1" {
		t.Errorf("the first client got %v", reply)
	}
	if reply, _ := second.Await(time.Time{}); reply.Text != Stopped.Text {
		t.Errorf("the second client got %v", reply)
	}
}
