//go:build e2e

package recovery_test

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"redoubt"
	"redoubt/raftnode/raftlog"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// stopTogether lets all nodes apply the same entries, and stops them. It returns the index of the last entry that all
// have: the leader may have begun another one.
func stopTogether(t *testing.T, c harness.Nodes) (last uint64) {
	t.Helper()
	nodetest.Eventually(t, "all nodes have the same entries", func() bool {
		return c[0].RaftField("applied") == c[1].RaftField("applied") &&
			c[1].RaftField("applied") == c[2].RaftField("applied") &&
			c[0].RaftField("last") == c[0].RaftField("applied")
	})
	leader := c.Leader(t)
	leader.Silence() // now the others get no more entries
	nodetest.Eventually(t, "the others have the same entries", func() bool {
		others := c.Others(leader)
		end := others[0].RaftField("last")
		last, _ = strconv.ParseUint(end, 10, 64)
		return last > 0 && others[1].RaftField("last") == end
	})
	for _, p := range c {
		p.Silence() // so that no node becomes leader while the others stop
	}
	for _, p := range c {
		p.Kill()
	}
	if nodetest.Simulated() {
		scenario.Network().Heal() // the isolation of a machine outlasts its process
	}
	return last
}

// TestSkipEntry: an entry that no node can apply ends all of them at each start. They go on without it after "redoubt
// skip".
func TestSkipEntry(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, harness.SteadyLeader...) // a new leader would add an entry while the nodes stop
		// No entry of the founding may be in flight either: the leader sends an entry before it has written it.
		c.AwaitNewestVersion(t)
		c[0].MustDo("SET", "before", "1")
		last := stopTogether(t, c)
		for _, p := range c {
			p.Args = append(p.Args, "--election-timeout", "600ms")
			p.EditLog(t, func(log *raftlog.Log) error { return harness.AppendInvalidEntry(log, last) })
		}
		entry := fmt.Sprint(last + 1)
		for _, p := range c {
			p.Launch()
		}
		for _, p := range c {
			if code := p.AwaitExit(nodetest.Patience); code != 1 ||
				!strings.Contains(p.LastOutput(), "apply entry "+entry) ||
				!strings.Contains(p.LastOutput(), "redoubt skip") {
				t.Errorf("node %d exits with %d", p.ID, code)
			}
		}
		for _, p := range c {
			if out := harness.MustRun(t, "skip", "--data-dir",
				p.Dir); !strings.Contains(out, "Log entry "+entry+" fails") ||
				!strings.Contains(out, "executing log entry "+entry+"\n") { // in case it ends the process
				t.Errorf("redoubt skip: %s", out)
			}
			if out, err := harness.Run("skip", "--data-dir", p.Dir, "--entry", "2"); err == nil {
				t.Errorf("an entry that was executed is passed over: %s", out)
			}
			args := []string{"skip", "--data-dir", p.Dir, "--entry", entry}
			if p == c[2] {
				args = append(args, "--untried")
			}
			harness.MustRun(t, args...)
			if out := harness.MustRun(t, "skip", "--data-dir", p.Dir); !strings.Contains(out, "can execute all") {
				t.Errorf("redoubt skip after the entry is passed over: %s", out)
			}
		}
		for _, p := range c {
			p.Start()
		}
		c[1].MustDo("SET", "after", "1")
		for _, p := range c {
			if before, after := p.MustDo("GET", "before"), p.MustDo("GET", "after"); before != "1" || after != "1" {
				t.Errorf("node %d has %v and %v", p.ID, before, after)
			}
		}
		nodetest.Eventually(t, "the states are compared", func() bool {
			return c.Leader(t).RaftField("checked") != "0"
		})
	})
}

// TestReadCorruptDirectory follows "Read a directory" in the manual while all nodes of a cluster are corrupt.
func TestReadCorruptDirectory(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "key", "value")
		stopTogether(t, c)
		for _, p := range c {
			p.EditLog(t, func(log *raftlog.Log) error { return log.MarkCorrupt("the states of the nodes differ") })
			p.Launch()
		}
		for _, p := range c {
			nodetest.Eventually(t, "no node serves its data", func() bool { return refusesAll(p) })
			if !strings.Contains(p.LastOutput(), "keep all data directories") {
				t.Errorf("node %d does not say that its directory may be the only one", p.ID)
			}
		}
		chosen := c[1]
		chosen.Kill()
		copied := harness.NewMember(t, 1)
		restore := []string{"restore", "--from", chosen.Dir, "--data-dir", copied.Dir}
		out, _ := harness.Run(append(restore, "--before", "3")...)
		harness.MustContain(t, out, "need an archive")
		harness.MustContain(t, harness.MustRun(t, restore...), "the states of the nodes differ")
		copied.Start()
		harness.MustContain(t, harness.MustRun(t, "export", "--addr", copied.Addr), "value")
		chosen.Launch()
		nodetest.Eventually(t, "the original is as it was", func() bool { return refusesAll(chosen) })
	})
}

// TestDamagedRowsAreNotTrusted: a state whose rows do not add up can't become that of a new cluster.
func TestDamagedRowsAreNotTrusted(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
		p.Start()
		p.MustDo("SET", "key", "truth")
		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		harness.CorruptValue(t, p, "truth", "false")
		p.Start()
		nodetest.Eventually(t, "the changed row is found", func() bool { return refusesAll(p) })
		p.Kill()
		if out, err := harness.Run("restore", "--from", p.Dir, "--data-dir", t.TempDir()); err == nil ||
			!strings.Contains(out, "can't be used") {
			t.Errorf("restore: %v, %s", err, out)
		}
		harness.Recover(harness.Token(t, p.Process, "although its state is corrupt"), p.Process)
		awaitInLog(t, p.Process, "can't be used")
		harness.Recover("", p.Process)
		nodetest.Eventually(t, "the node is as it was before the failed recovery", func() bool { return refusesAll(p) })
	})
}

// TestChooseState: of nodes with different states, the one that was chosen gives the new cluster its data.
func TestChooseState(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		dice := redoubt.Command{
			Name:  "DICE",
			Arity: 2,
			Flags: redoubt.Write,
			Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
				return tx.Call("SET", args[1], "x")
			},
		}
		dirs, nodes := embeddedIn(t, func(id uint64) string { return fmt.Sprint(id) })
		if err := nodes[leadingNode(t, nodes)].Engine().Do(harness.Request("DICE", "key")); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "all are found", func() bool { return len(corruptOnes(nodes)) == 3 })
		for _, n := range nodes {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		cfg := redoubt.Config{
			DataDir:    dirs[2],
			CacheBytes: 1 << 20,
			RaftListen: ports.Cluster.Free(t),
			Commands:   []redoubt.Command{dice},
		}
		cfg.Env = scenario.Env()
		s, err := redoubt.OpenSurvivor(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if s.Corrupt == "" {
			t.Error("the state is not reported as corrupt")
		}
		cfg.DataDir = t.TempDir()
		if _, err := s.Restore(cfg); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		n, err := redoubt.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		req := harness.Request("GET", "key")
		if err := n.Engine().Do(req); err != nil {
			t.Fatal(err)
		}
		if got := string(req.Replies[0].Append(nil, 2)); got != "$1\r\n2\r\n" {
			t.Errorf("the new cluster has %q, the chosen node had 2", got)
		}
	})
}
