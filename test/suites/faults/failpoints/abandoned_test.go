//go:build e2e

package failpoints_test

import (
	"strconv"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestClientsThatGaveUp: clients of a follower leave while their calls are on the way to a leader that dies. The next
// leader must not get these calls: no element is taken for a waiter who is gone, and no write is executed that its
// client may have sent again.
func TestClientsThatGaveUp(t *testing.T) {
	t.Parallel()
	nodes := launchNodes(t)
	leader := nodetest.Leader(t, nodes, nil)
	at := nodes[leader.ID%len(nodes)]
	const waiting = 10
	var clients []*nodetest.Conn
	for range waiting {
		c := dial(t, at)
		clients = append(clients, c)
		if err := c.Send("BLPOP", "jobs", "0"); err != nil {
			t.Fatal(err)
		}
	}
	blocked := func(n int) func() bool {
		return func() bool {
			info, err := at.Do("INFO", "clients")
			return err == nil && strings.Contains(info.(string), "blocked_clients:"+strconv.Itoa(n)+"\r\n")
		}
	}
	nodetest.Eventually(t, "all wait", blocked(waiting))
	at.arm("forward-before", "error")
	push := []string{"RPUSH", "jobs"}
	for i := range waiting {
		push = append(push, strconv.Itoa(i))
	}
	leader.MustDo(push...)
	tried := at.point("forward-before").Hits
	writer := dial(t, at)
	if err := writer.Send("RPUSH", "given up", "x"); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the calls were resent", func() bool { return at.point("forward-before").Hits > tried+3 })
	for _, c := range append(clients, writer) {
		c.Close()
	}
	nodetest.Eventually(t, "the node knows that the waiters have gone", blocked(0))
	leader.Kill()
	at.arm("forward-before", "off")
	at.MustDo("INCR", "later") // behind whatever waited for the new leader
	if n := at.MustDo("LLEN", "jobs"); n != waiting {
		t.Errorf("%v of %d elements are left", n, waiting)
	}
	if n := at.MustDo("LLEN", "given up"); n != 0 {
		t.Errorf("a write that was given up has pushed %v elements", n)
	}
}
