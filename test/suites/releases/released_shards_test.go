//go:build e2e

package releases_test

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// TestReleasedMoves starts two shards of a release that have crashed in the middle of a move. They finish the move
// while their cluster versions rise, and both serve all keys.
func TestReleasedMoves(t *testing.T) {
	t.Parallel()
	firstrelease.EachSince(t, gate.Shards, func(t *testing.T, r firstrelease.Release) {
		for _, move := range r.Moves(t) {
			t.Run(move.Step, func(t *testing.T) {
				t.Parallel()
				testReleasedMove(t, move)
			})
		}
	})
}

func testReleasedMove(t *testing.T, move firstrelease.Move) {
	var nodes harness.Nodes
	for _, s := range move.Shards {
		reserve(t, s.Peer)
		p := harness.NewNode(t, 1, "--raft-listen", s.Peer)
		if err := os.Rename(s.Dir, p.Dir); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, p)
	}
	for _, p := range nodes {
		p.Start()
	}
	nodes.AwaitNewestVersion(t)
	for _, to := range []string{"2", "1"} {
		insist(nodes[0], "SHARD", "MOVE", "3000", "3999", to) // the order has failed if it met different versions
		for _, p := range nodes {
			insist(p, "DBSIZE") // which needs both shards
			compareCalls(p, move.Calls)
			p.MustDo("RAFT", "VERIFY")
		}
	}
}

// reserve waits until no other test uses an address, and keeps it until the test ends, in the way of package ports.
func reserve(t *testing.T, addr string) {
	t.Helper()
	nodetest.Eventually(t, addr+" is free", func() bool {
		reservation, err := net.ListenPacket("udp", addr)
		if err == nil {
			t.Cleanup(func() { _ = reservation.Close() })
		}
		return err == nil
	})
}

// insist repeats an idempotent call until it succeeds.
func insist(p *harness.Node, args ...string) {
	p.T.Helper()
	logged := ""
	nodetest.Eventually(p.T, strings.Join(args, " "), func() bool {
		_, err := p.Do(args...)
		if err != nil && err.Error() != logged {
			logged = err.Error()
			p.T.Logf("%q: %v", args, err)
		}
		return err == nil
	})
}

// TestShardsUpgrade exchanges the nodes of two shards one by one, while plain clients write to all slots. Slots
// move between leaders of both builds, and for a while the shards have different cluster versions.
func TestShardsUpgrade(t *testing.T) {
	t.Parallel()
	r := firstrelease.Last
	old := r.Program(t)
	home := foundShard(t, old, "--sharding")
	insist(home[0], "SHARD", "BALANCE", "OFF")
	second := foundShard(t, old, "--shard-of="+home[0].Addr+","+home[1].Addr)
	move := func(first, last, to string) { insist(home[0], "SHARD", "MOVE", first, last, to) }
	move("8192", "16383", "2")
	load := startUpgradeLoad(t, harness.Nodes{home[0], second[1], home[2]}, nil)
	stop := func(p *harness.Node) { p.Signal(syscall.SIGTERM) }
	upgrade := func(nodes ...*harness.Node) {
		for _, p := range nodes {
			load.exchange(p, stop, harness.Binary)
		}
	}
	compare := func() {
		load.compareNodes(home)
		load.compareNodes(second)
		checkWorkers(t, slices.Concat(home, second))
	}

	upgrade(home[0], second[0])
	load.lead(home[0])
	load.lead(second[1])
	move("6000", "6999", "2") // with the counter of the writers
	move("9000", "9999", "1")
	compare()

	// The release takes back both sides of the moves that this build has applied.
	load.exchange(home[0], stop, old)
	load.exchange(second[0], stop, old)
	compare()

	upgrade(home[0])
	upgrade(second...)
	second.AwaitNewestVersion(t)
	load.lead(home[1])
	home.AwaitVersion(t, fmt.Sprint(r.Version))
	checkWorkers(t, slices.Concat(home, second))
	insist(second[0], "ACL", "SETUSER", "app", "on", "nopass", "+get")
	if _, err := home[0].DoInTime("SHARD", "MOVE", "0", "99", "2"); err == nil ||
		!strings.Contains(err.Error(), "version") {
		t.Errorf("a move between different cluster versions ends with %v", err)
	}

	upgrade(home[1:]...)
	home.AwaitNewestVersion(t)
	move("6000", "6999", "1")
	compare()
	load.end()
	for _, p := range slices.Concat(home, second) {
		harness.CheckWrites(t, p, load.writers)
		p.MustDo("RAFT", "VERIFY")
		if p.MustDo("ACL", "GETUSER", "app") == nil {
			t.Errorf("the node at %s lacks the user", p.Addr)
		}
	}
}

// checkWorkers has a worker at each node wait for a job of each shard.
func checkWorkers(t *testing.T, nodes harness.Nodes) {
	t.Helper()
	for _, p := range nodes {
		for _, queue := range []string{"{a}jobs", "{b}jobs"} {
			insist(p, "LLEN", queue)
			worker := harness.Dial(t, p.Addr)
			if err := worker.Send("BLPOP", queue, "0"); err != nil {
				t.Fatal(err)
			}
			nodetest.Eventually(t, "the worker waits", func() bool {
				return strings.Contains(fmt.Sprint(p.MustDo("CLIENT", "LIST")), "flags=b")
			})
			p.MustDo("RPUSH", queue, "job")
			if job, err := worker.Receive(); fmt.Sprint(job) != "["+queue+" job]" {
				t.Fatalf("the worker at %s gets %v, %v", p.Addr, job, err)
			}
			worker.Close()
		}
	}
}

// foundShard starts three nodes of a program, and waits until they know that they are a shard.
func foundShard(t *testing.T, program, flag string) (c harness.Nodes) {
	t.Helper()
	for id := 1; id <= 3; id++ {
		p := harness.NewNode(t, id, "--split-keys", flag)
		p.Program = program
		c = append(c, p)
	}
	c.Found(t)
	for _, p := range c {
		nodetest.Eventually(t, "sharding is on", func() bool { return shardtest.RecordOf(p.Process) != nil })
	}
	return c
}
