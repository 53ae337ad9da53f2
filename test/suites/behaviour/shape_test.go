package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
)

// shape is a way in which clients reach their keys.
type shape string

const (
	shapeSingle   shape = "single"   // one node
	shapeLeader   shape = "leader"   // three nodes, with all clients at the leader
	shapeFollower shape = "follower" // three nodes, with all clients at one follower
	shapeSpread   shape = "spread"   // three nodes, with client 0 at the leader, 1 and 2 at the followers, and so on
	shapeRelayed  shape = "relayed"  // three nodes, with all clients at one that stays behind, and relays them
	shapeSharded  shape = "sharded"  // one node with sharding on
	// two shards of one node, with plain clients at the first and their keys at the second
	shapeRouted shape = "routed"
	shapeMoving shape = "moving" // the same, while the slots of the keys move back and forth
	// two shards of one node, with plain clients at the second and home keys, while the slots that those hash to move
	shapeHome shape = "home"

	shapeRedis shape = "redis" // a real Redis, which is the oracle
)

// allShapes begins with the shapes whose requests take the most paths, because tier 1 runs only the first ones.
var allShapes = []shape{
	shapeSpread, shapeRouted, shapeRelayed, shapeFollower, shapeMoving, shapeSingle, shapeLeader, shapeSharded,
	shapeHome,
}

// suiteFlags keep the pauses of a busy machine from causing elections and timeouts.
var suiteFlags = []string{"--min-free-disk=0", "--sentinel-port=0", "--request-timeout=30s", "--election-timeout=2s"}

// The keys of the tests lie in these slots.
const firstSlot, lastSlot = 15360, 15615

// deploy starts the nodes of a shape.
func deploy(t *testing.T, s shape, flags []string) *deployment {
	t.Helper()
	flags = slices.Concat(suiteFlags, flags)
	d := &deployment{shape: s}
	switch s {
	case shapeSingle:
		d.startCluster(t, 1, flags)
	case shapeLeader:
		d.startCluster(t, 3, flags)
		d.entries = d.entries[:1]
	case shapeFollower:
		d.startCluster(t, 3, flags)
		d.entries = d.entries[1:2]
	case shapeSpread:
		d.startCluster(t, 3, flags)
	case shapeRelayed:
		d.startRelayed(t, flags)
	case shapeSharded:
		d.startHome(t, flags)
	case shapeRouted:
		d.startHome(t, flags)
		d.addShard()
	case shapeMoving:
		d.startHome(t, flags)
		d.addShard()
		d.mover = startMover(t, d.addr(0))
	case shapeHome:
		d.startHome(t, flags)
		d.shards.Home().MustDo("SHARD", "SPREAD", "0", spreadPrefix)
		d.addShard()
		d.mover = startMover(t, d.addr(0))
		d.cluster = d.shards.Shard(2).Cluster()
		d.entries = d.cluster.Nodes
	}
	d.firstRuns = d.runs()
	d.firstTerm = d.cluster.Leader().RaftField("term")
	d.verifyShape(t)
	return d
}

func (d *deployment) startCluster(t *testing.T, size int, flags []string) {
	d.cluster = nodetest.NewCluster(t, "", ports.Behaviour, size, flags...)
	startFounders(t, d.cluster)
	d.entries = append([]*nodetest.Process{d.cluster.Leader()}, d.cluster.Followers()...)
}

// startFounders starts a new cluster, and waits until all nodes serve with the highest cluster version that they may
// have.
func startFounders(t *testing.T, c *nodetest.Cluster) {
	c.Start()
	c.AwaitCaughtUp()
	for _, p := range c.Nodes {
		nodetest.Eventually(t, "the cluster version has risen", func() bool {
			info := p.MustDo("INFO", "raft")
			version := infoField(info, "raft_version")
			return version == infoField(info, "raft_version_max") || version == infoField(info, "raft_version_limit")
		})
	}
}

func (d *deployment) startHome(t *testing.T, flags []string) {
	d.shards = shardtest.StartShards(t, "", 1, 1, flags...)
	d.cluster = d.shards.Home().Cluster()
	d.entries = d.cluster.Nodes
}

// addShard adds a shard that has only the slots of the tests.
func (d *deployment) addShard() {
	home := d.shards.Home()
	home.MustDo("SHARD", "BALANCE", "OFF")
	home.MustDo("CONFIG", "SET", "move-pause", "20s")
	d.shards.Add(1)
	home.MustDo(moveCall(2)...)
}

// startRelayed starts three nodes, and restarts one so that it lacks a write, which it does not get.
func (d *deployment) startRelayed(t *testing.T, flags []string) {
	d.cluster = nodetest.NewCluster(t, "", ports.Behaviour, 3, flags...)
	d.entries = d.cluster.Nodes[2:]
	behind := d.node(0)
	d.logFilter = d.cluster.FilterLog(behind)
	startFounders(t, d.cluster)
	awaitEvictionPolicies(t, behind, flags)
	behind.Stop()
	d.logFilter.Withhold()
	d.cluster.Leader().MustDo("SET", "missed", "1")
	d.cluster.Leader().MustDo("DEL", "missed")
	behind.Start()
	nodetest.Eventually(t, "the node has opened its data, and relays", func() bool {
		return behind.RaftField("leader") == fmt.Sprint(d.cluster.Leader().ID) && isRelaying(behind)
	})
}

// awaitEvictionPolicies waits until p has applied the policies in flags. They take effect through the log, and a
// relaying node answers INFO from its own state.
func awaitEvictionPolicies(t *testing.T, p *nodetest.Process, flags []string) {
	for _, f := range flags {
		name, policy, _ := strings.Cut(strings.TrimPrefix(f, "--"), "=")
		if strings.HasSuffix(name, "maxmemory-policy") {
			nodetest.Eventually(t, "the node has applied "+f, func() bool {
				return strings.Contains(fmt.Sprint(p.MustDo("CONFIG", "GET", name)), policy)
			})
		}
	}
}

// The ID of a client modulo clientIDNodes is the id of the node that serves it.
const clientIDNodes = 1 << 13

// isRelaying reports whether another node serves a new client of p.
func isRelaying(p *nodetest.Process) bool {
	reply, _ := p.Do("CLIENT", "ID")
	id, ok := reply.(int)
	return ok && id%clientIDNodes != p.ID
}

// runs identifies the processes that run now and are not frozen.
func (d *deployment) runs() (runs []chan struct{}) {
	for _, p := range d.nodes() {
		if p.Running() && !p.Frozen() {
			runs = append(runs, p.Exited)
		}
	}
	return runs
}

// verifyShape fails a test if the deployment is not what its shape claims, unless nodes have failed or the leader has
// changed.
func (d *deployment) verifyShape(t *testing.T) {
	t.Helper()
	for _, p := range d.nodes() {
		if !p.Running() && p.ExitCode > 0 {
			t.Fatalf("node %d has exited with the code %d", p.ID, p.ExitCode)
		}
	}
	if t.Failed() || !slices.Equal(d.runs(), d.firstRuns) || d.cluster.Leader().RaftField("term") != d.firstTerm {
		return
	}
	holds := true
	switch d.shape {
	case shapeSingle, shapeLeader:
		holds = d.node(0) == d.cluster.Leader()
	case shapeFollower:
		holds = d.node(0) != d.cluster.Leader() && !isRelaying(d.node(0))
	case shapeSpread:
		holds = !slices.ContainsFunc(d.entries, isRelaying)
	case shapeRelayed:
		holds = !d.logFilter.Withholding() || isRelaying(d.node(0))
	case shapeSharded:
		holds = len(d.shards.Map().Shards) == 1
	case shapeRouted:
		holds = d.shards.Owner(d.key("")) != d.shards.Home()
	case shapeMoving, shapeHome:
		d.awaitMove(t)
	}
	if !holds {
		t.Fatalf("the nodes are not in the shape %q", d.shape)
	}
}
