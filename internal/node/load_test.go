package node

import (
	"testing"
	"time"

	"redoubt/raftnode"
)

// prepareWith prepares a lone node whose group is opened by a function.
func prepareWith(t *testing.T, dir string, group func(n *Node, cfg raftnode.Config) (*raftnode.Group, error)) *Node {
	t.Helper()
	cfg, err := Config{DataDir: dir, RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	var n *Node
	p := cfg.platform()
	p.group = func(cfg raftnode.Config) (*raftnode.Group, error) { return group(n, cfg) }
	if n, err = prepareOn(p, cfg); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestCloseWhileLoading: Close waits for Load, so that nothing uses the data directory when it returns.
func TestCloseWhileLoading(t *testing.T) {
	dir, closed := t.TempDir(), make(chan error, 1)
	n := prepareWith(t, dir, func(n *Node, cfg raftnode.Config) (*raftnode.Group, error) {
		go func() { closed <- n.Close() }()
		<-n.Closing()
		time.Sleep(50 * time.Millisecond) // Close would end here
		return raftnode.Open(cfg)
	})
	_ = n.Load() // either may be first
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if err := n.Load(); err == nil {
		t.Error("a closed node has opened its data")
	}
	again, err := open(Config{DataDir: dir, RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20})
	if err != nil {
		t.Fatalf("after Close: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

// TestCallsDuringTheFirstSteps: the group calls the server as soon as it runs, for instance with a client's call that
// another node relays or with entries that it applies again. The server may then ask the node.
func TestCallsDuringTheFirstSteps(t *testing.T) {
	n := prepareWith(t, t.TempDir(), func(n *Node, cfg raftnode.Config) (*raftnode.Group, error) {
		g, err := raftnode.Open(cfg)
		if err == nil {
			n.Broadcast([]byte("from an observer"))
			_ = n.Status()
			_ = n.View()
		}
		return g, err
	})
	if err := n.Load(); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}
