package server

import (
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/nodeinfo"
)

// startPair returns the servers of two nodes that hear each other.
func startPair(t *testing.T) (one, two *testServer) {
	one, two = startNode(t, 1, Config{}), startNode(t, 2, Config{})
	one.relayTo(t, two)
	for from, to := range map[*testServer]*testServer{one: two, two: one} {
		messages := make(chan []byte, 1<<16)
		from.engine.set(func(*nodeinfo.Status) { from.engine.toOther = messages })
		go func() {
			for {
				select {
				case m := <-messages:
					to.engine.broadcastHandler.Heard(from.engine.Status().NodeID, [][]byte{m})
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	eventually(t, "the nodes know each other", func() bool {
		return len(one.broker.Remote.Nodes())+len(two.broker.Remote.Nodes()) == 2
	})
	return one, two
}

// names returns the names of the clients in a reply of CLIENT LIST.
func names(reply string) (all []string) {
	for _, line := range lines(reply) {
		if _, rest, ok := strings.Cut(line, " name="); ok {
			name, _, _ := strings.Cut(rest, " ")
			all = append(all, name)
		}
	}
	return all
}

// TestClientsOfAllNodes: a client finds, unblocks and ends those of other nodes, as BullMQ and RQ look for their
// workers.
func TestClientsOfAllNodes(t *testing.T) {
	one, two := startPair(t)
	var ids []string
	var workers []*client
	for i, s := range []*testServer{one, two, one, two} {
		w := s.dial(t)
		w.call("CLIENT", "SETNAME", "worker"+string(rune('0'+i)))
		workers = append(workers, w)
		ids = append(ids, strings.Trim(w.call("CLIENT", "ID"), ":\r\n"))
	}
	if sorted := slices.Sorted(slices.Values(ids)); len(slices.Compact(sorted)) != 4 ||
		len(ids[3]) >= len("9007199254740992") {
		t.Errorf("the ids are %s", ids)
	}
	admin := workers[0]
	if got := slices.Sorted(slices.Values(names(admin.call("CLIENT", "LIST")))); strings.Join(got,
		" ") != "worker0 worker1 worker2 worker3" {
		t.Errorf("CLIENT LIST shows %s", got)
	}
	if got := strings.Join(names(admin.call("CLIENT", "LIST", "ID", ids[3], "5", ids[0], ids[3])),
		" "); got != "worker3 worker0 worker3" {
		t.Errorf("CLIENT LIST ID shows %s", got)
	}
	workers[3].send(request("WAIT", "5", "0"))
	eventually(t, "a client of the other node is unblocked", func() bool {
		return admin.call("CLIENT", "UNBLOCK", ids[3]) == ":1\r\n"
	})
	workers[3].want(":1\r\n")
	if got := admin.call("CLIENT", "KILL", "ID", ids[3]); got != ":1\r\n" {
		t.Errorf("CLIENT KILL ID: %q", got)
	}
	workers[3].wantClosed()
	if got := admin.call("CLIENT", "KILL", workers[1].LocalAddr().String()); got != "+OK\r\n" {
		t.Errorf("CLIENT KILL of an address: %q", got)
	}
	workers[1].wantClosed()
	if got := admin.call("CLIENT", "KILL", workers[1].LocalAddr().String()); got != "-"+"ERR No such client"+"\r\n" {
		t.Errorf("CLIENT KILL of an address that is gone: %q", got)
	}
}

// TestSubscribersOfAllNodes makes the calls with which Socket.IO's adapters count the servers that have to answer.
func TestSubscribersOfAllNodes(t *testing.T) {
	one, two := startPair(t)
	subOne := one.dial(t)
	subTwo := two.dial(t)
	c := two.dial(t)
	subOne.send(request("PSUBSCRIBE", "socket.io#/#*") + request("SUBSCRIBE", "request", "one") +
		request("SSUBSCRIBE", "shard"))
	subOne.want(subscribed("psubscribe", "socket.io#/#*", 1) + subscribed("subscribe", "request", 2) +
		subscribed("subscribe", "one", 3) +
		subscribed("ssubscribe", "shard", 1))
	subTwo.send(request("SUBSCRIBE", "request", "two") + request("SSUBSCRIBE", "shard") +
		request("PSUBSCRIBE", "socket.io#/#*", "x"))
	subTwo.want(subscribed("subscribe", "request", 1) + subscribed("subscribe", "two", 2) +
		subscribed("ssubscribe", "shard", 1) +
		subscribed("psubscribe", "socket.io#/#*", 3) + subscribed("psubscribe", "x", 4))
	for _, test := range []struct{ call, want string }{
		{"PUBSUB NUMSUB request one none", "*6\r\n$7\r\nrequest\r\n:2\r\n$3\r\none\r\n:1\r\n$4\r\nnone\r\n:0\r\n"},
		{"PUBSUB SHARDNUMSUB shard", "*2\r\n$5\r\nshard\r\n:2\r\n"},
		{"PUBSUB NUMPAT", ":2\r\n"},
		{"PUBSUB CHANNELS", "*3\r\n$3\r\none\r\n$7\r\nrequest\r\n$3\r\ntwo\r\n"},
		{"PUBSUB SHARDCHANNELS s*", "*1\r\n$5\r\nshard\r\n"},
		{"PUBLISH one 1", ":1\r\n"}, {"PUBLISH socket.io#/#room# 2", ":2\r\n"}, {"SPUBLISH shard 3", ":2\r\n"},
	} {
		if got := c.call(strings.Fields(test.call)...); got != test.want {
			t.Errorf("%s: %q, want %q", test.call, got, test.want)
		}
	}
	subOne.want(message("message", "one", "1"))
}

// TestMonitorOfAllNodes: the calls of all nodes are shown, and none twice.
func TestMonitorOfAllNodes(t *testing.T) {
	one, two := startPair(t)
	m, c := one.dial(t), two.dial(t)
	m.call("MONITOR")
	c.call("PUBSUB", "CHANNELS") // asks the other node, too
	c.call("SET", "k", "v")
	for _, want := range []string{`"PUBSUB" "CHANNELS"`, `"SET" "k" "v"`} {
		if line := m.reply(); !strings.Contains(line, "[0 "+c.LocalAddr().String()+"] "+want) {
			t.Errorf("MONITOR shows %q, want %s", line, want)
		}
	}
	if got := m.call("RESET"); got != "+RESET\r\n" {
		t.Errorf("RESET: %q", got)
	}
	eventually(t, "the other node shows its calls to nobody", func() bool { return two.recorder.Monitors.Count() == 0 })
}
