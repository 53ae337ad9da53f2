package behaviour

import (
	"sync"
	"testing"
)

var transactionCases = []featureCase{
	{"errors", transactionErrors}, {"watch", watchSeesEveryChange}, {"isolation", transactionsAreIsolated},
}

func transactionErrors(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	n := d.key("n")
	incr := []string{"INCR", n}
	a.mustAll([]string{"MULTI"}, incr, []string{"DISCARD"})
	b.mustAll([]string{"MULTI"}, incr)
	b.wantError("ERR wrong number", "GET")
	b.wantError("EXECABORT", "EXEC")
	c.mustAll([]string{"MULTI"}, incr, []string{"LPOP", n}, []string{"PING"},
		[]string{"BLPOP", d.key("empty"), "0"}, incr)
	d.awaitMove(t)
	a.want(nil, "GET", n)
	c.post("EXEC")
	got := c.nextFrame()
	if got !=
		"*5\r\n:1\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n+PONG\r\n*-1\r\n:2\r\n" {
		t.Errorf("EXEC: got %q", got)
	}
}

func watchSeesEveryChange(t *testing.T, d *deployment) {
	_, watcher, other := d.trio(t)
	key, incr := d.key("watched"), []string{"INCR", d.key("n")}
	for _, change := range [][][]string{
		{{"SET", key, "1"}, {"DEL", key}}, {{"SET", key, "1"}}, {{"SET", key, "1"}},
		{{"EXPIRE", key, "1000"}}, {{"DEL", key}},
		{{"MULTI"}, {"SET", key, "1"}, {"DEL", key}, {"EXEC"}},
	} {
		watcher.must("WATCH", key)
		other.mustAll(change...)
		watcher.wantExec(nil, incr)
	}
	watcher.mustAll([]string{"WATCH", key}, []string{"SET", key, "own"}, []string{"UNWATCH"})
	watcher.wantExec("[1]", incr)
	d.betweenMoves(func() { // a key whose slot has left counts as changed
		watcher.must("WATCH", key)
		other.want(0, "SETNX", key, "other")
		watcher.wantExec("[2]", incr)
	})
}

func transactionsAreIsolated(t *testing.T, d *deployment) {
	const clients, rounds = 6, 20
	x, y := d.key("x"), d.key("y")
	var running sync.WaitGroup
	for i := range clients {
		c := d.dial(t, i)
		running.Go(func() {
			for range rounds {
				reply, err := c.Transaction([]string{"INCR", x}, []string{"INCR", y})
				pair, _ := reply.([]any)
				if err != nil || len(pair) != 2 || pair[0] != pair[1] {
					t.Errorf("EXEC: got %v, %v, want equal counters", reply, err)
					return
				}
			}
		})
	}
	running.Wait()
	d.dial(t, 0).want([]int{clients * rounds, clients * rounds}, "MGET", x, y)
}
