//go:build e2e

package recovery_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// refusesAll reports whether a node behaves as a corrupt one: it refuses all access to keys with CORRUPT, but
// answers PING.
func refusesAll(p *harness.Node) bool {
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		return false
	}
	defer c.Close()
	for _, args := range [][]string{{"GET", "key"}, {"SET", "key", "x"}, {"DBSIZE"}} {
		var reply nodetest.ReplyError
		if _, err := c.Do(args...); !errors.As(err, &reply) || !strings.HasPrefix(string(reply), "CORRUPT ") {
			return false
		}
	}
	pong, err := c.Do("PING")
	return err == nil && pong == "PONG"
}

// infoLine returns the value of a field of INFO raft.
func infoLine(p *harness.Node, name string) string {
	text, _ := p.MustDo("INFO", "raft").(string)
	for line := range strings.SplitSeq(text, "\r\n") {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return value
		}
	}
	return ""
}

// membersOf returns the RAFT NODES entry of each member, as text.
func membersOf(p *harness.Node) map[int]string {
	out := make(map[int]string)
	nodes, _ := p.MustDo("RAFT", "NODES").([]any)
	for _, n := range nodes {
		var id int
		if fields, ok := n.([]any); ok && len(fields) > 1 {
			id, _ = fields[1].(int)
		}
		out[id] = fmt.Sprint(n)
	}
	return out
}

// unhealthy reports whether redoubt health reports the node as corrupt.
func unhealthy(p *harness.Node) bool {
	out, err := harness.Run("health", "--addr", p.Addr)
	return err != nil && strings.Contains(out, "is corrupt")
}

// TestFalsifiedState changes a row of a stopped node and keeps all checksums in its files right. The node must
// not serve the row and must still refuse after restarts. It comes back by the documented procedure.
func TestFalsifiedState(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		p := c.Others(c.Leader(t))[0]
		p.MustDo("SET", "key", "truth")
		nodetest.Eventually(t, "all nodes are known", func() bool {
			for _, m := range membersOf(p) {
				if strings.Contains(m, "incarnation 0000000000000000") {
					return false
				}
			}
			return len(membersOf(p)) == 3
		})
		if n, ok := p.MustDo("RAFT", "VERIFY").(int); !ok || n < 3 {
			t.Errorf("RAFT VERIFY of a sound node: %v", n)
		}
		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		harness.CorruptValue(t, p, "truth", "false")
		p.Start()
		nodetest.Eventually(t, "the node with the changed row serves nothing", func() bool { return refusesAll(p) })
		for range 2 {
			if why := infoLine(p, "raft_corrupt_reason"); infoLine(p, "raft_corrupt") != "1" ||
				!strings.Contains(why, "add up") {
				t.Errorf("INFO: %q", why)
			}
			if why := p.RaftField("corrupt"); !strings.Contains(why, "add up") || !unhealthy(p) {
				t.Errorf("RAFT STATUS: %q; or redoubt health finds the node healthy", why)
			}
			nodetest.Eventually(t, "the leader knows", func() bool {
				l := c.Leader(t)
				return l != p && strings.Contains(membersOf(l)[p.ID], "corrupt 1") &&
					strings.Contains(infoLine(l, fmt.Sprint("raft_member", p.ID-1)), "corrupt=1")
			})
			p.Kill() // the node must stay corrupt after a restart
			p.Start()
			if !refusesAll(p) {
				t.Fatal("after a restart the node no longer refuses")
			}
		}
		if n := strings.Count(p.Output(), "CORRUPT: "); n != 3 {
			t.Errorf("%d CORRUPT lines in the output of three runs, want 3", n)
		}
		if got := c.Leader(t).MustDo("GET", "key"); got != "truth" {
			t.Errorf("GET: %v", got)
		}

		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		p.DropVolume()
		p.Launch()
		p.AwaitExit(nodetest.Patience)
		_, advice, _ := strings.Cut(p.Output(), "send RAFT REPLACE ")
		fields := strings.Fields(advice)
		if len(fields) < 2 {
			t.Fatalf("no advice in:\n%s", p.Output())
		}
		if got := c.Others(p)[0].MustDo("RAFT", "REPLACE", fields[0], fields[1]); got != "OK" {
			t.Fatalf("RAFT REPLACE: %v", got)
		}
		p.Start()
		if got := p.MustDo("GET", "key"); got != "truth" {
			t.Errorf("GET through the replaced node: %v", got)
		}
		nodetest.Eventually(t, "the leader reports the replaced node as sound", func() bool {
			l := c.Leader(t)
			return strings.Contains(membersOf(l)[p.ID], "corrupt 0") && l.RaftField("checked") != "0"
		})
	})
}

// embedded opens three nodes in this process. Their command DICE key writes roll(id) on node id: a
// nondeterministic command, which is forbidden.
func embedded(t *testing.T, roll func(id uint64) string) map[uint64]*redoubt.Node {
	t.Helper()
	_, nodes := embeddedIn(t, roll)
	return nodes
}

// embeddedIn is embedded, and also returns the data directories.
func embeddedIn(t *testing.T, roll func(id uint64) string) (dirs map[uint64]string, nodes map[uint64]*redoubt.Node) {
	t.Helper()
	dirs = make(map[uint64]string)
	members := make(map[uint64]string)
	for id := uint64(1); id <= 3; id++ {
		members[id] = ports.Cluster.Free(t)
	}
	nodes = make(map[uint64]*redoubt.Node)
	for id := range members {
		dirs[id] = filepath.Join(t.TempDir(), "data")
		dice := redoubt.Command{
			Name:  "DICE",
			Arity: 2,
			Flags: redoubt.Write,
			Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
				return tx.Call("SET", args[1], roll(id))
			},
		}
		cfg := redoubt.Config{
			ID:         id,
			DataDir:    dirs[id],
			Cluster:    members,
			CacheBytes: 1 << 20,
			Commands:   []redoubt.Command{dice},
		}
		cfg.Env = scenario.Env()
		n, err := redoubt.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
		nodes[id] = n
	}
	return dirs, nodes
}

func corruptOnes(nodes map[uint64]*redoubt.Node) (ids []uint64) {
	for id, n := range nodes {
		if n.Status().Corrupt != "" {
			ids = append(ids, id)
		}
	}
	return slices.Sorted(slices.Values(ids))
}

func leadingNode(t *testing.T, nodes map[uint64]*redoubt.Node) (leader uint64) {
	t.Helper()
	nodetest.Eventually(t, "a leader", func() bool {
		for id, n := range nodes {
			if n.Leading() {
				leader = id
				return true
			}
		}
		return false
	})
	return leader
}

// TestNondeterministicCommand runs a command with a different result on one node: first a follower, then the
// leader. The checksums of that node match its own rows, so that only a comparison with the other nodes finds
// the difference.
func TestNondeterministicCommand(t *testing.T) {
	for _, who := range []string{"follower", "leader"} {
		t.Run(who, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testNondeterministicCommand(t, who) })
		})
	}
}

func testNondeterministicCommand(t *testing.T, who string) {
	var odd atomic.Uint64
	nodes := embedded(t, func(id uint64) string {
		if id == odd.Load() {
			return "6"
		}
		return "1"
	})
	leader := leadingNode(t, nodes)
	if err := nodes[leader].Engine().Do(harness.Request("DICE", "key")); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "states are compared", func() bool {
		return nodes[leadingNode(t, nodes)].Status().CheckedIndex > 0
	})
	if found := corruptOnes(nodes); len(found) != 0 {
		t.Fatalf("corrupt before any difference: %v", found)
	}
	bad := leadingNode(t, nodes)
	if who == "follower" {
		bad = bad%3 + 1
	}
	odd.Store(bad)
	sound := nodes[bad%3+1]
	if err := sound.Engine().Do(harness.Request("DICE", "key")); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the corrupt node is found", func() bool {
		return slices.Equal(corruptOnes(nodes), []uint64{bad})
	})
	if err := nodes[bad].Engine().Do(harness.Request("GET", "key")); !errors.Is(err, nodeinfo.ErrCorrupt) {
		t.Errorf("the corrupt node answers %v", err)
	}
	nodetest.Eventually(t, "another one leads", func() bool { return leadingNode(t, nodes) != bad })
	req := harness.Request("GET", "key")
	if err := sound.Engine().Do(req); err != nil {
		t.Error(err)
	} else if got := string(req.Replies[0].Append(nil, 2)); got != "$1\r\n1\r\n" {
		t.Errorf("a sound node answers %q", got)
	}
	if found := corruptOnes(nodes); !slices.Equal(found, []uint64{bad}) {
		t.Errorf("corrupt: %v", found)
	}
}

// TestRandomCommand runs a command with a different result on every node: no majority agrees, so that all
// nodes are corrupt.
func TestRandomCommand(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		nodes := embedded(t, func(id uint64) string { return fmt.Sprint(id) })
		if err := nodes[leadingNode(t, nodes)].Engine().Do(harness.Request("DICE", "key")); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "all are found", func() bool { return len(corruptOnes(nodes)) == 3 })
		for id := range maps.Keys(nodes) {
			if err := nodes[id].Engine().Do(harness.Request("GET", "key")); !errors.Is(err, nodeinfo.ErrCorrupt) {
				t.Errorf("node %d answers %v", id, err)
			}
		}
	})
}
