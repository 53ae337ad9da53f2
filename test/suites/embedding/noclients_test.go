package embedding_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"redoubt"
	"redoubt/server"
)

// flat formats a reply as one line.
func flat(reply any, err error) string {
	switch v := reply.(type) {
	case nil:
		if err != nil {
			return "(error) " + err.Error()
		}
		return "(nil)"
	case []byte:
		return string(v)
	case redis.Error:
		return "(error) " + v.Error()
	case []any:
		parts := make([]string, len(v))
		for i := range v {
			parts[i] = flat(v[i], nil)
		}
		return "[" + strings.Join(parts, " ") + "]"
	}
	return fmt.Sprint(reply)
}

// twoListeners starts three nodes. The first two have a listener, and a client each.
func twoListeners(t *testing.T) (nodes []*redoubt.Node, conns []redis.Conn, ports []string) {
	t.Helper()
	listeners := make([]net.Listener, 2)
	ports = make([]string, 2)
	for i := range listeners {
		var err error
		if listeners[i], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		ports[i] = fmt.Sprint(listeners[i].Addr().(*net.TCPAddr).Port)
	}
	nodes = cluster(t, 3, func(id uint64, cfg *redoubt.Config) {
		if id < 3 {
			cfg.ClientAdvertise = listeners[id-1].Addr().String()
		}
	})
	conns = make([]redis.Conn, len(listeners))
	for i, ln := range listeners {
		srv := server.New(server.Config{Listen: ln.Addr().String(), ClusterFace: true}, nodes[i].Table(),
			nodes[i].Engine())
		go srv.Serve(ln)
		t.Cleanup(func() { _ = srv.Close() })
		// While a node is behind, another one serves the clients that connect.
		eventually(t, "the node is up to date", func() bool { return text(nodes[i], "GET", "none") == "(nil)" })
		conn, err := redis.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		conns[i] = conn
	}
	return nodes, conns, ports
}

// sentinelMaster asks a node for the address of the master. It dials anew, because a connection for data does not
// answer as a Sentinel.
func sentinelMaster(t *testing.T, port string) string {
	t.Helper()
	conn, err := redis.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return flat(conn.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"))
}

// TestNodeWithoutListener: clients are never sent to a node without a listener, not even while it leads.
func TestNodeWithoutListener(t *testing.T) {
	t.Parallel()
	nodes, conns, ports := twoListeners(t)
	ask := func(i int, words ...any) string { return flat(conns[i].Do(words[0].(string), words[1:]...)) }
	leads := func(i int) bool { // on a busy machine, leadership may go elsewhere by itself
		if !nodes[i].Leading() {
			text(nodes[i], "RAFT", "TRANSFER", i+1)
		}
		return nodes[i].Leading()
	}
	hosts := func(reply string) (n int) { return strings.Count(reply, "127.0.0.1") }

	eventually(t, "all have announced themselves, and node 1 is the master", func() bool {
		return leads(0) && hosts(ask(0, "CLUSTER", "SLOTS")) == 2 && hosts(ask(1, "CLUSTER", "SLOTS")) == 2 &&
			sentinelMaster(t, ports[1]) == "[127.0.0.1 "+ports[0]+"]" &&
			strings.HasPrefix(ask(1, "SET", "k", "v"), "(error) MOVED ")
	})
	allFollow := func() bool { return leads(2) && nodes[0].View().Leader == 3 && nodes[1].View().Leader == 3 }
	leaderChanges := func() (sum uint64) {
		for _, n := range nodes {
			sum += n.Figures().Raft.LeaderChanges.Load()
		}
		return sum
	}
	var faults []string
	fault := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	// The answers count only if no election has come between them.
	eventually(t, "all follow node 3 during one round of questions", func() bool {
		before := leaderChanges()
		if !allFollow() {
			return false
		}
		faults = nil
		for i := range conns {
			if got := ask(i, "ROLE"); !strings.HasPrefix(got, "[slave ? 0 ") {
				fault("ROLE at node %d: %s", i+1, got)
			}
			if got := ask(i, "INFO", "replication"); !strings.Contains(got, "master_host:?\r\n") {
				fault("INFO at node %d: %s", i+1, got)
			}
			for _, words := range [][]any{{"CLUSTER", "SLOTS"}, {"CLUSTER", "NODES"}, {"CLUSTER", "SHARDS"}} {
				got := ask(i, words...)
				for j := range ports {
					if !strings.Contains(got, ports[j]) {
						fault("%v at node %d lacks node %d: %s", words, i+1, j+1, got)
					}
				}
				if strings.Contains(got, "6379") {
					fault("%v at node %d: %s", words, i+1, got)
				}
			}
			if got := sentinelMaster(t, ports[i]); got != "[127.0.0.1 "+ports[0]+"]" &&
				got != "[127.0.0.1 "+ports[1]+"]" {
				fault("who stands in for the leader at node %d: %s", i+1, got)
			}
			if got := ask(i, "SET", "k", "v"); got != "OK" {
				fault("SET at node %d: %s", i+1, got)
			}
		}
		return allFollow() && leaderChanges() == before
	})
	for _, f := range faults {
		t.Error(f)
	}
	for i := range conns {
		eventually(t, "ROLE reports the link to node 3", func() bool {
			return allFollow() && strings.HasPrefix(ask(i, "ROLE"), "[slave ? 0 connected ")
		})
	}
	for _, m := range nodes[0].Members() {
		if (m.ClientAddr == "") != (m.ID == 3) {
			t.Errorf("node %d: %q", m.ID, m.ClientAddr)
		}
	}
	joinWithoutListener(t, ports[0])
}

// joinWithoutListener lets a node without a listener join through a port, and waits until it has the key k.
func joinWithoutListener(t *testing.T, port string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := redoubt.Config{DataDir: t.TempDir(), RaftListener: ln, CacheBytes: 1 << 20}
	if err := redoubt.Join(background, cfg, []string{"127.0.0.1:" + port}); err != nil {
		t.Fatal(err)
	}
	joined := open(t, cfg)
	eventually(t, "it has what the others have", func() bool { return text(joined, "GET", "k") == "v" })
}
