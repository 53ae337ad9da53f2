//go:build e2e

package releases_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/raftnode"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// nextVersion is the cluster version of the next build.
var nextVersion = fmt.Sprint(raftnode.VersionMax + 1)

// failoverClient writes through one node until the connection breaks, then through the next one. It repeats a
// command that got no reply.
type failoverClient struct {
	nodes   harness.Nodes
	stop    atomic.Bool
	acked   int           // acknowledged keys, numbered from 0
	longest time.Duration // the slowest command, including retries
	errs    []string      // error replies
}

func (w *failoverClient) run(prefix string, at int) {
	var c *nodetest.Conn
	began := time.Now()
	for key := 0; !w.stop.Load(); time.Sleep(harness.Pace) {
		if c == nil {
			at = (at + 1) % len(w.nodes)
			var err error
			if c, err = nodetest.Dial(w.nodes[at].Addr); err != nil {
				continue
			}
		}
		_, err := c.Do("SET", fmt.Sprint(prefix, key), fmt.Sprint(key))
		reply := nodetest.ReplyError("")
		switch {
		case err == nil:
			key++
			w.acked = key
			w.longest = max(w.longest, time.Since(began))
			began = time.Now()
		case errors.As(err, &reply):
			w.errs = append(w.errs, err.Error())
		default:
			c.Close()
			c = nil
		}
	}
}

// TestRollingUpgrade upgrades one node after the other under load. Commands of the next version must be
// refused until all nodes have it, clients must not see an error, and a downgrade must be refused.
func TestRollingUpgrade(t *testing.T) {
	tier.Long(t) // the build tag recompiles most of the program
	t.Parallel()
	next := nodetest.Build(t.TempDir(), "nextversion")
	c := harness.StartCluster(t)
	c.Leader(t)
	writers := make([]failoverClient, len(c))
	var wg sync.WaitGroup
	for i := range writers {
		writers[i].nodes = c
		wg.Go(func() { writers[i].run(fmt.Sprintf("w%d:", i), i) })
	}
	upgradeNodes(t, c, next)
	c.AwaitVersion(t, nextVersion)
	for _, p := range c {
		p.MustDo("NEXTSET", fmt.Sprint("next", p.ID), "v")
	}
	for i := range writers {
		writers[i].stop.Store(true)
	}
	wg.Wait()
	for i := range writers {
		writers[i].check(t, fmt.Sprintf("w%d:", i))
	}
	checkNoDowngrade(t, c)
}

// upgradeNodes upgrades one node after the other to the program next.
func upgradeNodes(t *testing.T, c harness.Nodes, next string) {
	t.Helper()
	for i, p := range c {
		if _, err := p.Do("NEXTSET", "k", "v"); err == nil || !strings.HasPrefix(err.Error(), "ERR unknown command") {
			t.Errorf("a node of the old build answers %v", err)
		}
		p.Signal(syscall.SIGTERM)
		if code := p.AwaitExit(nodetest.Patience); code != 0 {
			t.Fatalf("node %d ends with %d", p.ID, code)
		}
		p.Program = next
		p.Start()
		nodetest.Eventually(t, "the new build follows", func() bool {
			return p.RaftField("leader") != "0" && p.RaftField("version_max") == nextVersion
		})
		if i == len(c)-1 {
			break
		}
		if _, err := p.Do("NEXTSET", "k", "v"); err == nil || !strings.Contains(err.Error(), "until every node") {
			t.Errorf("with %d upgraded nodes, NEXTSET is answered with %v", i+1, err)
		}
	}
}

// check checks that the client got no error replies, and that all acknowledged writes are there.
func (w *failoverClient) check(t *testing.T, prefix string) {
	t.Helper()
	t.Logf("%s %d keys, longest %v", prefix, w.acked, w.longest)
	if len(w.errs) > 0 {
		t.Errorf("%s: error replies %q", prefix, w.errs)
	}
	for i, p := range w.nodes {
		call, want := []string{"MGET"}, []string{}
		for key := i; key < w.acked; key += len(w.nodes) {
			call = append(call, fmt.Sprint(prefix, key))
			want = append(want, fmt.Sprint(key))
		}
		if len(want) == 0 {
			continue
		}
		values := p.MustDo(call...).([]any)
		for n := range want {
			if values[n] != want[n] {
				t.Fatalf("%s key %s is %v", prefix, want[n], values[n])
			}
		}
	}
}

// checkNoDowngrade checks that a node of the old version can neither restart nor join.
func checkNoDowngrade(t *testing.T, c harness.Nodes) {
	t.Helper()
	p := c[2]
	p.Signal(syscall.SIGTERM)
	p.AwaitExit(nodetest.Patience)
	p.Program = harness.Binary
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 ||
		!strings.Contains(p.Output(), "the cluster is at version "+nextVersion) {
		t.Errorf("the old build ends with %d in a cluster of version %s", code, nextVersion)
	}
	joining := harness.NewNode(t, 4, "--raft-listen", ports.Cluster.Free(t), "--join", c[0].Addr)
	joining.Launch()
	nodetest.Eventually(t, "the old build is not let in", func() bool {
		return strings.Contains(joining.Output(), "the cluster is at version "+nextVersion)
	})
	if nodes := c[0].MustDo("RAFT", "NODES").([]any); len(nodes) != 3 {
		t.Errorf("%d members", len(nodes))
	}
}
