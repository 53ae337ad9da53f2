package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

const testReserve = 1 << 20

// fakeDisk is a file system that reports any free space.
type fakeDisk struct{ free atomic.Uint64 }

func (d *fakeDisk) usage(string) (uint64, error) { return d.free.Load(), nil }
func (d *fakeDisk) empty()                       { d.free.Store(100 * testReserve) }
func (d *fakeDisk) low()                         { d.free.Store(testReserve / 2) }
func (d *fakeDisk) full()                        { d.free.Store(testReserve / 8) }

// trio is a cluster in this process.
type trio struct {
	t     *testing.T
	nodes [3]*Node
	disks [3]fakeDisk
	gone  [3]bool // closed before the test ends
}

// startTrio starts a cluster whose requests wait long enough for a busy machine.
func startTrio(t *testing.T) *trio {
	t.Helper()
	return startTrioWith(t, time.Minute, func(*Config) {})
}

// startTrioWith calls prepare before each node is opened.
func startTrioWith(t *testing.T, requestTimeout time.Duration, prepare func(*Config)) *trio {
	t.Helper()
	c := &trio{t: t}
	cluster := make(map[uint64]string)
	var listeners [3]net.Listener
	for i := range listeners {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners[i], cluster[uint64(i+1)] = ln, ln.Addr().String()
	}
	for i := range c.nodes {
		c.disks[i].empty()
		cfg := Config{ID: uint64(i + 1), Cluster: cluster, RaftListener: listeners[i], DataDir: t.TempDir(),
			MinFreeDisk: testReserve, DiskUsage: c.disks[i].usage, CacheBytes: 1 << 20, RequestTimeout: requestTimeout}
		prepare(&cfg)
		n, err := open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[i] = n
		t.Cleanup(func() { c.stop(i) })
	}
	c.eventually("a write is taken", func() bool { return c.do(0, "SET", "ready", "1") == "OK" })
	return c
}

// config returns the configuration with which a node can start again.
func (c *trio) config(node int) Config {
	cfg := c.nodes[node].cfg
	cfg.RaftListener = nil // it is closed
	return cfg
}

func (c *trio) stop(node int) {
	if c.gone[node] {
		return
	}
	c.gone[node] = true
	if err := errors.Join(c.nodes[node].Err(), c.nodes[node].Close()); err != nil {
		c.t.Error(err)
	}
}

func (c *trio) eventually(what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatal("never: ", what)
		}
	}
}

func call(words ...string) fsm.Call {
	c := fsm.Call{Read: slices.Contains([]string{"GET", "EXISTS", "PTTL"}, words[0])}
	for _, w := range words {
		c.Args = append(c.Args, []byte(w))
	}
	return c
}

// do returns the reply to a command, or the error, as text.
func (c *trio) do(node int, words ...string) string {
	return c.pipeline(node, call(words...))[0]
}

func (c *trio) pipeline(node int, calls ...fsm.Call) []string {
	req := &fsm.Request{Calls: calls}
	if err := c.nodes[node].requests.Do(req); err != nil {
		return []string{err.Error()}
	}
	var out []string
	for _, r := range req.Replies {
		if r.Kind == resp.Integer {
			out = append(out, fmt.Sprint(r.Int))
		} else if r.Kind == resp.Bulk {
			out = append(out, string(r.Bytes)+r.Text)
		} else {
			out = append(out, r.Text)
		}
	}
	return out
}

// spaces waits until all nodes know how much room the cluster has.
func (c *trio) spaces(want raftnode.Space) {
	c.t.Helper()
	c.eventually("all nodes know: "+want.String(), func() bool {
		for _, n := range c.nodes {
			if n.group.Space() != want {
				return false
			}
		}
		return true
	})
}

func (c *trio) leader() int {
	c.t.Helper()
	leader := -1
	c.eventually("a leader", func() bool {
		for i, n := range c.nodes {
			if n.Leading() {
				leader = i
				return true
			}
		}
		return false
	})
	return leader
}

// TestDisksFull: while a majority lacks disk space, every node refuses writes that add data, and only these.
// They work again once there is space.
func TestDisksFull(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	for i := range c.disks {
		c.disks[i].low()
	}
	c.spaces(raftnode.SpaceLow)
	for i := range c.nodes {
		key := fmt.Sprint("key", i)
		// A leader that has just been elected does not know yet that there is no space.
		c.eventually(fmt.Sprintf("node %d refuses SET", i+1), func() bool {
			return strings.HasPrefix(c.do(i, "SET", key, "1"), "MISCONF ")
		})
		if got := c.do(i, "GET", "ready"); got != "1" {
			t.Errorf("GET on node %d: %q", i+1, got)
		}
		c.eventually(fmt.Sprintf("node %d refuses a part of a pipeline", i+1), func() bool {
			got := c.pipeline(i, call("SET", key, "1"), call("GET", "ready"), call("INCR", key), call("DEL", key),
				call("GET", "ready"))
			return len(got) == 5 && strings.HasPrefix(got[0], "MISCONF ") && got[1] == "1" &&
				strings.HasPrefix(got[2], "MISCONF ") &&
				got[3] == "0" && got[4] == "1"
		})
	}
	for _, words := range [][]string{{"EXPIRE", "ready", "1000"}, {"DEL", "ready"}, {"FLUSHALL"}} {
		if got := c.do(c.leader(), words...); got != "1" && got != "OK" {
			t.Errorf("%s: %q", words, got)
		}
	}
	c.eventually("the leader shows that its disk, too, is short of space", func() bool {
		// The cluster is when two others are.
		st := c.nodes[c.leader()].Status()
		return st.Space == "low" && st.NodeSpace == "low"
	})
	for i := range c.disks {
		c.disks[i].full()
	}
	c.spaces(raftnode.SpaceNone)
	if got := c.do(0, "DEL", "a"); got != command.NoRoomToDelete.Text {
		t.Errorf("DEL without any room: %q", got)
	}
	if got := c.do(1, "GET", "a"); got != "" {
		t.Errorf("GET without any room: %q", got)
	}
	for i := range c.disks {
		c.disks[i].empty()
	}
	c.spaces(raftnode.SpaceOK)
	// The cluster has room once a majority has measured it, and this node may not be among them.
	c.eventually("SET works again", func() bool { return c.do(0, "SET", "a", "1") == "OK" })
}

// TestOneDiskFull: the cluster goes on without a node that lacks space, whether it led or not. The node
// catches up later.
func TestOneDiskFull(t *testing.T) {
	t.Parallel()
	c := startTrioWith(t, time.Second, func(*Config) {}) // a read has to time out
	full := c.leader()
	c.disks[full].full()
	c.eventually("another node leads", func() bool {
		return !c.nodes[full].Leading() && c.nodes[full].group.View().Leader != 0
	})
	c.spaces(raftnode.SpaceOK)
	value := strings.Repeat("x", 200<<10)
	for i := range 10 {
		key := fmt.Sprint("key", i)
		c.eventually("SET "+key, func() bool { return c.do((full+1)%3, "SET", key, value) == "OK" })
	}
	last := c.nodes[c.leader()].Status().Commit
	if got := c.nodes[full].Status().Applied; got+9 > last { // ten large entries came since
		t.Errorf("the node without room applied %d of %d", got, last)
	}
	c.eventually("the node without space says that it is behind", func() bool {
		got := c.do(full, "GET", "ready")
		if got == "1" {
			t.Fatal("the node without space answers a read")
		}
		return got == nodeinfo.ErrBehind.Error() // or there is no leader at the moment
	})
	c.eventually("the leader shows who is short of space", func() bool { // reports expire, and a new leader has none
		return slices.ContainsFunc(c.nodes[c.leader()].Status().Members, func(m nodeinfo.Member) bool {
			return m.ID == uint64(full+1) && m.Space == "none"
		})
	})
	c.disks[full].empty()
	c.eventually("the node has caught up", func() bool { return c.nodes[full].Status().Applied >= last })
}
