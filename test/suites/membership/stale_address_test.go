package membership_test

import (
	"fmt"
	"slices"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/shardtest"
)

// moveTo starts the directory of a stopped node on another host. The node still advertises its first address to its
// peers.
func moveTo(p *harness.Node, host int) *harness.Node {
	p.T.Helper()
	moved := harness.NewNodeOnHost(p.T, p.ID, host, p.Args[2:]...) // all arguments but --listen
	moved.Dir = p.Dir
	moved.Start()
	return moved
}

// foundOnHosts starts a cluster on the three hosts from first on.
func foundOnHosts(t *testing.T, first int, flags ...string) (c harness.Nodes) {
	t.Helper()
	var peers []string
	for i := range 3 {
		peers = append(peers, partition.Host(first+i)+":16379")
	}
	for i := range 3 {
		p := harness.NewNodeOnHost(t, i+1, first+i, append(flags, "--protected-mode=no", "--stop-wait=1h")...)
		p.Found(":16379", peers...)
		p.Launch()
		c = append(c, p)
	}
	for _, p := range c {
		p.AwaitAnswer()
	}
	return c
}

// awaitAllShards waits until a node writes keys of all shards.
func awaitAllShards(p *harness.Node) {
	p.T.Helper()
	for i := range 8 {
		nodetest.Eventually(p.T, p.Addr+" writes to every shard", func() bool {
			_, err := p.Do("SET", fmt.Sprint("key", i), p.Addr)
			return err == nil
		})
	}
}

// TestRollingUpdateWithStaleAddresses moves every node of two shards to another host, while the advertised addresses
// stay stale forever. The first hosts of the home drop all packets, and those of the other shard pass to the nodes of
// the home.
func TestRollingUpdateWithStaleAddresses(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		const hosts = 9
		var network *partition.Network
		if !nodetest.Simulated() {
			if !harness.InNamespaces(t) {
				return
			}
			network = partition.New(t, hosts)
		}
		home := foundOnHosts(t, 1, "--sharding")
		other := foundOnHosts(t, 4, "--shard-of="+home[0].Addr)
		nodetest.Eventually(t, "both shards have slots", func() bool {
			r := shardtest.RecordOf(home[0].Process)
			return r != nil && r.Map.Owner(8191) != r.Map.Owner(8192)
		})
		var dropped []partition.Way
		for i := 2; i >= 0; i-- {
			other[i].Stop()
			other[i] = moveTo(other[i], 7+i)
			awaitAllShards(other[i])

			home[i].Stop()
			if nodetest.Simulated() {
				home[i].Machine().Host().Isolate()
			} else {
				for from := 1; from <= hosts; from++ {
					dropped = append(dropped, partition.Way{From: from, To: 1 + i})
				}
				network.Cut(dropped...)
			}
			home[i] = moveTo(home[i], 4+i)
			awaitAllShards(home[i])
		}
		for _, p := range slices.Concat(home, other) {
			awaitAllShards(p)
		}
		nodetest.Eventually(t, "RAFT NODES shows the new endpoint", func() bool {
			return home[1].Roster()[3]["reached_at"] == partition.Host(6)+":16379"
		})
	})
}
