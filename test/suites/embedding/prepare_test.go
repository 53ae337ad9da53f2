package embedding_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/server"
	"redoubt/test/nodetest"
)

// TestPreparedNode: a node that was away has another one serve its clients before it opens its data. It takes part in
// nothing until then.
func TestPreparedNode(t *testing.T) {
	t.Parallel()
	configs := configure(t, 3)
	nodes := make([]*redoubt.Node, 3)
	for i, cfg := range configs {
		nodes[i] = open(t, cfg)
	}
	eventually(t, "the cluster works", func() bool { return text(nodes[2], "SET", "k", "v") == "OK" })
	substitute := serve(t, nodes[0], server.Config{})
	eventually(t, "node 1 takes the clients of others", func() bool {
		return nodes[0].Engine().Current() && firstReply(substitute, "PING") == "+PONG\r\n"
	})
	if err := nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	configs[2].RaftListener = nil
	back, err := redoubt.Prepare(configs[2])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = back.Close() })
	addr := serve(t, back, server.Config{})
	client, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if got, err := client.Do("GET", "k"); got != "v" || err != nil {
		t.Errorf("before its data are open: %v, %v", got, err)
	}
	if err := back.Load(); err != nil {
		t.Fatal(err)
	}
	if info, err := client.Do("INFO", "clients"); err != nil ||
		!strings.Contains(fmt.Sprint(info), "relayed_clients:1") {
		t.Errorf("the node counts its client: %v, %v", info, err)
	}
}

// TestServerOfADamagedNode: a server whose node fails to open its data ends in peace, so that the program can say why.
func TestServerOfADamagedNode(t *testing.T) {
	t.Parallel()
	cfg := redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20}
	if err := open(t, cfg).Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(cfg.DataDir, "log")); err != nil {
		t.Fatal(err)
	}
	n, err := redoubt.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	serve(t, n, server.Config{})
	if err := n.Load(); err == nil {
		t.Error("a node without its log has started")
	}
	time.Sleep(100 * time.Millisecond) // the server would ask the node meanwhile
}
