package embedding_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt"
	"redoubt/server"
)

// serve starts a server for a node, and returns its address.
func serve(t *testing.T, n *redoubt.Node, cfg server.Config) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Listen = ln.Addr().String()
	srv := server.New(cfg, n.Table(), n.Engine())
	go srv.Serve(ln)
	t.Cleanup(func() { _ = srv.Close() })
	return cfg.Listen
}

// memberIDs returns who the members are. Their other fields change with an election, and as they announce themselves.
func memberIDs(n *redoubt.Node) (ids []uint64) {
	for _, m := range n.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// TestForeignProgramsDoNotJoin: a node with other commands can't join, whichever node it asks. It learns why,
// and the members stay the same.
func TestForeignProgramsDoNotJoin(t *testing.T) {
	t.Parallel()
	own := []redoubt.Command{put("OWN", 2, 0), put("LATER", 2, 1)}
	nodes := cluster(t, 3, func(_ uint64, cfg *redoubt.Config) { cfg.Commands = own })
	leader := leaderOf(t, nodes)
	eventually(t, "all commands are used", func() bool { return text(nodes[leader], "LATER", "k") == "OK" })
	seeds := make([]string, len(nodes))
	for i, n := range nodes {
		seeds[i] = serve(t, n, server.Config{})
	}
	follower := seeds[(leader+1)%3 : (leader+1)%3+1]
	config := func() redoubt.Config {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return redoubt.Config{DataDir: t.TempDir(), RaftListener: ln, CacheBytes: 1 << 20, Commands: own}
	}
	before := memberIDs(nodes[leader])
	for want, change := range map[string]func(cfg *redoubt.Config){
		"have added different commands": func(cfg *redoubt.Config) { cfg.CommandSet = "v2" },
		"and the node that joins":       func(cfg *redoubt.Config) { cfg.Commands = nil },
		"run the newer one":             func(cfg *redoubt.Config) { cfg.Commands = own[:1] },
	} {
		for _, at := range [][]string{seeds[leader : leader+1], follower} {
			cfg := config()
			core, seen := observer.New(zap.WarnLevel)
			cfg.Logger = zap.New(core)
			change(&cfg)
			ctx, cancel := context.WithCancel(background)
			ended := make(chan error, 1)
			go func() { ended <- redoubt.Join(ctx, cfg, at) }()
			eventually(t, "it is told: "+want, func() bool {
				return slices.ContainsFunc(seen.All(), func(e observer.LoggedEntry) bool {
					return strings.Contains(fmt.Sprint(e.ContextMap()["error"]), want)
				})
			})
			cancel()
			if err := <-ended; err == nil {
				t.Errorf("%s: joined", want)
			}
			_ = cfg.RaftListener.Close()
		}
	}
	if after := memberIDs(nodes[leader]); !slices.Equal(before, after) {
		t.Errorf("the members were %v and are %v", before, after)
	}
	cfg := config()
	if err := redoubt.Join(background, cfg, follower); err != nil {
		t.Fatal(err)
	}
	joined := open(t, cfg)
	eventually(t, "a node with the same commands works", func() bool { return text(joined, "LATER", "k") == "OK" })
	// Older builds do not describe their commands. The members can't change while the node before is being
	// promoted.
	var got string
	eventually(t, "the members may change again", func() bool {
		got = text(nodes[leader], "RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "5", nodes[leader].Status().Version)
		return !strings.Contains(got, "another change of the members is under way")
	})
	if strings.HasPrefix(got, "(error)") {
		t.Error(got)
	}
	for _, args := range []redoubt.Cmd{{"RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "5", "1", "{}", "x"},
		{"RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "5", "1", "{}", "x", "x", "x", "x"}} {
		if got := text(nodes[leader], args...); got != "(error) ERR syntax error" {
			t.Errorf("%d words: %s", len(args), got)
		}
	}
}
