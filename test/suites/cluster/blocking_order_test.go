package cluster_test

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// blockedAt returns how many clients are blocked on a node, or -1 if the node does not answer.
func blockedAt(p *harness.Node) int {
	info, err := p.Do("INFO", "clients")
	text, _ := info.(string)
	_, rest, found := strings.Cut(text, "blocked_clients:")
	number, _, _ := strings.Cut(rest, "\r\n")
	n, bad := strconv.Atoi(number)
	if err != nil || !found || bad != nil {
		return -1
	}
	return n
}

// blockedClient is a blocked client.
type blockedClient struct {
	*nodetest.Conn
	node *harness.Node
	id   string // as CLIENT ID returns it
}

// send sends a blocking call to a node from a new client.
func send(t *testing.T, p *harness.Node, call ...string) *blockedClient {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	n, err := c.Do("CLIENT", "ID")
	if err == nil {
		err = c.Send(call...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &blockedClient{c, p, fmt.Sprint(n)}
}

// wait is send, and returns once the client is blocked.
func wait(t *testing.T, p *harness.Node, call ...string) *blockedClient {
	t.Helper()
	c := send(t, p, call...)
	nodetest.Eventually(t, strings.Join(call, " ")+" waits", func() bool {
		list, err := p.Do("CLIENT", "LIST", "ID", c.id)
		return err == nil && strings.Contains(list.(string), " flags=b ")
	})
	return c
}

// waitInTurn blocks n clients with the same call, one after the other, spread over the nodes.
func waitInTurn(t *testing.T, nodes harness.Nodes, n int, call ...string) (all []*blockedClient) {
	t.Helper()
	for i := range n {
		all = append(all, wait(t, nodes[i%len(nodes)], call...))
	}
	return all
}

// want checks the next reply of the client.
func (w *blockedClient) want(t *testing.T, want string) {
	t.Helper()
	reply, err := w.Receive()
	got := fmt.Sprint(reply)
	if err != nil {
		got = err.Error()
	}
	if got != want {
		t.Errorf("client %s of node %d got %s, want %s", w.id, w.node.ID, got, want)
	}
}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

// newFairCluster starts a cluster with a long turn-grace, so that nodes on a busy machine are not passed over.
func newFairCluster(t *testing.T) harness.Nodes {
	t.Helper()
	c := harness.StartCluster(t)
	for _, p := range c {
		p.MustDo("CONFIG", "SET", "turn-grace", fairGrace)
	}
	c.Leader(t)
	return c
}

const fairGrace = "5s"

func TestQueueServesInTurn(t *testing.T) {
	t.Parallel()
	c := newFairCluster(t)
	const n = 12
	line := waitInTurn(t, c, n, "BLPOP", "q", "0")
	for i, w := range line {
		c[(i+i/3)%3].MustDo("RPUSH", "q", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
	line = waitInTurn(t, c, n, "BLPOP", "other", "q", "0")
	for i := range line { // push without waiting for the reply to the previous client
		c[i%2].MustDo("RPUSH", "q", strconv.Itoa(i))
	}
	for i, w := range line {
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
	line = waitInTurn(t, c, n, "BLPOP", "q", "0")
	c[1].MustDo(append([]string{"RPUSH", "q"}, numbers(n)...)...)
	for i, w := range line {
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
	line = waitInTurn(t, c, n, "BZPOPMIN", "z", "0")
	for i, w := range line {
		c[0].MustDo("ZADD", "z", "1", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[z %d 1]", i))
	}
	if left := c[2].MustDo("EXISTS", "q", "z"); left != 0 {
		t.Errorf("%v keys are left", left)
	}
}

// TestQueueWithManyElements pushes more elements at once than are handed out in order: the first clients get them in
// any order, one each, and the remaining clients are still served in order.
func TestQueueWithManyElements(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	const n, more = 60, 6
	line := waitInTurn(t, c, n+more, "BLPOP", "q", "0")
	c[1].MustDo(append([]string{"RPUSH", "q"}, numbers(n)...)...)
	got := map[string]bool{}
	for _, w := range line[:n] {
		reply, err := w.Receive()
		if err != nil || got[fmt.Sprint(reply)] {
			t.Errorf("client %s of node %d got %v, %v", w.id, w.node.ID, reply, err)
		}
		got[fmt.Sprint(reply)] = true
	}
	for i, w := range line[n:] {
		c[0].MustDo("RPUSH", "q", "x"+strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q x%d]", i))
	}
}

// TestQueueSkipsDepartedClients removes blocked clients by timeout, CLIENT UNBLOCK, CLIENT KILL and disconnect:
// the next client in the queue gets the turn.
func TestQueueSkipsDepartedClients(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	impatient := send(t, c[0], "BLPOP", "q", "1") // it may time out before wait could see it blocked
	line := waitInTurn(t, c, 12, "BLPOP", "q", "0")
	impatient.want(t, "<nil>")
	gone := map[int]bool{0: true, 4: true, 5: true, 9: true}
	for i, how := range map[int][]string{
		4: {"CLIENT", "UNBLOCK", line[4].id}, 9: {"CLIENT", "UNBLOCK", line[9].id, "ERROR"},
		5: {"CLIENT", "KILL", "ID", line[5].id},
	} {
		if n := line[i].node.MustDo(how...); n != 1 {
			t.Fatalf("%v: %v", how, n)
		}
	}
	line[4].want(t, "<nil>")
	line[9].want(t, "UNBLOCKED client unblocked via CLIENT UNBLOCK")
	if _, err := line[5].Receive(); err == nil {
		t.Error("a killed client got an element")
	}
	left := blockedAt(c[0])
	line[0].Close()
	nodetest.Eventually(t, "the node notices the disconnect", func() bool { return blockedAt(c[0]) == left-1 })
	next := 0
	for i, w := range line {
		if gone[i] {
			continue
		}
		c[i%3].MustDo("RPUSH", "q", strconv.Itoa(next))
		w.want(t, fmt.Sprintf("[q %d]", next))
		next++
	}
}

// TestQueueWithMovesAndErrors checks that an element goes to the next client if the first gets an error, and that
// chained moves work across nodes.
func TestQueueWithMovesAndErrors(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	c[0].MustDo("SET", "string", "x")
	bad := wait(t, c[0], "BLMOVE", "a", "string", "LEFT", "LEFT", "0")
	second, first := wait(t, c[1], "BLMOVE", "b", "c", "LEFT", "LEFT", "0"), wait(t, c[2], "BRPOPLPUSH", "a", "b", "0")
	c[1].MustDo("RPUSH", "a", "v")
	bad.want(t, "WRONGTYPE Operation against a key holding the wrong kind of value")
	first.want(t, "v")
	second.want(t, "v")
	// The first client takes up to COUNT elements, the second gets the rest.
	several, rest := wait(t, c[2], "BLMPOP", "0", "2", "x", "y", "LEFT", "COUNT", "3"), wait(t, c[0], "BLPOP", "y", "0")
	c[0].MustDo("RPUSH", "y", "1", "2", "3", "4")
	several.want(t, "[y [1 2 3]]")
	rest.want(t, "[y 4]")
	// Consumers of a group receive new entries in the order in which they blocked.
	c[0].MustDo("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
	readers := waitInTurn(t, c, 6, "XREADGROUP", "GROUP", "g", "me", "COUNT", "1", "BLOCK", "0", "STREAMS", "s", ">")
	for i, w := range readers {
		id := fmt.Sprintf("%d-0", i+1)
		c[i%2].MustDo("XADD", "s", id, "f", "v")
		w.want(t, fmt.Sprintf("[[s [[%s [f v]]]]]", id))
	}
	readers = waitInTurn(t, c, 3, "XREADGROUP", "GROUP", "g", "me", "BLOCK", "0", "STREAMS", "s", ">")
	c[1].MustDo("DEL", "s")
	for _, w := range readers {
		w.want(t, "NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option")
	}
}

// TestQueueThroughFailover kills the leader: clients of the other nodes are served in order, and clients of
// all nodes again after it restarts.
func TestQueueThroughFailover(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	leader := c.Leader(t)
	line := waitInTurn(t, c, 12, "BLPOP", "q", "0")
	leader.Kill()
	alive := c.Others(leader)
	next := 0
	for _, w := range line {
		if w.node == leader {
			continue
		}
		nodetest.Eventually(t, "the push succeeds", func() bool {
			_, err := alive[next%2].Do("RPUSH", "q", strconv.Itoa(next))
			return err == nil
		})
		w.want(t, fmt.Sprintf("[q %d]", next))
		next++
	}
	leader.Start()
	leader.MustDo("CONFIG", "SET", "turn-grace", fairGrace)
	line = waitInTurn(t, c, 6, "BLPOP", "q", "0")
	for i, w := range line {
		c[i%3].MustDo("RPUSH", "q", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
	if left := c[0].MustDo("EXISTS", "q"); left != 0 {
		t.Error("elements are left")
	}
}

// TestQueuePassesStoppedNode stops the node of the first clients in the queue. The other clients are still
// served, and the stopped node takes none of their elements when it continues.
func TestQueuePassesStoppedNode(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	leader := c.Leader(t)
	others := c.Others(leader)
	stopped, goes := others[0], others[1]
	first := []*blockedClient{wait(t, stopped, "BLPOP", "q", "0"), wait(t, stopped, "BLPOP", "q", "0")}
	line := waitInTurn(t, harness.Nodes{leader, goes}, 6, "BLPOP", "q", "0")
	stopped.Suspend()
	for i, w := range line[:3] {
		leader.MustDo("RPUSH", "q", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
	stopped.Signal(syscall.SIGCONT)
	nodetest.Eventually(t, "the stopped node continues", func() bool { return blockedAt(stopped) == 2 })
	goes.MustDo("RPUSH", "q", "3", "4", "5", "6", "7")
	got := map[string]bool{}
	for _, w := range append(line[3:], first...) {
		reply, err := w.Receive()
		if err != nil || got[fmt.Sprint(reply)] {
			t.Errorf("client %s of node %d got %v, %v", w.id, w.node.ID, reply, err)
		}
		got[fmt.Sprint(reply)] = true
	}
	for i := 3; i < 8; i++ {
		if !got[fmt.Sprintf("[q %d]", i)] {
			t.Errorf("no client got %d", i)
		}
	}
	// Clients of that node are served in order again.
	line = waitInTurn(t, c, 6, "BLPOP", "q", "0")
	for i, w := range line {
		goes.MustDo("RPUSH", "q", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
}

// TestIdleClientsLogNothing lets clients wait and time out on all nodes.
func TestIdleClientsLogNothing(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := newFairCluster(t)
	applied := func() int {
		c[0].MustDo("SET", "k", "v")
		_, rest, _ := strings.Cut(c[0].MustDo("INFO", "raft").(string), "raft_applied_index:")
		index, _ := strconv.Atoi(strings.Fields(rest)[0])
		return index
	}
	const n = 300
	before := applied()
	line := waitInTurn(t, c, 6, "BRPOP", "q", "0")
	for i := range n {
		c[i%3].MustDo("BRPOP", "q", "0.001")
	}
	if entries := applied() - before; entries > n/10 {
		t.Errorf("%d calls that found nothing took %d entries", n, entries)
	}
	for i, w := range line {
		c[i%2].MustDo("RPUSH", "q", strconv.Itoa(i))
		w.want(t, fmt.Sprintf("[q %d]", i))
	}
}
