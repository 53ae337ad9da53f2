//go:build e2e

package failpoints_test

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestRelay: while a node that was away applies its log, another one serves its clients.
// When that one dies the connection breaks, and the next one is served again.
func TestRelay(t *testing.T) {
	t.Parallel()
	nodes := launchNodes(t)
	back, other := nodes[2], dial(t, nodes[0])
	must(t, other, "OK", "SET", "k", "before")
	back.Kill()
	must(t, other, "OK", "SET", "k", "while away")
	back.launch("apply-before=delay 10s") // far longer than a busy machine needs for the next lines
	back.AwaitAnswer()

	c, server := dialRelayed(t, back)
	must(t, c, "while away", "GET", "k")
	for range 100 { // so many that an event loop serves the connection
		must(t, c, "OK", "SET", "k", "relayed")
	}
	must(t, other, "relayed", "GET", "k")
	if status, err := c.Do("RAFT", "STATUS"); err != nil || fmt.Sprint(status.([]any)[:2]) != "[id 3]" || !relays(c) {
		t.Errorf("what the node says of itself: %v, %v", status, err)
	}

	if list := nodes[server-1].MustDo("CLIENT", "LIST"); !strings.Contains(fmt.Sprint(list),
		"addr="+c.LocalAddr().String()) {
		t.Errorf("node %d does not list the client with its own address: %v", server, list)
	}
	nodes[server-1].Kill()
	if reply, err := c.Receive(); err == nil {
		t.Errorf("after its server was killed the client got %v", reply)
	}
	nodetest.Eventually(t, "the other node takes over", func() bool {
		reply, err := back.Do("GET", "k")
		return err == nil && reply == "relayed"
	})
	back.arm("apply-before", "off")
	nodetest.Eventually(t, "the node serves its clients itself", func() bool {
		own := dial(t, back)
		defer own.Close()
		return !relays(own)
	})
}

// dialRelayed returns a connection to a node that another node serves, and the id of that one. A node that has not
// heard from the leader within a second of its start serves its clients itself until it knows that it is behind.
func dialRelayed(t *testing.T, p *process) (c *nodetest.Conn, server int) {
	t.Helper()
	const clientIDNodes = 1 << 13 // the ID of a client modulo this is the id of the node that serves it
	nodetest.Eventually(t, "another node serves a new client", func() bool {
		c.Close()
		c = dial(t, p)
		reply, _ := c.Do("CLIENT", "ID")
		id, ok := reply.(int)
		server = id % clientIDNodes
		return ok && server != p.ID
	})
	return c, server
}

func dial(t *testing.T, p *process) *nodetest.Conn {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func must(t *testing.T, c *nodetest.Conn, want any, args ...string) {
	t.Helper()
	if got, err := c.DoInTime(args...); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s: got %v, %v, want %v", args, got, err, want)
	}
}

// relays reports whether another node serves clients of the node that c has connected to.
func relays(c *nodetest.Conn) bool {
	info, err := c.Do("INFO", "clients")
	return err == nil && !strings.Contains(fmt.Sprint(info), "relayed_clients:0")
}
